/**
 * Generates the records that a machine's actors can leave in a journal, for checking its next
 * release. The state graph is explored without running effects. Child machines are explored
 * separately, so their record counts add to the parent's instead of multiplying it.
 */
import type { AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { fromPlainJson, toPlainJson } from '../../../../supervisor/durable/plain-json.ts';
import {
  RECORD_FORMAT,
  type DurableRecord,
  type SavedDeadline,
} from '../../../../supervisor/durable/record.ts';
import {
  configurationOf,
  isFinished,
  leavesOf,
  logicOf,
  nodeAt,
  waitsIn,
  type StateNode,
} from '../../../../supervisor/durable/releases/chart.ts';
import { tagOf } from '../../../../supervisor/durable/xstate-durable.ts';
import {
  withRefs,
  type SavedChild,
  type SavedMachine,
} from '../../../../supervisor/durable/releases/fit.ts';
import { conformed, schemaOf } from '../../../../supervisor/durable/releases/context-schema.ts';
import { releaseOf } from '../../../../supervisor/durable/releases/release.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { chartOf, type Chart } from '../../charts/chart.ts';
import { chartError } from '../../charts/errors.ts';
import { detailsOf } from '../../../../supervisor/durable/releases/details.ts';
import { checkModel, withChildMachines } from '../check-names.ts';
import { stateKey, type ModelOptions } from '../model-paths.ts';
import { searchMachine } from '../search/search-machine.ts';
import { finishingStates, leafNodesOf } from './finishing.ts';
import { childHandlersOf, type ChildHandlers } from './in-flight.ts';
import { traitsOf, type Traits } from './misreadings.ts';
import { checkOptions } from '../../../system/check-options.ts';

type ReleaseModel = Partial<ModelOptions<AnyStateMachine>>;

/** The output of `mesh machine graph --format json` for a user's machine. */
export interface SavedRelease extends Chart {
  /** Records in the journal's format. */
  readonly saved: readonly object[];
  /** The leaf states from which the machine can reach a final state. */
  readonly finishing: readonly string[];
  /** The shape of each machine's initial context, its version, and checksums of its schema, guards and inputs. */
  readonly traits?: Traits;
  /** The events that each state of each child machine handles. */
  readonly childHandlers?: ChildHandlers;
}

export interface SavedReleaseOptions {
  /** Input and sample events, as for `testMachine`. They give the records realistic contexts. */
  readonly model?: ReleaseModel | undefined;
  /** The child spec's `resume.version`, if it differs from the machine's `version`. */
  readonly version?: string | undefined;
}

/** A snapshot with the inputs of its children. */
interface Found {
  readonly saved: SavedMachine;
  readonly inputs: Readonly<Record<string, unknown>>;
}

/**
 * Describes a release for a later `checkRelease`. A state that the model does not reach gets a record with
 * the initial context. Throws MESH_ERR_CHART_MODEL if the given model cannot be explored.
 */
export function savedRelease(
  machine: AnyStateMachine,
  options: SavedReleaseOptions = {},
): SavedRelease {
  const { model, version } = options;
  checkOptions('savedRelease', options, { model: true, version: true });
  checkModel('savedRelease', model, withChildMachines([machine]));
  let reached: Found[] = [];
  try {
    reached = explore(machine, model ?? {});
  } catch (cause) {
    // Without a model, a machine that needs an input cannot be explored; its states are still listed.
    if (model)
      throw chartError(
        'MESH_ERR_CHART_MODEL',
        `Exploring ${machine.id} failed: ${errorMessage(cause)}`,
        { cause },
      );
  }
  const saved = snapshotsOf(machine, reached, model ?? {}, [machine]).map((snapshot) => {
    const validated = validatedIn(machine, snapshot);
    const record = {
      ...recordOf(machine, snapshot, version),
      ...(validated.length > 0 && { validated }),
    };
    return JSON.parse(toPlainJson(machine.id, record, actorIdsOf(snapshot))) as object;
  });
  return {
    ...chartOf(machine),
    saved,
    finishing: finishingStates(machine),
    traits: traitsOf(machine),
    childHandlers: childHandlersOf(machine),
  };
}

/** A generated context may be unrealistic, so the next schema can refuse it only if this one accepts it. */
function validatedIn(logic: unknown, { context = {}, children = {} }: SavedMachine): string[] {
  if (!isMachine(logic)) return [];
  const isValid = schemaOf(logic) && conformed(logic, context).type === 'valid';
  const below = Object.values(children).flatMap(({ src, snapshot }) =>
    validatedIn(logicOf(logic, src), snapshot),
  );
  return isValid ? [logic.id, ...below] : below;
}

function explore(
  machine: AnyStateMachine,
  model: ReleaseModel,
  onlySamples = model.samples !== undefined,
): Found[] {
  const { visits, passed } = searchMachine(machine, { ...model, guess: false, onlySamples });
  if (visits[0]?.fault) throw visits[0].fault.error;

  const found = new Map<string, Found | undefined>();
  // A step that throws is not committed, so it leaves no record.
  for (const { state } of passed) {
    if (state?.status !== 'active') continue;
    const key = stateKey(state, model);
    if (!found.has(key)) found.set(key, persisted(machine, state));
  }
  return [...found.values()].filter((one) => one !== undefined);
}

/** Returns undefined for a snapshot that a journal would reject. */
function persisted(machine: AnyStateMachine, snapshot: AnyMachineSnapshot): Found | undefined {
  const children = Object.entries<{ readonly options?: { readonly input?: unknown } }>(
    snapshot.children,
  );
  const inputs = Object.fromEntries(children.map(([id, child]) => [id, child?.options?.input]));
  try {
    const saved = machine.getPersistedSnapshot(snapshot) as unknown as SavedMachine;
    const text = toPlainJson(machine.id, saved, actorIdsOf(saved));
    return { saved: fromPlainJson(text) as SavedMachine, inputs };
  } catch {
    return undefined;
  }
}

const actorIdsOf = ({ children = {} }: SavedMachine): Set<string> =>
  new Set(Object.entries(children).flatMap(([id, { snapshot }]) => [id, ...actorIdsOf(snapshot)]));

/** The reached snapshots, one for each state that was not reached, and one for each snapshot of a child machine. */
function snapshotsOf(
  machine: AnyStateMachine,
  reached: readonly Found[],
  model: ReleaseModel,
  above: readonly unknown[],
): SavedMachine[] {
  const visited = new Set(reached.flatMap(({ saved }) => leavesOf(saved.value)));
  const context = reached[0]?.saved.context ?? {};
  const missed = leafNodesOf(machine)
    .filter(({ path }) => (path.length === 0 ? reached.length === 0 : !visited.has(path.join('.'))))
    .flatMap((leaf) => constructed(machine, leaf, withoutRefs(context)));
  const expanded = new Set<string>();
  return [...reached, ...missed].flatMap(({ saved, inputs }) => [
    saved,
    ...Object.entries(saved.children ?? {}).flatMap(([id, child]) => {
      const logic = logicOf(machine, child.src);
      const key = JSON.stringify([saved.value, child.src]);
      if (!isMachine(logic) || above.includes(logic) || expanded.has(key)) return [];
      expanded.add(key);
      const inner = snapshotsOf(logic, exploreChild(logic, model, inputs[id]), model, [
        ...above,
        logic,
      ]);
      return inner.map((snapshot) => ({
        ...saved,
        children: { ...saved.children, [id]: { ...child, snapshot } },
      }));
    }),
  ]);
}

function exploreChild(
  machine: AnyStateMachine,
  { samples = [], outputs = {}, errors = {} }: ReleaseModel,
  input: unknown,
): Found[] {
  try {
    return explore(machine, { input, outputs, errors, samples }, false);
  } catch {
    // The child needs an input that is not known here. Its states are still listed.
    return [];
  }
}

/** Removes actor refs, which are only valid in the snapshot that the context came from. */
const withoutRefs = (context: object): object => withRefs(context, () => ({})) as object;

/** Builds a snapshot from the definition. Returns none for a transient state. */
function constructed(
  machine: AnyStateMachine,
  leaf: StateNode,
  context: object,
  above: readonly unknown[] = [machine],
): Found[] {
  const configuration = configurationOf(machine, [leaf]);
  const { value, nodes } = configuration;
  const isPassed = nodes.some(({ always }) =>
    always?.some(({ guard, target }) => !guard && target),
  );
  if (above.length === 1 && (isPassed || isFinished(configuration))) return [];
  const children: Record<string, SavedChild> = {};
  for (const { id, invocation } of nodes.flatMap(waitsIn)) {
    const logic = invocation && logicOf(machine, invocation.src);
    if (!invocation || !logic || above.includes(logic)) continue;
    const inner = isMachine(logic)
      ? constructed(logic, logic.root, {}, [...above, logic])[0]?.saved
      : undefined;
    children[id] = {
      src: invocation.src,
      snapshot: inner ?? ({ status: 'active' } as SavedMachine),
    };
  }
  return [{ saved: { status: 'active', value, context, historyValue: {}, children }, inputs: {} }];
}

/** Builds a record in which every timer and invocation of the active states is still running. */
function recordOf(
  machine: AnyStateMachine,
  snapshot: SavedMachine,
  version: string | undefined,
): DurableRecord {
  const waits: string[] = [];
  const deadlines: SavedDeadline[] = [];
  const visit = (logic: unknown, saved: SavedMachine, address: readonly string[]): void => {
    if (!isMachine(logic) || saved.status !== 'active') return;
    const leaves = leavesOf(saved.value).flatMap((path) => nodeAt(logic, path) ?? []);
    for (const { kind, id } of configurationOf(logic, leaves).nodes.flatMap(waitsIn)) {
      waits.push([...address, id].join('/'));
      if (kind === 'timer')
        deadlines.push({
          of: address,
          to: address,
          id,
          event: { type: id },
          dueAtMs: 0,
          leftMs: 0,
        });
    }
    for (const [id, child] of Object.entries(saved.children ?? {}))
      visit(logicOf(logic, child.src), child.snapshot, [...address, id]);
  };
  visit(machine, snapshot, []);
  const release = releaseOf(machine);
  return {
    format: RECORD_FORMAT,
    ...tagOf(machine, version),
    savedAtMs: 0,
    snapshot,
    release,
    details: detailsOf(machine),
    waits,
    deadlines,
  };
}
