/**
 * Checks whether a new release of a machine can continue from what an older one has stored. It runs the same
 * fit as the runtime, on the records that the old release can reach and on the rows of a real journal.
 */
import type { AnyStateMachine, StateValue } from 'xstate';
import { CodedError, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { fitRecord } from '../../../supervisor/durable/fit-record.ts';
import { readRecord, type DurableRecord } from '../../../supervisor/durable/record.ts';
import { leavesOf, logicOf, nodeAt } from '../../../supervisor/xstate/xstate-chart.ts';
import { tagOf } from '../../../supervisor/xstate/xstate-durable.ts';
import { fit, type Fitted, type SavedMachine } from '../../../supervisor/xstate/xstate-fit.ts';
import { checkRenamed } from '../../../supervisor/xstate/xstate-renamed.ts';
import { isMachine } from '../../../supervisor/xstate/xstate-shape.ts';
import type { PostgresJournal } from '../../system/keyed-store/postgres-journal.ts';
import type { Chart, ChartState } from '../chart.ts';
import { canFinish, stateIn } from './finishing.ts';

type OldState = Pick<ChartState, 'id' | 'key' | 'type' | 'initial'> & {
  readonly states: readonly OldState[];
};

/** What the check reads of `savedRelease`, or of a plain chart. */
export interface OldChart extends Pick<Chart, 'name'> {
  readonly root: OldState;
  readonly saved?: readonly object[];
  readonly finishing?: readonly string[];
}

/** What becomes of an actor that was saved in a state. */
interface SavedState {
  readonly state: string;
  readonly canContinue: boolean;
  /** Why not. */
  readonly reason?: string;
}

/** Brings a persisted snapshot into the form of the new release, as `resume.migrate`. */
export type Migrate = (snapshot: unknown, version: string | undefined) => unknown;

/** What a release does to some of the records. */
export interface Finding {
  /**
   * `held`: they do not fit. `stranded`: they had a way to a final state, and have none now. `ends`, `begins`,
   * `shifts`: a running timer or invocation ends, a new one begins, or a timer gets another due time.
   */
  readonly type: 'held' | 'stranded' | Acceptable;
  readonly what: string;
  /** How many records that the old machine can reach, and how many stored ones. */
  readonly reachable: number;
  readonly stored: number;
  /** The path of one such actor in the journal, or else the state of one such record. */
  readonly sample: string;
  readonly isAccepted: boolean;
}

export type Acceptable = 'ends' | 'begins' | 'shifts';

export interface CheckReleaseOptions {
  /** The `resume.migrate` of the new release. */
  readonly migrate?: Migrate | undefined;
  /** Its `resume.version`, if that is not the machine's own `version`. Without either, every record is migrated. */
  readonly version?: string | undefined;
  /** The input of a fresh actor, for new fields of the context that depend on it. */
  readonly input?: unknown;
  /** Changes that are intended. */
  readonly accept?: readonly Acceptable[] | undefined;
  /** Also checks every actor of this machine that is stored there. The journal is only read. */
  readonly journal?: string | PostgresJournal | undefined;
  /** Checks only the stored actors at or below this path. */
  readonly path?: string | undefined;
}

export interface ReleaseCheck {
  /** Whether every finding is accepted. */
  readonly isOk: boolean;
  readonly findings: readonly Finding[];
  /** The innermost states of the old machine that the records are in. */
  readonly states: readonly SavedState[];
  /** How many records were checked. */
  readonly reachable: number;
  readonly stored: number;
  /** A timer or an invocation changes, and the version does not: a process of the old release would undo that. */
  readonly needsNewVersion: boolean;
}

/**
 * `old` is what `savedRelease` or `mesh machine graph --format json` gave for the old release. Rejects with
 * MESH_ERR_SUPERVISOR_SPEC_INVALID for an invalid `meta.renamed`, or if the journal cannot be read.
 *
 * @example
 * const { findings } = await checkRelease(JSON.parse(readFileSync('plan.json', 'utf8')), planMachine);
 * expect(findings).toEqual([]);
 */
export async function checkRelease(
  old: OldChart,
  machine: AnyStateMachine,
  options: CheckReleaseOptions = {},
): Promise<ReleaseCheck> {
  const { journal, path: above } = options;
  checkRenamed(machine.id, machine);
  const check = new Check(old, machine, options);
  if (old.saved) for (const record of old.saved) check.record(undefined, JSON.stringify(record));
  else check.stateNames();
  if (journal !== undefined) {
    const { storedRecords } = await import('../../system/keyed-store/stored-records.ts');
    for await (const { path, record } of storedRecords(journal))
      if (above === undefined || `${path}/`.startsWith(`${above.replace(/\/$/, '')}/`))
        check.record(path, record);
  }
  return check.result();
}

type Problem = Pick<Finding, 'type' | 'what'>;

const SEVERITY = ['held', 'stranded', 'ends', 'begins', 'shifts'];
/** Stands in for an unknown version. It is above any other, so that `migrate` runs. */
const NEWEST = String(Number.MAX_SAFE_INTEGER);
/** An error of `migrate` may differ for each record; further ones are counted together. */
const FINDINGS_MAX = 100;

class Check {
  readonly #old: OldChart;
  readonly #machine: AnyStateMachine;
  readonly #options: CheckReleaseOptions;
  readonly #version: string | undefined;
  readonly #finishing: ReadonlySet<string>;
  readonly #findings = new Map<string, Finding>();
  readonly #states = new Map<string, SavedState>();
  readonly #counts = { reachable: 0, stored: 0 };
  #needsNewVersion = false;

  constructor(old: OldChart, machine: AnyStateMachine, options: CheckReleaseOptions) {
    this.#old = old;
    this.#machine = machine;
    this.#options = options;
    this.#version = tagOf(machine, options.version).version;
    this.#finishing = new Set(old.finishing);
  }

  result(): ReleaseCheck {
    const findings = [...this.#findings.values()].sort(
      (a, b) => SEVERITY.indexOf(a.type) - SEVERITY.indexOf(b.type),
    );
    const isOk = findings.every(({ isAccepted }) => isAccepted);
    return {
      isOk,
      findings,
      states: [...this.#states.values()],
      ...this.#counts,
      needsNewVersion: this.#needsNewVersion,
    };
  }

  /** `path` is undefined for a record that is not stored. */
  record(path: string | undefined, text: string): void {
    const { migrate, input = {} } = this.#options;
    const machine = this.#machine;
    const { machine: id, snapshot, version } = headOf(text);
    // A damaged record is quarantined by any release.
    if ((id !== this.#old.name && id !== machine.id) || snapshot?.status !== 'active') return;
    const states = leavesOf(snapshot.value);
    const resume = { version: this.#version ?? (migrate ? NEWEST : version), migrate } as object;
    try {
      const record = readRecord('a record', text, {
        machine: machine.id,
        version: this.#version ?? version,
      });
      if (record instanceof CodedError) throw record;
      const fitted = fitRecord(
        'a record',
        { record, text },
        { logic: machine, resume, input: () => input },
      );
      const changes = fitted.changes.filter(
        (change): change is Problem & typeof change => change.type !== 'evaluates',
      );
      if (changes.length > 0 && version === this.#version) this.#needsNewVersion = true;
      const stranded = this.#stranded(snapshot, fitted).map((what): Problem => ({
        type: 'stranded',
        what,
      }));
      this.#add(path, states, [...stranded, ...changes]);
    } catch (error) {
      const { code, message, details } = error as CodedError;
      const what =
        code === 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED' ? String(details?.['found']) : message;
      this.#add(path, states, [{ type: 'held', what }]);
    }
  }

  /** All that a chart without records allows: whether each of its states is known, with an empty context. */
  stateNames(): void {
    const { migrate = (snapshot) => snapshot } = this.#options;
    for (const { leaf, value = {} } of placesIn(this.#old.root)) {
      if (leaf.type === 'final' && !leaf.id.includes('.')) continue;
      const snapshot = { status: 'active', value, context: {}, children: {}, historyValue: {} };
      try {
        const migrated = migrate(structuredClone(snapshot), undefined) as object;
        // The names of a stopped machine are mapped, and nothing else is asked of it.
        fit(
          this.#machine,
          { snapshot } as DurableRecord,
          { context: {}, ...migrated, status: 'stopped' },
          () => ({}),
        );
        this.#add(undefined, [leaf.id], []);
      } catch (error) {
        this.#add(undefined, [leaf.id], [{ type: 'held', what: errorMessage(error) }]);
      }
    }
  }

  /** Describes each machine of the record that had a way to its end and has none now. */
  #stranded(stored: SavedMachine, { record, addresses }: Fitted): string[] {
    const visit = (
      before: SavedMachine,
      actors: readonly string[],
      from: readonly string[],
    ): string[] => {
      let logic: unknown = this.#machine;
      let after = record.snapshot as SavedMachine | undefined;
      const address = addresses ? addresses.get(from.join('/')) : from;
      for (const id of address ?? []) {
        const child = after?.children?.[id];
        logic = child && isMachine(logic) ? logicOf(logic, child.src) : undefined;
        after = child?.snapshot;
      }
      const machine = logic;
      if (!address || !isMachine(machine) || after?.status !== 'active') return [];
      const couldFinish = leavesOf(before.value).every((path) =>
        this.#finishing.has(stateIn(actors, path)),
      );
      const stuck = leavesOf(after.value).find((path) => {
        const leaf = nodeAt(machine, path);
        return leaf && !canFinish(machine, leaf);
      });
      const isStranded = couldFinish && leavesOf(before.value).length > 0 && stuck !== undefined;
      return [
        ...(isStranded
          ? [`machine ${machine.id}: no way leads from state ${stuck} to a final state`]
          : []),
        ...Object.entries(before.children ?? {}).flatMap(([id, { src, snapshot }]) =>
          visit(snapshot, [...actors, src], [...from, id]),
        ),
      ];
    };
    return visit(stored, [], []);
  }

  #add(path: string | undefined, states: readonly string[], problems: readonly Problem[]): void {
    const source = path === undefined ? 'reachable' : 'stored';
    this.#counts[source]++;
    for (const { type, what: exact } of new Map(
      problems.map((one) => [one.type + one.what, one]),
    ).values()) {
      const hasRoom = this.#findings.size < FINDINGS_MAX || this.#findings.has(type + exact);
      const what = hasRoom ? exact : 'other reasons';
      const isAccepted =
        type !== 'held' && type !== 'stranded' && (this.#options.accept?.includes(type) ?? false);
      const known = this.#findings.get(type + what) ?? {
        type,
        what,
        reachable: 0,
        stored: 0,
        sample: states.join(', '),
        isAccepted,
      };
      const sample = known.stored === 0 ? (path ?? known.sample) : known.sample;
      this.#findings.set(type + what, { ...known, sample, [source]: known[source] + 1 });
    }
    const reason = problems.find(({ type }) => type === 'held' || type === 'stranded')?.what;
    for (const state of states.length > 0 ? states : [''])
      if (this.#states.get(state)?.canContinue !== false)
        this.#states.set(
          state,
          reason === undefined
            ? { state, canContinue: true }
            : { state, canContinue: false, reason },
        );
  }
}

function headOf(text: string): Partial<DurableRecord & { readonly snapshot: SavedMachine }> {
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    return {};
  }
}

interface Place {
  readonly leaf: OldState;
  /** Below the state that was asked; undefined where that is the leaf itself. */
  readonly value: StateValue | undefined;
}

function* placesIn(state: OldState): Generator<Place> {
  const states = state.states.filter(({ type }) => type !== 'history');
  if (states.length === 0) yield { leaf: state, value: undefined };
  for (const inner of states)
    for (const { leaf, value } of placesIn(inner))
      yield { leaf, value: valueOf(state, inner.key, value) };
}

/** Where the other regions of a parallel state are does not matter: they have places of their own. */
function valueOf(state: OldState, key: string, value: StateValue | undefined): StateValue {
  if (state.type !== 'parallel') return value === undefined ? key : { [key]: value };
  const regions = state.states.map((region) => [region.key, initialOf(region) ?? {}]);
  return { ...(Object.fromEntries(regions) as object), [key]: value ?? {} };
}

function initialOf(state: OldState): StateValue | undefined {
  const inner = state.states.find(({ key, id }) => key === state.initial || id === state.initial);
  if (state.type === 'parallel') return valueOf(state, state.states[0]?.key ?? '', undefined);
  return inner && valueOf(state, inner.key, initialOf(inner));
}
