/**
 * A machine's reachable graph, and from it one path for each transition: the shortest way to its
 * source, then the transition. Simple paths would explode (16 states made 90,677); this is linear.
 * A way leads to the very snapshot that stands for a state, so that each path can be replayed also
 * where `serialize` takes several contexts for one: the graph package's own shortest paths cannot.
 *
 * The machine runs with its effects unbound. What they would report is fed in their place, in the
 * states that wait for it: `xstate.done.actor.*`, `xstate.error.actor.*`, `xstate.snapshot.*` and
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
import { effectName, eventLabel } from '../chart.ts';
import { inertScope, takenBy } from './model-coverage.ts';

export interface ModelOptions<TMachine extends AnyStateMachine> {
  readonly input: InputFrom<TMachine>;
  /** At least one sample of every event that the machine takes from outside. */
  readonly samples: readonly EventFrom<TMachine>[];
  /**
   * Outputs by name of the effect that gives them, or what makes them of the effect's input; an
   * effect left out gives `undefined`.
   */
  readonly outputs?: {
    readonly [effect: string]: readonly unknown[] | ((input: never) => readonly unknown[]);
  };
  /** Errors by name of the effect that fails with them; default one plain `Error`. */
  readonly errors?: { readonly [effect: string]: readonly unknown[] };
  /**
   * For `onSnapshot`, by name of the effect: the fields that differ from its first snapshot, as in
   * `[{ context: 7 }]`. Default: its first snapshot.
   */
  readonly snapshots?: { readonly [effect: string]: readonly object[] };
  /**
   * The part of the context that tells two states apart. What an effect under way was given may
   * matter, too. Default: the whole context.
   */
  readonly serialize?: (
    context: ContextFrom<TMachine>,
    inputOf: (effect: string) => unknown,
  ) => unknown;
  /** Told of each guard or action that throws, which then counts as no transition. Default: exploring fails. */
  readonly onThrow?: (thrown: ThrownStep) => void;
  /** Demands the whole graph: exploring fails beyond this many states. Default: it stops when it finds nothing new. */
  readonly statesMax?: number;
}

/** One transition that was taken, and how to get there. */
export interface EdgePath<TMachine extends AnyStateMachine> {
  /** `running: worker.died → degraded`; unique, and short enough for the title of a test. */
  readonly name: string;
  readonly from: SnapshotFrom<TMachine>;
  readonly event: EventObject;
  readonly to: SnapshotFrom<TMachine>;
  readonly initial: SnapshotFrom<TMachine>;
  /** From the initial state to `from`; then comes `event`. */
  readonly prefix: readonly EventObject[];
  /** Where each event of the prefix leads to. */
  readonly via: readonly SnapshotFrom<TMachine>[];
}

export interface Model<TMachine extends AnyStateMachine> {
  /** Every reached snapshot, the initial one first. */
  readonly states: readonly SnapshotFrom<TMachine>[];
  /** Every transition that is enabled in a reached state, each once. */
  readonly edges: readonly EdgePath<TMachine>[];
  /** False if the graph is too large or has no end. Then only steps that showed something new are listed. */
  readonly isComplete: boolean;
}

/** A guard or an action that threw. */
export interface ThrownStep {
  readonly from: AnyMachineSnapshot;
  readonly event: EventObject;
  readonly error: unknown;
  /** The way there as a Mermaid state diagram, with this step at its end. */
  readonly mermaid: string;
}

export interface Step {
  readonly from: AnyMachineSnapshot;
  readonly event: EventObject;
  readonly to: AnyMachineSnapshot;
  readonly thrown?: { readonly error: unknown };
}

/** A graph is explored in full up to this many states, and characters of all their contexts. */
const FULL = { states: 5_000, characters: 20_000_000 };
/** Beyond that, for each state of the chart: the fields of the context that are followed, and the values of each. */
const NEW = { fields: 50, values: 100 };
/** How often a step of an incomplete graph is listed: the second `inc` tells `+= 1` from `= 1`. */
const REPEATS_MAX = 2;
/** Vitest cuts `$name` at 40 characters, and some versions count two quotes. */
const NAME_MAX = 38;

/** Explores `machine` from its initial state, breadth first. Throws where an action fails on a sample. */
export function exploreMachine<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): Model<TMachine> {
  const { statesMax, onThrow } = options;
  const initial = machine.getInitialSnapshot(inertScope(), options.input) as AnyMachineSnapshot;
  const states: AnyMachineSnapshot[] = [];
  const steps: Step[] = [];
  const before = new Map<AnyMachineSnapshot, Step>();
  const wayTo = (state: AnyMachineSnapshot): Step[] => {
    const way = [];
    for (let step = before.get(state); step; step = before.get(step.from)) way.push(step);
    return way.toReversed();
  };
  const pictureOf = (step: Step): string => pathMermaid(initial, [...wayTo(step.from), step]);

  const transition = (from: AnyMachineSnapshot, event: EventObject): AnyMachineSnapshot => {
    try {
      if (isIgnored(from, event)) return from;
      const step = { from, event, to: machine.transition(from, event, inertScope(from)) };
      steps.push(step);
      if (step.to !== from) before.set(step.to, step);
      return step.to;
    } catch (error) {
      const step = { from, event, to: from, thrown: { error } };
      if (onThrow === undefined) throw withWay(error, pictureOf(step));
      steps.push(step);
      return from;
    }
  };
  const keys = new WeakMap<AnyMachineSnapshot, string>();
  const serializeState = (state: AnyMachineSnapshot): string => {
    const key = keys.get(state) ?? stateKey(state, options);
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
      throw new Error(`${machine.id} has over ${statesMax} states: give a coarser serialize.`);
    return [...new Map(eventsIn(state, options).map((event) => [keyOf(event), event])).values()];
  };
  const logic = { transition } as unknown as ActorLogic<AnyMachineSnapshot, EventObject, unknown>;
  const serializeEvent = ({ type }: EventObject): string => type;
  getAdjacencyMap(logic, { fromState: initial, events, serializeState, serializeEvent });

  const kept = isComplete ? steps : withoutRepeats(steps, options.samples);
  const names = new Map<string, number>();
  const edges = kept.flatMap((step) => {
    const { from, event, to, thrown } = step;
    if (thrown) {
      onThrow?.({ from, event, error: thrown.error, mermaid: pictureOf(step) });
      return [];
    }
    const way = wayTo(from);
    const [prefix, via] = [way.map((one) => one.event), way.map((one) => one.to)];
    return { name: stepName(step, names), from, event, to, initial, prefix, via };
  });
  const listed = new Set([initial, ...kept.flatMap(({ from, to }) => [from, to])]);
  const model = { states: states.filter((state) => listed.has(state)), edges, isComplete };
  return model as unknown as Model<TMachine>;
}

/**
 * Tells whether a snapshot shows something new: a state of the chart, or in that state a value of one
 * field. Combinations are not new, so several counters and lists do not multiply.
 */
function createNovelty(): (snapshot: AnyMachineSnapshot) => boolean {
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
        if (!values || values.has(value) || values.size >= NEW.values) continue;
        values.add(value);
        isNew = true;
      }
    }
    return isNew;
  };
}

/** The plain values in `value` by their paths. Of a collection only the size counts. */
function fieldsOf(value: unknown, path: string, depth: number): (readonly [string, unknown])[] {
  if (typeof value !== 'object' || value === null) return [[path, value]];
  if (Array.isArray(value)) return [[path, value.length]];
  if (value instanceof Map || value instanceof Set) return [[path, value.size]];
  if (depth === 0 || 'toJSON' in value) return [[path, 'object']];
  const entries = Object.entries(value);
  const inner = entries.slice(0, NEW.fields);
  return [
    [path, entries.length],
    ...inner.flatMap(([key, item]) => fieldsOf(item, `${path}.${key}`, depth - 1)),
  ];
}

/** Two steps are alike if the same sample takes the same transitions in the same states of the chart. */
function withoutRepeats(steps: readonly Step[], samples: readonly unknown[]): Step[] {
  const counts = new Map<string, number>();
  return steps.filter(({ from, event, to, thrown }) => {
    const outcome = thrown ? 'thrown' : takenBy(from, event).join();
    const keys = [...new Set([...leavesOf(from), ...leavesOf(to)])].map(
      ({ id }) => `${id} ${event.type} ${samples.indexOf(event)} ${outcome}`,
    );
    for (const key of keys) counts.set(key, (counts.get(key) ?? 0) + 1);
    return keys.some((key) => (counts.get(key) ?? 0) <= (thrown ? 1 : REPEATS_MAX));
  });
}

/** `exploreMachine(…).edges`: every transition once, for `it.each`. */
export function edgePaths<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): readonly EdgePath<TMachine>[] {
  return exploreMachine(machine, options).edges;
}

/** What can happen in a state: the samples, and what its effects and delays may report. */
export function eventsIn<TMachine extends AnyStateMachine>(
  snapshot: AnyMachineSnapshot,
  options: ModelOptions<TMachine>,
): EventObject[] {
  if (snapshot.status !== 'active') return [];
  // The effect of a state that gives up fails at once: nothing else can come before that.
  if (inputOf(snapshot, 'crash') !== undefined)
    return lifecycleEvents(snapshot, options).filter(({ type }) => type.includes('.error.'));
  const samples = options.samples as readonly EventObject[];
  const unsampled = snapshotEvents(snapshot, options).filter(
    ({ type }) => !samples.some((sample) => sample.type === type),
  );
  return [...samples, ...lifecycleEvents(snapshot, options), ...unsampled];
}

/** XState sends the snapshots of a child while it is active, and only to a parent that asked for them. */
function snapshotEvents(
  { children, _nodes }: AnyMachineSnapshot,
  { snapshots }: Pick<ModelOptions<AnyStateMachine>, 'snapshots'>,
): EventObject[] {
  return Object.entries<AnyActorRef | undefined>(children).flatMap(([id, child]) => {
    const type = `xstate.snapshot.${id}`;
    if (!child || !_nodes.some(({ transitions }) => transitions.has(type))) return [];
    const first = child.getSnapshot() as { readonly status: string };
    const given = snapshots?.[typeof child.src === 'string' ? child.src : id] ?? snapshots?.[id];
    const all = given?.map((fields) => ({ ...first, ...fields })) ?? [first];
    return all.filter(({ status }) => status === 'active').map((snapshot) => ({ type, snapshot }));
  });
}

/** What the effects and delays of a state may report. */
export function lifecycleEvents<TMachine extends AnyStateMachine>(
  snapshot: AnyMachineSnapshot,
  options: Pick<ModelOptions<TMachine>, 'outputs' | 'errors'>,
): EventObject[] {
  return snapshot._nodes.flatMap((node) => [
    ...node.invoke.flatMap((invoked) => {
      const { id, src } = invoked;
      const effect = typeof src === 'string' ? src : id;
      const name = effectName(invoked) ?? node.key;
      const given = options.outputs?.[effect] ?? options.outputs?.[name] ?? [undefined];
      const outputs =
        typeof given === 'function' ? given(inputOf(snapshot, effect) as never) : given;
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

/** What the effect of that name was given, while it is under way. */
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
    ? options.serialize(context as ContextFrom<TMachine>, given)
    : context;
  return keyOf([status, value, part]);
}

/** JSON, also of what JSON leaves out or refuses. */
const keyOf = (whole: unknown): string =>
  JSON.stringify(whole, (_key, value: unknown) => {
    if (typeof value !== 'object') return typeof value === 'bigint' ? `${value}n` : value;
    if (value instanceof Error) return { name: value.name, message: value.message };
    return value instanceof Map || value instanceof Set ? [...value] : value;
  });

/** Whether no transition takes the event. An error of an effect is never ignored: unhandled, it is a crash. */
export const isIgnored = (from: AnyMachineSnapshot, event: EventObject): boolean =>
  from.status === 'done' ||
  (!event.type.startsWith('xstate.error.actor') &&
    (from.machine.getTransitionData(from, event) ?? []).length === 0);

const leavesOf = ({ _nodes }: AnyMachineSnapshot) =>
  _nodes.filter(({ type }) => type === 'atomic' || type === 'final');

/** `serving.running`, and for parallel regions `left.idle + right.busy`. */
export function stateName(snapshot: AnyMachineSnapshot): string {
  return leavesOf(snapshot)
    .map(({ path }) => path.join('.'))
    .join(' + ');
}

/** As the chart says it: `pay`, `error(sendMail)`, `after 5 s`. */
export function eventName({ _nodes, machine }: AnyMachineSnapshot, { type }: EventObject): string {
  const node =
    _nodes.find(({ invoke }) => invoke.some(({ id }) => type.endsWith(`.${id}`))) ??
    _nodes.find(({ transitions }) => transitions.has(type));
  const timed = _nodes.find(({ after }) => after.some(({ eventType }) => eventType === type));
  return eventLabel(type, timed ?? node ?? machine.root);
}

/** The fullest name that fits, with a number if `names` has it already. */
function stepName({ from, event, to }: Step, names: Map<string, number>): string {
  const whole = (state: AnyMachineSnapshot): string => stateName(state) || state.machine.id;
  // Only the last key of each state, and of parallel regions only those that move.
  const brief = (state: AnyMachineSnapshot, other: AnyMachineSnapshot): string => {
    const moved = leavesOf(state).filter((leaf) => !other._nodes.includes(leaf));
    return (moved.length > 0 ? moved : leavesOf(state)).map(({ key }) => key).join(' + ');
  };
  const [what, source] = [eventName(from, event), brief(from, to)];
  const isCrash = to.status === 'error';
  const full = `${whole(from)}: ${what} → ${isCrash ? 'crash' : whole(to)}`;
  const short = `${source}: ${what} → ${isCrash ? 'crash' : brief(to, from)}`;
  for (let count = (names.get(`\n${full}`) ?? 0) + 1; ; count++) {
    const number = count === 1 ? '' : ` (${count})`;
    const room = NAME_MAX - number.length;
    const least = cut(`${cut(source, Math.max(12, room - what.length - 2))}: ${what}`, room);
    const name = `${[full, short].find(({ length }) => length <= room) ?? least}${number}`;
    if (names.has(name)) continue;
    // The second entry spares the next step of this kind the numbers that are taken.
    names.set(name, count).set(`\n${full}`, count);
    return name;
  }
}

const cut = (text: string, max: number): string =>
  text.length <= max ? text : `${text.slice(0, max - 1)}…`;

/** The same complaint, and the way on which it came. */
export function withWay(error: unknown, mermaid: string, lead = ''): Error {
  const message = errorMessage(error);
  return new Error(`${lead}${message}\n\nThe way there:\n\n${mermaid}`, { cause: error });
}

/** A way through a machine as a Mermaid state diagram. The last step is the one that failed. */
export function pathMermaid(start: AnyMachineSnapshot, steps: readonly Step[]): string {
  const names = [...new Set([start, ...steps.map(({ to }) => to)].map(stateName))];
  const alias = (state: AnyMachineSnapshot): string => `s${names.indexOf(stateName(state))}`;
  const arrows = steps.map(({ from, event, to }, index) => {
    const label = `${index + 1} ${escaped(eventName(from, event))}`;
    return `  ${alias(from)} --> ${alias(to)} : ${label}${index === steps.length - 1 ? ' ✗' : ''}`;
  });
  return [
    'stateDiagram-v2',
    ...names.map(
      (name, index) => `  state ${JSON.stringify(escaped(name || start.machine.id))} as s${index}`,
    ),
    '  [*] --> s0',
    ...arrows,
    '',
  ].join('\n');
}

/** Statements end at a semicolon, and a hash starts an entity. */
const escaped = (text: string): string => text.replace(/[#;]/g, (one) => `#${one.charCodeAt(0)};`);
