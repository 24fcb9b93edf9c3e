/**
 * Explores a machine's reachable state graph and derives one path per transition: the shortest path
 * to its source, followed by the transition. This is linear, whereas the number of simple paths
 * explodes (90,677 for 16 states). Each path leads to the exact snapshot that represents a state,
 * so it can be replayed even if `serialize` merges several contexts. The shortest paths of XState's
 * graph package do not guarantee that.
 *
 * Effects do not run. Instead, the events that they would produce are sent to the states that wait
 * for them: `xstate.done.actor.*`, `xstate.error.actor.*`, `xstate.snapshot.*` and
 * `xstate.after.*`.
 */
import { getAdjacencyMap } from '@xstate/graph';
import type {
  ActorLogic,
  AnyActorRef,
  AnyMachineSnapshot,
  AnyStateMachine,
  ContextFrom,
  EventFrom,
  EventObject,
  InputFrom,
  SnapshotFrom,
} from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { temporalTypeOf } from '../../../machines/kernel/temporal.ts';
import { synchronous } from '../../../supervisor/callbacks.ts';
import { activeNodesOf } from '../../../supervisor/xstate/internals.ts';
import { effectName, eventLabel } from '../charts/chart.ts';
import { stateText } from '../charts/mermaid.ts';
import { checkModel } from './check-names.ts';
import { inPlaceWarning, protect } from './in-place.ts';
import { checkInvariants, refuseAsyncInvariants } from './invariants.ts';
import { EndlessStep, inertScope, takenBy } from './model-coverage.ts';
import type { ByActor, OutputsOf } from './model.types.ts';
import { pinnedFrom, withPinnedImports } from './pinned.ts';
import { warn } from './printable.ts';
import { awaitedAfter, mayOccur } from './start-with.ts';

export interface ModelOptions<TMachine extends AnyStateMachine, Result = boolean> {
  readonly input: InputFrom<TMachine>;
  /** The actor's id, which the machine reads as `self.id`. For a keyed actor, this is its key. */
  readonly id?: string;
  /** At least one sample of every external event that the machine handles. */
  readonly samples: readonly EventFrom<TMachine>[];
  /**
   * Sample outputs by invoked actor name, or a function that computes them from the actor's input.
   * An actor that is not listed outputs `undefined`.
   */
  readonly outputs?: OutputsOf<TMachine>;
  /** Sample errors by invoked actor name. Default: one plain `Error`. */
  readonly errors?: ByActor<TMachine, readonly unknown[]>;
  /**
   * Sample snapshots for `onSnapshot`, by invoked actor name. List only the fields that differ from
   * the actor's initial snapshot, as in `[{ context: 7 }]`. Default: the initial snapshot.
   */
  readonly snapshots?: ByActor<TMachine, readonly object[]>;
  /**
   * Selects the part of the context that distinguishes two states. Use `inputOf` if the input of a
   * running invoked actor matters too. Default: the whole context.
   */
  readonly serialize?: (
    context: ContextFrom<TMachine>,
    inputOf: (effect: string) => unknown,
  ) => unknown;
  /**
   * Called for each guard or action that throws. That step is then not counted as a transition. By
   * default, exploration throws.
   */
  readonly onThrow?: (thrown: ThrownStep) => void;
  /**
   * Requires the complete graph, and throws if it has more states than this. By default,
   * exploration of a large graph stops when it finds nothing new.
   */
  readonly statesMax?: number;
  /**
   * Invariants by name, which must hold after the start and after every step. One fails if it
   * returns false or throws, and its step then fails like a step that throws. The cases of
   * `modelTests` await an asynchronous invariant. The synchronous functions warn that they cannot.
   */
  readonly always?: { readonly [name: string]: (state: SnapshotFrom<TMachine>) => Result };
}

/** The model of any machine. */
export type AnyModel = Partial<ModelOptions<AnyStateMachine>> & {
  readonly guess?: boolean;
  /** Whether a search leaves out the events that have no sample. */
  readonly onlySamples?: boolean;
  /** The time at which a search starts. */
  readonly nowMs?: number;
  readonly startWith?: readonly string[] | undefined;
};

/** What a test adds to an exploration. */
export interface Audit {
  readonly startWith?: readonly string[] | undefined;
  /** Whether the failure of these events counts. */
  isReal(events: readonly EventObject[], error: unknown, isDetour: boolean): boolean;
  /** Whether the timers may allow these events, with the last one in the state `from`. */
  isPossible(events: readonly EventObject[], from: AnyMachineSnapshot): boolean;
}

/** Finds another way to a state whose shortest path the timers rule out. Undefined if there is none, or none is needed. */
export type DetourTo = (state: AnyMachineSnapshot) => readonly Step[] | undefined;

/** A transition and the path that leads to it. */
export interface EdgePath<TMachine extends AnyStateMachine> {
  /**
   * A unique name for a test title, such as `running: worker.died → degraded`.
   */
  readonly name: string;
  readonly from: SnapshotFrom<TMachine>;
  readonly event: EventObject;
  readonly to: SnapshotFrom<TMachine>;
  readonly initial: SnapshotFrom<TMachine>;
  /** The events that lead from the initial state to `from`. */
  readonly prefix: readonly EventObject[];
  /** The snapshot after each event of `prefix`. */
  readonly via: readonly SnapshotFrom<TMachine>[];
}

export interface Model<TMachine extends AnyStateMachine> {
  /** Every reached snapshot, the initial one first. */
  readonly states: readonly SnapshotFrom<TMachine>[];
  /** Every transition that is enabled in a reached state, each once. */
  readonly edges: readonly EdgePath<TMachine>[];
  /**
   * False if the graph is too large or infinite. In that case, only steps that revealed something
   * new are listed.
   */
  readonly isComplete: boolean;
}

/** A guard or an action that threw. */
export interface ThrownStep {
  readonly from: AnyMachineSnapshot;
  readonly event: EventObject;
  readonly error: unknown;
  /** The path to the failure as a Mermaid state diagram, ending with this step. */
  readonly mermaid: string;
}

export interface Step {
  readonly from: AnyMachineSnapshot;
  readonly event: EventObject;
  readonly to: AnyMachineSnapshot;
  readonly thrown?: { readonly error: unknown };
}

/** A graph is fully explored up to this many states and this total size of serialized contexts. */
const FULL = { states: 5_000, characters: 20_000_000 };
/**
 * Beyond that, the number of context fields that are tracked per state node, and the number of
 * values per field.
 */
const NEW = { fields: 50, values: 100 };
/**
 * How often a step of an incomplete graph is listed. The second `inc` distinguishes `+= 1` from
 * `= 1`.
 */
const REPEATS_MAX = 2;
/** Vitest truncates `$name` at 40 characters, and some versions count the two quotes. */
const NAME_MAX = 38;

/**
 * Explores `machine` breadth first from its initial state. Throws if an action throws on a sample
 * event.
 */
export function exploreMachine<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): Model<TMachine> {
  return exploreForUser('exploreMachine', machine, options);
}

function exploreForUser<TMachine extends AnyStateMachine>(
  call: 'exploreMachine' | 'edgePaths',
  machine: TMachine,
  options: ModelOptions<TMachine>,
): Model<TMachine> {
  checkModel(call, options, [machine]);
  const { states, edges, isComplete } = exploreModel(machine, options);
  refuseAsyncInvariants(options as AnyModel);
  return { states, edges, isComplete };
}

/** `exploreMachine` for a caller that has checked the options, and awaits asynchronous invariants. */
export function exploreModel<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
  audit?: Audit,
): Model<TMachine> & { readonly detourTo: DetourTo } {
  // A test must leave the machine and its samples as they were, for the next one.
  const shared = audit && protect(machine.config.context, options.input, options.samples);
  try {
    const model = withPinnedImports(() =>
      explore(machine, options as ModelOptions<AnyStateMachine>, audit),
    );
    return model as unknown as Model<TMachine> & Pick<typeof model, 'detourTo'>;
  } finally {
    shared?.restore();
  }
}

function explore(machine: AnyStateMachine, options: ModelOptions<AnyStateMachine>, audit?: Audit) {
  const { id, statesMax, onThrow } = options;
  const initial = pinnedFrom(undefined, () =>
    checkInvariants(machine.getInitialSnapshot(inertScope(undefined, id), options.input), options),
  );
  /** Finding an endless step is slow, so each is computed and replayed only once. */
  const endless = new Map<string, EndlessStep>();
  const confirmed = new Set<unknown>();
  const states: AnyMachineSnapshot[] = [];
  const steps: Step[] = [];
  const before = new Map<AnyMachineSnapshot, Step>();
  const stepsTo = (state: AnyMachineSnapshot): Step[] => {
    const trail = [];
    for (let step = before.get(state); step; step = before.get(step.from)) trail.push(step);
    return trail.toReversed();
  };
  /** The failures that cannot happen on their shortest path, with the detour on which they can. */
  const unconfirmed = new Map<Step, readonly Step[] | undefined>();
  const pictureOf = (step: Step): string =>
    pathMermaid(initial, [...(unconfirmed.get(step) ?? stepsTo(step.from)), step]);
  const awaited = new Map([[initial, audit?.startWith]]);
  const mutated = new Set<string>();
  const compute = (from: AnyMachineSnapshot, event: EventObject): AnyMachineSnapshot => {
    const shared = audit && protect(from.context);
    const real = machine.transition(from, event, inertScope(from, id));
    const to: AnyMachineSnapshot = shared?.restore(real) ?? real;
    const field = shared?.changedField;
    if (field && mutated.size < mutated.add(field).size)
      warn(inPlaceWarning(machine.id, eventName(from, event), field));
    if (!awaited.get(from)?.length) return checkInvariants(to, options);

    // The state after an awaited event is another one, even if the event changes nothing.
    const next = { ...to };
    awaited.set(next, awaitedAfter(awaited.get(from), event.type));
    return checkInvariants(next, options);
  };

  const transition = (from: AnyMachineSnapshot, event: EventObject): AnyMachineSnapshot => {
    try {
      if (isIgnored(from, event)) return from;
      const known = endless.size > 0 && endless.get(`${stateName(from)} ${event.type}`);
      if (known) throw known;
      const to = pinnedFrom(from, () => compute(from, event));
      const step = { from, event, to };
      steps.push(step);
      if (step.to !== from) before.set(step.to, step);
      return step.to;
    } catch (error) {
      if (error instanceof EndlessStep) endless.set(`${stateName(from)} ${event.type}`, error);
      const step = { from, event, to: from, thrown: { error } };
      const sequence = eventsOf([...stepsTo(from), step]);
      if (audit && !confirmed.has(error) && !audit.isReal(sequence, error, false)) {
        unconfirmed.set(step, undefined);
        return from;
      }
      if (error instanceof EndlessStep) confirmed.add(error);
      if (onThrow === undefined) throw withPath(error, pictureOf(step));
      steps.push(step);
      return from;
    }
  };
  const keys = new WeakMap<AnyMachineSnapshot, string>();
  const serializeState = (state: AnyMachineSnapshot): string => {
    const key = keys.get(state) ?? stateKey(state, options) + (awaited.get(state)?.length || '');
    keys.set(state, key);
    return key;
  };
  const isNew = createNovelty();
  let characters = 0;
  let isComplete = true;
  const events = (state: AnyMachineSnapshot): EventObject[] => {
    states.push(state);
    if (statesMax === undefined) {
      characters += serializeState(state).length;
      isComplete = states.length <= FULL.states && characters <= FULL.characters;
      if (!isNew(state) && !isComplete) return [];
    } else if (states.length > statesMax)
      throw new Error(
        `${machine.id} has over ${statesMax} states. Use a coarser serialize function.`,
      );
    const possible = eventsIn(state, options).filter(({ type }) =>
      mayOccur(state, awaited.get(state), type),
    );
    return [...new Map(possible.map((event) => [keyOf(event), event])).values()];
  };
  const logic = { transition } as unknown as ActorLogic<AnyMachineSnapshot, EventObject, unknown>;
  const serializeEvent = ({ type }: EventObject): string => type;
  getAdjacencyMap(logic, { fromState: initial, events, serializeState, serializeEvent });

  let possible: Map<string, readonly Step[]> | undefined;
  const detourTo: DetourTo = (state) => {
    possible ??= possiblePaths(initial, steps, serializeState, audit);
    const [trail, shortest] = [possible.get(serializeState(state)), stepsTo(state)];
    return trail?.some((step, at) => step !== shortest[at]) ? trail : undefined;
  };
  for (const step of unconfirmed.keys()) {
    const [detour, error] = [detourTo(step.from), step.thrown?.error];
    if (!detour || !audit?.isReal(eventsOf([...detour, step]), error, true)) continue;
    unconfirmed.set(step, detour);
    if (onThrow === undefined) throw withPath(error, pictureOf(step));
    steps.push(step);
  }

  const retained = isComplete ? steps : withoutRepeats(steps, options);
  const names = new Map<string, number>();
  const edges = retained.flatMap((step) => {
    const { from, event, to, thrown } = step;
    if (thrown) {
      onThrow?.({ from, event, error: thrown.error, mermaid: pictureOf(step) });
      return [];
    }
    const trail = stepsTo(from);
    const [prefix, via] = [trail.map((one) => one.event), trail.map((one) => one.to)];
    return { name: stepName(step, names), from, event, to, initial, prefix, via };
  });
  const listed = new Set([initial, ...retained.flatMap(({ from, to }) => [from, to])]);
  return { states: states.filter((state) => listed.has(state)), edges, isComplete, detourTo };
}

export const eventsOf = (steps: readonly Step[]): EventObject[] => steps.map(({ event }) => event);

/** By the key of each state, its shortest path among those that the timers allow. */
function possiblePaths(
  initial: AnyMachineSnapshot,
  steps: readonly Step[],
  keyOfState: (state: AnyMachineSnapshot) => string,
  audit: Audit | undefined,
): Map<string, readonly Step[]> {
  const stepsFrom = Map.groupBy(steps, ({ from }) => keyOfState(from));
  const paths = new Map<string, readonly Step[]>([[keyOfState(initial), []]]);
  for (const [key, trail] of paths)
    for (const step of stepsFrom.get(key) ?? []) {
      if (paths.has(keyOfState(step.to))) continue;
      const path = [...trail, step];
      // Any other event can be sent at once.
      if (
        !step.event.type.startsWith('xstate.after.') ||
        audit?.isPossible(eventsOf(path), step.from)
      )
        paths.set(keyOfState(step.to), path);
    }
  return paths;
}

/**
 * Creates a test for whether a snapshot reveals something new: a state node, or a value of one
 * context field in that state. New combinations do not count, so several counters and lists do not
 * multiply.
 */
export function createNovelty(valuesMax = NEW.values): (snapshot: AnyMachineSnapshot) => boolean {
  const seen = new Map<string, Map<string, Set<unknown>>>();
  return (snapshot) => {
    const fields = [['status', snapshot.status] as const, ...fieldsOf(snapshot.context, '', 3)];
    let isNew = false;
    for (const { id } of leavesOf(snapshot)) {
      const known = seen.get(id) ?? new Map<string, Set<unknown>>();
      seen.set(id, known);
      for (const [name, value] of fields) {
        if (!known.has(name) && known.size < NEW.fields) known.set(name, new Set());
        const values = known.get(name);
        if (!values || values.has(value) || values.size >= valuesMax) continue;
        values.add(value);
        isNew = true;
      }
    }
    return isNew;
  };
}

/**
 * The primitive values in `value` by path. A collection is represented by its size, unless
 * `hasItems` asks for the items of arrays.
 */
export function fieldsOf(
  value: unknown,
  path: string,
  depth: number,
  hasItems = false,
): (readonly [string, unknown])[] {
  if (typeof value !== 'object' || value === null) return [[path, value]];
  if (Array.isArray(value) && !hasItems) return [[path, value.length]];
  if (value instanceof Map || value instanceof Set) return [[path, value.size]];
  if (hasItems && temporalTypeOf(value)) return [[path, value]];
  if (depth === 0 || 'toJSON' in value) return [[path, 'object']];
  const entries = Object.entries(value);
  const inner = entries.slice(0, NEW.fields);
  return [
    [path, entries.length],
    ...inner.flatMap(([key, item]) => fieldsOf(item, `${path}.${key}`, depth - 1, hasItems)),
  ];
}

/** A step is a repeat if the same sample takes the same transitions in the same state nodes. */
function withoutRepeats(
  steps: readonly Step[],
  { samples, id: actorId }: { readonly samples: readonly unknown[]; readonly id?: string },
): Step[] {
  const counts = new Map<string, number>();
  return steps.filter(({ from, event, to, thrown }) => {
    const outcome = thrown ? 'thrown' : takenBy(from, event, actorId).join();
    const keys = [...new Set([...leavesOf(from), ...leavesOf(to)])].map(
      ({ id }) => `${id} ${event.type} ${samples.indexOf(event)} ${outcome}`,
    );
    for (const key of keys) counts.set(key, (counts.get(key) ?? 0) + 1);
    return keys.some((key) => (counts.get(key) ?? 0) <= (thrown ? 1 : REPEATS_MAX));
  });
}

/** Returns `exploreMachine(…).edges`, which lists every transition once, for use with `it.each`. */
export function edgePaths<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): readonly EdgePath<TMachine>[] {
  return exploreForUser('edgePaths', machine, options).edges;
}

/** The traversal options that the functions of `@xstate/graph` take. */
export interface GraphOptions<TMachine extends AnyStateMachine> {
  readonly input: InputFrom<TMachine>;
  readonly events: (state: AnyMachineSnapshot) => EventFrom<TMachine>[];
  readonly serializeState: (state: AnyMachineSnapshot) => string;
  readonly serializeEvent: (event: EventObject) => string;
}

/**
 * Converts a model into options for `getShortestPaths`, `getAdjacencyMap` and the other traversals
 * of `@xstate/graph`. The events include the results of invoked actors and elapsed delays. The
 * model's `id` does not apply, because that package creates its own actor.
 *
 * @example
 * const paths = getShortestPaths(doorMachine, graphOptions(doorModel));
 */
export function graphOptions<TMachine extends AnyStateMachine>(
  model: ModelOptions<TMachine>,
): GraphOptions<TMachine> {
  checkModel('graphOptions', model);
  return {
    input: model.input,
    events: (state) =>
      eventsIn(state, model).filter((event) => !isIgnored(state, event)) as EventFrom<TMachine>[],
    serializeState: (state) => stateKey(state, model),
    serializeEvent: keyOf,
  };
}

/**
 * The events that can occur in a state: the samples, and the events of its invoked actors and
 * delays.
 */
export function eventsIn<TMachine extends AnyStateMachine>(
  snapshot: AnyMachineSnapshot,
  options: ModelOptions<TMachine>,
): EventObject[] {
  if (snapshot.status !== 'active') return [];
  // The `crash` actor fails immediately, so no other event can arrive first.
  if (inputOf(snapshot, 'crash') !== undefined)
    return lifecycleEvents(snapshot, options).filter(({ type }) => type.includes('.error.'));
  const samples = options.samples as readonly EventObject[];
  const unsampled = snapshotEvents(snapshot, options as AnyModel).filter(
    ({ type }) => !samples.some((sample) => sample.type === type),
  );
  return [...samples, ...lifecycleEvents(snapshot, options), ...unsampled];
}

/**
 * XState sends a child's snapshots only while the child is active, and only if the parent has
 * `onSnapshot`.
 */
function snapshotEvents(
  state: AnyMachineSnapshot,
  { snapshots }: Pick<ModelOptions<AnyStateMachine>, 'snapshots'>,
): EventObject[] {
  return Object.entries<AnyActorRef | undefined>(state.children).flatMap(([id, child]) => {
    const type = `xstate.snapshot.${id}`;
    if (!child || !activeNodesOf(state).some(({ transitions }) => transitions.has(type))) return [];
    const first = child.getSnapshot() as { readonly status: string };
    const given = snapshots?.[typeof child.src === 'string' ? child.src : id] ?? snapshots?.[id];
    const all = given?.map((fields) => ({ ...first, ...fields })) ?? [first];
    return all.filter(({ status }) => status === 'active').map((snapshot) => ({ type, snapshot }));
  });
}

/** The events that a state's invoked actors and delays can produce. */
export function lifecycleEvents<TMachine extends AnyStateMachine>(
  snapshot: AnyMachineSnapshot,
  model: Pick<ModelOptions<TMachine>, 'outputs' | 'errors'>,
): EventObject[] {
  const options = model as AnyModel;
  return activeNodesOf(snapshot).flatMap((node) => [
    ...node.invoke.flatMap((invoked) => {
      const { id, src } = invoked;
      const effect = typeof src === 'string' ? src : id;
      const name = effectName(invoked) ?? node.key;
      const given = options.outputs?.[effect] ?? options.outputs?.[name] ?? [undefined];
      const outputs =
        typeof given === 'function'
          ? synchronous(`outputs.${name}`, given(inputOf(snapshot, effect) as never))
          : given;
      const errors = options.errors?.[effect] ??
        options.errors?.[name] ?? [new Error(`${name} failed.`)];
      return [
        ...outputs.map((output) => ({ type: `xstate.done.actor.${id}`, output, actorId: id })),
        ...errors.map((error) => ({ type: `xstate.error.actor.${id}`, error, actorId: id })),
      ];
    }),
    // A delay with several guarded transitions is one event.
    ...new Set(node.after.map(({ eventType }) => eventType)).values().map((type) => ({ type })),
  ]);
}

/** The input of the named invoked actor while it is running. */
export function inputOf(snapshot: AnyMachineSnapshot, effect: string): unknown {
  const children = Object.values<AnyActorRef | undefined>(snapshot.children);
  const child = children.find((one) => one?.src === effect);
  return (child?.getSnapshot() as { input?: unknown } | undefined)?.input;
}

/** The identity of a state in the graph. */
export function stateKey<TMachine extends AnyStateMachine>(
  snapshot: AnyMachineSnapshot,
  options: Pick<ModelOptions<TMachine>, 'serialize'>,
): string {
  const { status, value, context } = snapshot;
  const given = (effect: string): unknown => inputOf(snapshot, effect);
  const part = options.serialize
    ? synchronous('serialize', options.serialize(context as ContextFrom<TMachine>, given))
    : context;
  const history = Object.entries<readonly { id: string }[]>(snapshot.historyValue)
    .map(([id, nodes]) => [id, ...nodes.map((node) => node.id)].join())
    .sort();
  return keyOf([status, value, part, ...history]);
}

/** Serializes to JSON, including values that JSON normally omits or rejects. */
export function keyOf(whole: unknown): string {
  const replace = (_key: string, value: unknown): unknown => {
    if (typeof value !== 'object') return typeof value === 'bigint' ? `${value}n` : value;
    if (value instanceof Error) return { name: value.name, message: value.message };
    return value instanceof Map || value instanceof Set ? [...value] : value;
  };
  try {
    return JSON.stringify(whole, replace);
  } catch {
    // A value with a cycle is identified by its first levels.
    return JSON.stringify(fieldsOf(whole, '', 4, true), replace);
  }
}

/**
 * Whether no transition handles the event. An invoked actor's error is never ignored, because it
 * crashes the machine if unhandled.
 */
export const isIgnored = (from: AnyMachineSnapshot, event: EventObject): boolean =>
  from.status === 'done' ||
  (!event.type.startsWith('xstate.error.actor') &&
    pinnedFrom(from, () => (from.machine.getTransitionData(from, event) ?? []).length === 0));

export const leavesOf = (state: AnyMachineSnapshot) =>
  activeNodesOf(state).filter(({ type }) => type === 'atomic' || type === 'final');

/**
 * Names a snapshot's active states: `serving.running`, or `left.idle + right.busy` for parallel
 * regions.
 */
export function stateName(snapshot: AnyMachineSnapshot): string {
  return leavesOf(snapshot)
    .map(({ path }) => path.join('.'))
    .join(' + ');
}

/** The event's label in the chart: `pay`, `error(sendMail)`, `after 5 s`. */
export function eventName(state: AnyMachineSnapshot, { type }: EventObject): string {
  const nodes = activeNodesOf(state);
  const node =
    nodes.find(({ invoke }) => invoke.some(({ id }) => type.endsWith(`.${id}`))) ??
    nodes.find(({ transitions }) => transitions.has(type));
  const timed = nodes.find(({ after }) => after.some(({ eventType }) => eventType === type));
  return eventLabel(type, timed ?? node ?? state.machine.root);
}

/** The most detailed name that fits, or else the shortest. It is numbered if `names` has it. */
export function stepName(
  { from, event, to }: Step,
  names: Map<string, number>,
  max = NAME_MAX,
): string {
  const whole = (state: AnyMachineSnapshot): string => stateName(state) || state.machine.id;
  // Uses only the last key of each state, and only the parallel regions that change.
  const brief = (state: AnyMachineSnapshot, other: AnyMachineSnapshot): string => {
    const moved = leavesOf(state).filter((leaf) => !activeNodesOf(other).includes(leaf));
    return (moved.length > 0 ? moved : leavesOf(state)).map(({ key }) => key).join(' + ');
  };
  const [what, source] = [eventName(from, event), brief(from, to)];
  const isCrash = to.status === 'error';
  const full = `${whole(from)}: ${what} → ${isCrash ? 'crash' : whole(to)}`;
  const short = `${source}: ${what} → ${isCrash ? 'crash' : brief(to, from)}`;
  for (let count = (names.get(`\n${full}`) ?? 0) + 1; ; count++) {
    const number = count === 1 ? '' : ` (${count})`;
    const room = max - number.length;
    const least = `${source}: ${what}`;
    const name = `${[full, short].find(({ length }) => length <= room) ?? least}${number}`;
    if (names.has(name)) continue;
    // The second entry lets the next step with this name skip the numbers that are already used.
    names.set(name, count).set(`\n${full}`, count);
    return name;
  }
}

/** Wraps an error, appending the path that led to it. */
export function withPath(error: unknown, mermaid: string, lead = ''): Error {
  const message = errorMessage(error);
  return new Error(`${lead}${message}\n\nPath to the failure:\n\n${mermaid}`, { cause: error });
}

/** Formats a path as a Mermaid state diagram. The last step is the one that failed. */
export function pathMermaid(start: AnyMachineSnapshot, steps: readonly Step[]): string {
  const names = [...new Set([start, ...steps.map(({ to }) => to)].map(stateName))];
  const alias = (state: AnyMachineSnapshot): string => `s${names.indexOf(stateName(state))}`;
  const arrows = steps.map(({ from, event, to }, index) => {
    const label = `${index + 1} ${stateText(eventName(from, event))}`;
    return `  ${alias(from)} --> ${alias(to)} : ${label}${index === steps.length - 1 ? ' ✗' : ''}`;
  });
  return [
    'stateDiagram-v2',
    ...names.map((name, index) => `  state "${stateText(name || start.machine.id)}" as s${index}`),
    '  [*] --> s0',
    ...arrows,
    '',
  ].join('\n');
}

/** The `crash` actor fails immediately, so no other event can arrive first. */
export const isCrashing = (state: AnyMachineSnapshot): boolean =>
  inputOf(state, 'crash') !== undefined;
