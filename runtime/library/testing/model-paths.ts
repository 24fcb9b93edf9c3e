/**
 * The model of a machine: the events that can occur in a state, and the keys and names of states and steps.
 *
 * Effects do not run. Instead, the events that they would produce are sent to the states that wait
 * for them: `xstate.done.actor.*`, `xstate.error.actor.*`, `xstate.snapshot.*` and
 * `xstate.after.*`.
 */
import type {
  AnyActorRef,
  AnyMachineSnapshot,
  AnyStateMachine,
  ContextFrom,
  EventFrom,
  EventObject,
  InputFrom,
  SnapshotFrom,
} from 'xstate';
import { temporalTypeOf } from '../../../machines/kernel/temporal.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { synchronous } from '../../../supervisor/callbacks.ts';
import { activeNodesOf } from '../../../supervisor/xstate/internals.ts';
import { effectName, eventLabel } from '../charts/chart.ts';
import { stateText } from '../charts/mermaid.ts';
import { checkModel } from './check-names.ts';
import { entriesOf } from './in-place.ts';
import type { ByActor, OutputsOf } from './model.types.ts';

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
   * Called for a step that fails in `exploreMachine`, `edgePaths` or `modelTests` with `sut`. That
   * step is then not counted as a transition. By default, they throw.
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
   * `modelTests` await an asynchronous invariant. The synchronous functions throw for one.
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
}

/** The number of context fields that are tracked per state node, and the number of values per field. */
const NEW = { fields: 50, values: 100 };
/** Vitest truncates `$name` at 40 characters, and some versions count the two quotes. */
const NAME_MAX = 38;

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
  if (temporalTypeOf(value)) return [[path, JSON.stringify(value)]];
  if (depth === 0 || 'toJSON' in value) return [[path, 'object']];
  const entries = entriesOf(value);
  const inner = entries.slice(0, NEW.fields);
  return [
    [path, entries.length],
    ...inner.flatMap(([key, item]) => fieldsOf(item, `${path}.${key}`, depth - 1, hasItems)),
  ];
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
  if (isCrashing(snapshot))
    return lifecycleEvents(snapshot, options).filter(({ type }) => type.includes('.error.'));
  const samples = options.samples as readonly EventObject[];
  const unsampled = snapshotEvents(snapshot, options as AnyModel).filter(
    ({ type }) => !samples.some((sample) => sample.type === type),
  );
  return [...samples, ...lifecycleEvents(snapshot, options), ...unsampled];
}

/** The `crash` actor fails immediately, so no other event can arrive first. */
export const isCrashing = (state: AnyMachineSnapshot): boolean =>
  inputOf(state, 'crash') !== undefined;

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
    // A value with a cycle, or with a getter that throws, is identified by its first levels.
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
    (from.machine.getTransitionData(from, event) ?? []).length === 0);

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
