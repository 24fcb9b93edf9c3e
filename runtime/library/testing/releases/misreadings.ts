/** Finds the records that a release can resume, but would not read as their own release did. */
import type { AnyStateMachine } from 'xstate';
import {
  configurationOf,
  familyOf,
  isBelow,
  leavesOf,
  nodeWithId,
  nodesOf,
  withAncestors,
} from '../../../../supervisor/durable/releases/chart.ts';
import { conformed, declares } from '../../../../supervisor/durable/releases/context-schema.ts';
import {
  guardsChecksum,
  partsOf,
  schemaChecksum,
} from '../../../../supervisor/durable/releases/details.ts';
import { isEqual } from '../../../../supervisor/durable/releases/equal-data.ts';
import { restlessState } from '../../../../supervisor/durable/releases/eventless.ts';
import type { Fitted } from '../../../../supervisor/durable/releases/fit.ts';
import {
  initialContext,
  neutralContext,
} from '../../../../supervisor/durable/releases/initial-context.ts';
import { inputFrom } from '../../../../supervisor/durable/releases/new-fields.ts';
import { checksum } from '../../../../supervisor/durable/releases/checksum.ts';
import {
  changedPaths,
  guessedShape,
  renamedPaths,
  shapeChange,
  shapeOf,
  type Shape,
  type ShapeChange,
} from './context-shape.ts';
import {
  childMachinesOf,
  handlersInChart,
  lostHandlers,
  missingInputs,
  type ChildHandlers,
  type FittedMachine,
  type HandlingState,
} from './in-flight.ts';

/** What a record does not tell about the machine that wrote it. */
interface MachineTraits {
  readonly shape?: Shape | undefined;
  readonly version?: string | undefined;
  /** The rest are checksums. `context` is only set if there is no shape. */
  readonly context?: string | undefined;
  readonly schema?: string | undefined;
  readonly guards?: string | undefined;
  readonly inputs?: string | undefined;
}

/** By the names of the actors that lead to a machine. The top machine has the empty name. */
export type Traits = Readonly<Record<string, MachineTraits>>;

const machineTraits = new WeakMap<AnyStateMachine, MachineTraits>();

const inputsOf = (machine: AnyStateMachine): unknown[] =>
  nodesOf(machine).flatMap(({ invoke }) => invoke.map(({ input }) => input as unknown));

function ownTraits(machine: AnyStateMachine): MachineTraits {
  let traits = machineTraits.get(machine);
  if (!traits) {
    const shape = shapeOf(machine);
    traits = {
      shape,
      version: machine.version,
      context: shape ? undefined : checksum(String(machine.config.context)),
      schema: schemaChecksum(machine),
      guards: guardsChecksum(machine),
      inputs: checksum(partsOf(inputsOf(machine)).join()),
    };
    machineTraits.set(machine, traits);
  }
  return traits;
}

/** Calls each `context` function with a made-up input. */
export const traitsOf = (top: AnyStateMachine): Traits =>
  Object.fromEntries(
    [['', top] as const, ...childMachinesOf(top)].map(([name, one]) => [name, ownTraits(one)]),
  );

/** The parts of an `OldChart` that show a misreading. */
interface OldRelease {
  readonly root?: HandlingState;
  readonly traits?: Traits | undefined;
  readonly shapes?: Readonly<Record<string, Shape>> | undefined;
  readonly childHandlers?: ChildHandlers | undefined;
}

interface CheckedRecord {
  readonly fitted: Fitted;
  readonly machines: readonly FittedMachine[];
  readonly input: () => unknown;
  /** Whether the record already has this release's fingerprint, and was left as it is. */
  readonly isCurrent: boolean;
  readonly isSameVersion: boolean;
  /** Set for a generated record: the machines whose context the old schema has accepted. */
  readonly validated: readonly string[] | undefined;
}

/** What is known of a machine's old release. */
interface Predecessor extends MachineTraits {
  /** Undefined unless both shapes are known. */
  readonly change: ShapeChange | undefined;
}

export class Misreadings {
  readonly #old: OldRelease;
  readonly #top: AnyStateMachine;
  readonly #handlers: ChildHandlers;
  /** By the names of the actors that lead to a machine, and its ID. */
  readonly #predecessors = new Map<string, Predecessor>();

  constructor(old: OldRelease, top: AnyStateMachine) {
    this.#old = old;
    this.#top = top;
    this.#handlers = { ...old.childHandlers, ...(old.root && { '': handlersInChart(old.root) }) };
  }

  *in(record: CheckedRecord): Generator<string> {
    // A generated record has no inputs.
    for (const loss of record.validated ? [] : (record.fitted.losses ?? []))
      yield `${loss}. Raise \`version\`, and make that change in \`migrate\``;

    for (const one of record.machines) {
      const old = this.#predecessorOf(one);
      const found = [...this.#inContext(one, old, record), ...this.#inWork(one, old, record)];
      for (const what of found) yield `machine ${one.machine.id}: ${what}`;
    }
  }

  #predecessorOf({ machine, actors }: FittedMachine): Predecessor {
    const name = actors.join(' > ');
    const key = `${name} ${machine.id}`;
    let known = this.#predecessors.get(key);
    if (!known) {
      const old = this.#oldTraits(name, machine) ?? { version: machine.version };
      const { shape } = ownTraits(machine);
      known = { ...old, change: old.shape && shape && shapeChange(old.shape, shape) };
      this.#predecessors.set(key, known);
    }
    return known;
  }

  #oldTraits(name: string, machine: AnyStateMachine): MachineTraits | undefined {
    const { traits, shapes } = this.#old;
    if (!traits) {
      // 0.6.0 stored only shapes, by machine ID.
      const namesakes = familyOf(this.#top).filter(({ id }) => id === machine.id);
      const shape = namesakes.length === 1 ? shapes?.[machine.id] : undefined;
      return { shape, version: machine.version };
    }
    // The record may use a name from an even earlier release, or a machine that spawns itself.
    const current = childMachinesOf(this.#top).find(([, one]) => one === machine)?.[0] ?? '';
    return traits[name] ?? traits[current];
  }

  *#inContext(one: FittedMachine, old: Predecessor, record: CheckedRecord) {
    const { machine, before, migrated, after, actors } = one;
    const { context: fitted = {} } = after;
    const now = ownTraits(machine);
    const isStored = !record.validated;

    if (old.schema !== now.schema && (record.validated?.includes(machine.id) ?? true)) {
      const { problem } = conformed(machine, fitted);
      if (problem)
        yield `${problem}. Correct the schema, or raise \`version\` and convert the context in \`migrate\``;
    }
    if (actors.length > 0 && old.version !== now.version && record.isSameVersion)
      yield `its \`version\` has changed, but only that of ${this.#top.id} counts. Raise that one too`;

    if (old.change && Object.values(old.change).flat().length === 0) return;
    const own = ownInitialContext(one, record);
    const initial = own ?? neutralContext(machine);
    const change =
      old.change ??
      shapeChange(guessedShape(before.context ?? {}), guessedShape(initial ?? fitted));
    const contexts = {
      migrated: migrated?.context ?? {},
      fitted,
      initial: initial ?? {},
      isStored,
    };

    // A schema has the last word on the fields that it declares.
    for (const [path, what] of renamedPaths(change, contexts))
      if (path.includes('.') || !declares(machine, fitted, path)) yield what;
    for (const [path, what] of changedPaths(change, contexts))
      if (!declares(machine, fitted, path.replace(/\..*/s, ''))) yield what;

    if (actors.length === 0 || after.status !== 'active' || !isStored) return;
    const lacking = change.added.filter(
      (name) => initial?.[name] !== undefined && !(name in fitted),
    );
    if (lacking.length > 0 || (!initial && old.context && old.context !== now.context))
      yield `its \`context\` function needs more input than is stored, so it gets no new fields. Raise \`version\`, and set them in \`migrate\``;
  }

  *#inWork(one: FittedMachine, old: Predecessor, record: CheckedRecord) {
    const { machine, after, actors } = one;
    if (after.status !== 'active') return;
    yield* lostHandlers(one, record.fitted, this.#handlers[actors.join(' > ')]);
    // The contexts and inputs in a generated record are not realistic.
    if (record.validated) return;

    yield* missingInputs(one, () => ownInitialContext(one, record) ?? neutralContext(machine));
    yield* historiesOfOtherDepth(one);
    // Only a record of 0.6.0 is current although the guards have changed.
    const state =
      record.isCurrent &&
      old.guards !== ownTraits(machine).guards &&
      restlessState(machine, after.value, after.context);
    if (state) yield `stored actors would not take the \`always\` of ${state}. Raise \`version\``;
  }
}

function ownInitialContext({ machine, after, actors }: FittedMachine, { input }: CheckedRecord) {
  const { origin, context } = after;
  if (actors.length === 0) return initialContext(machine, input);
  return origin && initialContext(machine, () => inputFrom(origin, undefined, context));
}

/** An actor returns to the states that it has stored, whatever the history state would record now. */
function* historiesOfOtherDepth({ machine, after }: FittedMachine): Generator<string> {
  const active = leavesOf(after.value).flatMap(withAncestors);
  for (const [id, kept] of Object.entries(after.historyValue ?? {})) {
    const { parent, history } = nodeWithId(machine, id) ?? {};
    // Leaving the parent records the history again.
    if (!parent?.parent || active.includes(parent.path.join('.'))) continue;
    const states = kept.flatMap((state) => nodeWithId(machine, state.id) ?? []);
    const tops = Object.values(parent.states).filter((top) =>
      states.some((state) => state === top || isBelow(state, top)),
    );
    const differs =
      history === 'deep'
        ? states.some((state) => Object.keys(state.states).length > 0)
        : !isEqual(configurationOf(machine, states).value, configurationOf(machine, tops).value);
    if (differs)
      yield `history ${id} is ${history}, but stored actors return to states of another depth. Raise \`version\`, and change \`historyValue\` in \`migrate\``;
  }
}
