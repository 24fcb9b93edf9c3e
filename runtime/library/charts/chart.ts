/**
 * Describes a state machine as plain data, from which all diagrams are drawn. It reads only the
 * definition and starts no actor.
 */
import type { AnyStateMachine, AnyStateNode } from 'xstate';

/**
 * What triggers a transition: a named `event`, a delay (`after`), nothing (`always`), or completion
 * (`done`, `error`).
 */
type TransitionKind = 'event' | 'after' | 'always' | 'done' | 'error';

/** A transition of a state, including targetless ones. */
export interface ChartTransition {
  /** `STATE|EVENT|INDEX`, unique in its chart and stable as long as the definition is. */
  readonly id: string;
  readonly kind: TransitionKind;
  /** The XState event descriptor, or '' for `always`. */
  readonly event: string;
  /** The id of the source state. */
  readonly source: string;
  /** The ids of the target states. Empty for a targetless transition. */
  readonly targets: readonly string[];
  readonly guard?: string;
  /** `guard` with its arguments and the source text of its inline functions. Present only if it differs. */
  readonly guardSource?: string;
  /** Whether the transition exits and re-enters its source. Only in a chart for display. */
  readonly reenter?: boolean;
  readonly actions: readonly string[];
  /** The event and guard for display: `deployment.ended [isNewer]`, `after 5 s`. */
  readonly label: string;
}

export interface ChartState {
  /** The state keys below the root, joined by dots. '' for the root. */
  readonly id: string;
  readonly key: string;
  readonly type: 'atomic' | 'compound' | 'parallel' | 'final' | 'history';
  /** The id of the initial child state. */
  readonly initial?: string;
  /** The actions of the transition to `initial`. This and the next three fields are only in a chart for display. */
  readonly initialActions?: readonly string[];
  /** The kind of a history state. */
  readonly history?: 'shallow' | 'deep';
  /** The ids of the states that a history state enters while it is empty. */
  readonly historyTargets?: readonly string[];
  /** The output of a final state or of the machine, as text. */
  readonly output?: string;
  readonly description?: string;
  readonly tags: readonly string[];
  /** Action names. */
  readonly entry: readonly string[];
  readonly exit: readonly string[];
  /** Names of the actors that run while the state is active. */
  readonly invokes: readonly string[];
  readonly transitions: readonly ChartTransition[];
  readonly states: readonly ChartState[];
}

/** A machine, ready to be drawn. Plain JSON. */
export interface Chart {
  readonly name: string;
  readonly root: ChartState;
}

/**
 * The result is the same for every `provide()` of a machine. Releases store and compare it, so a
 * new fact belongs in `detailedChartOf`: here it would make every machine look changed.
 */
export function chartOf(machine: AnyStateMachine): Chart {
  return { name: machine.id, root: stateOf(machine.root) };
}

/** The answer to the page's request for a chart. The page computes the layout. */
export const drawnChart = (chart: Chart | undefined) => chart && { chart };

export const idOf = (node: AnyStateNode): string => node.path.join('.');

/** `index` is the transition's position among the state's transitions for `event`. */
const transitionId = (source: AnyStateNode, event: string, index: number): string =>
  `${idOf(source)}|${event}|${index}`;

function stateOf(node: AnyStateNode): ChartState {
  const [initial] = node.type === 'compound' ? (node.initial?.target ?? []) : [];
  return {
    id: idOf(node),
    key: node.key,
    type: node.type,
    ...(initial === undefined ? {} : { initial: idOf(initial) }),
    ...(node.description === undefined ? {} : { description: node.description }),
    tags: [...node.tags],
    entry: actionNames(node.entry),
    exit: actionNames(node.exit),
    invokes: node.invoke.map((invoked) => effectName(invoked) ?? 'inline'),
    transitions: transitionsOf(node),
    states: Object.values(node.states).map((child) => stateOf(child)),
  };
}

type Definition = NonNullable<AnyStateNode['always']>[number];

function transitionsOf(node: AnyStateNode): ChartTransition[] {
  const rows: [string, readonly Definition[]][] = [
    ['', node.always ?? []],
    ...[...node.transitions].map(([event, list]): [string, Definition[]] => [event, list]),
  ];
  return rows.flatMap(([event, definitions]) => {
    const trigger = eventLabel(event, node);
    return definitions.map((one, index) => {
      const [guard, guardSource] = [guardLabel(one.guard), guardLabel(one.guard, true)];
      return {
        id: transitionId(node, event, index),
        kind: kindOf(event),
        event,
        source: idOf(node),
        targets: (one.target ?? []).map(idOf),
        ...(guard === undefined ? {} : { guard }),
        ...(guardSource === undefined || guardSource === guard ? {} : { guardSource }),
        actions: actionNames(one.actions),
        label: guard === undefined ? trigger : `${trigger} [${guard}]`,
      };
    });
  });
}

/** The transition's label without the guard. */
export const triggerOf = ({ label, guard }: ChartTransition): string =>
  guard === undefined ? label : label.slice(0, -` [${guard}]`.length);

/** The guard for display. */
export const guardOf = ({ guard, guardSource }: ChartTransition): string | undefined =>
  guardSource ?? guard;

/** A transition with its place among those that compete for its event. */
export interface OrderedTransition extends ChartTransition {
  /** Such as `#1`, `[else]` or `(reenter)`, after a space. */
  readonly order?: string;
}

/** Adds the order, and a history's default transition, for display. They are derived, so that saved charts show them too. */
export function withOrder(state: ChartState): ChartState {
  const transitions = state.transitions.map((transition): OrderedTransition => {
    const rivals = state.transitions.filter(({ event }) => event === transition.event);
    const index = rivals.indexOf(transition);
    const fallback = rivals.findIndex(({ guard }) => guard === undefined);
    const number = ` #${index + 1}${fallback >= 0 && index > fallback ? ' (never)' : ''}`;
    const place = rivals.length === 1 ? '' : index > 0 && index === fallback ? ' [else]' : number;
    return { order: `${place}${transition.reenter ? ' (reenter)' : ''}`, ...transition };
  });

  const { id: source, historyTargets: targets } = state;
  const id = `${source}|default`;
  if (targets)
    transitions.push({
      id,
      kind: 'always',
      event: '',
      source,
      targets,
      actions: [],
      label: 'default',
    });
  return { ...state, transitions, states: state.states.map(withOrder) };
}

/** Quotes a name that has invisible characters, or that could be taken for a chart's own notation. */
export const quoted = (name: string): string =>
  /^ | $|[^\S ]|[\p{Cc}\p{Cs},]| [ [/#]|^(?:always$|else$|after |H\*? |(?:done|error)\()/u.test(
    name,
  )
    ? JSON.stringify(name).replace(
        /(?<= ) |[^\S ]|\p{Cc}/gu,
        (one) => `\\u{${one.charCodeAt(0).toString(16)}}`,
      )
    : name;

/** A state's name for display. That of a history follows `H` or `H*`. */
export const titleOf = ({ key, history }: ChartState, name = quoted(key)): string =>
  history ? `H${history === 'deep' ? '*' : ' '} ${name}` : name;

/** One line for each kind of thing that a state has or does, besides its transitions. */
export function rowsOf(state: ChartState, format = (action: string) => action): string[] {
  const rows = {
    '#': state.tags.map(quoted),
    'entry / ': state.entry.map(format),
    'initial / ': state.initialActions?.map(format) ?? [],
    'exit / ': state.exit.map(format),
    'invoke ': state.invokes,
    'output ': state.output === undefined ? [] : [state.output],
  };
  return Object.entries(rows).flatMap(([word, names]) =>
    names.length > 0 ? [word + names.join(', ')] : [],
  );
}

/** The transition's label for display, with its order and the source text of an inline guard. */
export const captionOf = (one: OrderedTransition): string =>
  `${triggerOf(one)}${one.order ?? ''}${one.guard === undefined ? '' : ` [${guardOf(one)}]`}`;

function kindOf(event: string): TransitionKind {
  if (event === '') return 'always';
  if (event.startsWith('xstate.after.')) return 'after';
  if (event.startsWith('xstate.error.')) return 'error';
  return event.startsWith('xstate.done.') ? 'done' : 'event';
}

/** Every state of a chart, parents before their children. */
export function* statesOf(state: ChartState): Generator<ChartState> {
  yield state;
  for (const child of state.states) yield* statesOf(child);
}

/**
 * XState adds these two actions to implement `after`. They are not part of the user's definition.
 */
const AFTER_ACTIONS = new Set(['xstate.raise', 'xstate.cancel']);

const typeOf = (thing: unknown): string | undefined => {
  if (typeof thing === 'string') return thing;
  const type = (thing as { readonly type?: unknown } | null | undefined)?.type;
  return typeof type === 'string' ? type : undefined;
};

/** Action names. An unnamed built-in action is listed by its kind, such as `assign`. */
function actionNames(actions: readonly unknown[]): string[] {
  return actions.flatMap((action) => {
    const type = typeOf(action) ?? 'inline';
    if (isAfterAction(action, type)) return [];
    return [type.replace(/^xstate\./, '')];
  });
}

const isAfterAction = (action: unknown, type: string): boolean => {
  const { id, sendId, event } = Object(action);
  return AFTER_ACTIONS.has(type) && [id, sendId, event?.type].join().includes('xstate.after');
};

/** Formats combined guards as `and(a, not(b))`. JavaScript names an inline function after its field, `guard`. */
function guardLabel(guard: unknown, showsSource = false): string | undefined {
  if (guard === undefined) return undefined;
  const combined = (guard as { readonly guards?: readonly unknown[] }).guards;
  const name = typeOf(guard) ?? ((guard as { readonly name?: string }).name || 'inline');
  const short = name.replace(/^xstate\./, '');
  if (Array.isArray(combined))
    return `${short}(${combined.map((one) => guardLabel(one, showsSource)).join(', ')})`;
  const isInline = typeof guard === 'function' && /^(guard|inline)$/.test(name);
  return isInline && showsSource ? bodyOf(String(guard)) : short;
}

export const SOURCE_LENGTH_MAX = 300;

/** A function's body on one line, without comments, and without braces if it only returns a value. */
export function bodyOf(source: string, lengthMax = SOURCE_LENGTH_MAX): string {
  const body = source
    .replace(/(["'`])(?:\\.|(?!\1)[^\\])*\1|\/\*[^]*?\*\/|\/\/.*/g, (all, quote) =>
      quote ? all : '',
    )
    .replace(/\s+/g, ' ')
    // Undo what our loader and Vite do to imported names.
    .replace(/\(0, ?__(?:vite_ssr_)?import_\w+\.([\w$]+)\)|\b__(?:vite_ssr_)?import_\w+\./g, '$1')
    .replaceAll('__importMeta.', '')
    .replace(/^(?:[\w$ ]*\([^()]*\)|[\w$]+) ?(?:=> ?|(?=\{))/, '')
    .replace(/^\{ ?return\b ?([^;]*?);? ?\}$/, '$1')
    .trim();
  return body.length > lengthMax ? `${body.slice(0, lengthMax)}…` : body;
}

/**
 * Formats XState's internal events for display: `done(startProcess)`, `after 5 s`. Other events
 * keep their type.
 */
export function eventLabel(event: string, node: AnyStateNode): string {
  if (event === '') return 'always';
  const timer = node.after.find(({ eventType }) => eventType === event);
  if (timer) return `after ${delayLabel(timer.delay, node.machine)}`;
  if (event.startsWith('xstate.done.state.')) return `done(${node.key})`;
  const [, what, id] = /^xstate\.(done|error|snapshot)\.(?:actor\.)?(.*)$/.exec(event) ?? [];
  if (what === undefined) return event;
  const invoked = node.invoke.find((one) => one.id === id);
  return `${what}(${invoked ? (effectName(invoked) ?? node.key) : id})`;
}

/**
 * The invoked actor's name in `setup`, or else its explicit id. XState numbers actors that have
 * neither.
 */
export function effectName({ id, src }: AnyStateNode['invoke'][number]): string | undefined {
  if (typeof src === 'string' && !src.startsWith('xstate.invoke.')) return src;
  return /^\d+\./.test(id) ? undefined : id;
}

/** Formats a delay in the largest unit that gives an integer. A computed delay is shown by name. */
function delayLabel(delay: unknown, machine: AnyStateMachine): string {
  if (typeof delay === 'number') return milliseconds(delay);
  if (typeof delay !== 'string') return 'inline';
  const known: unknown = machine.implementations.delays[delay];
  return typeof known === 'number' ? milliseconds(known) : delay;
}

/** Formats a duration exactly, in the largest unit that gives an integer. */
export function milliseconds(ms: number): string {
  for (const [size, unit] of [
    [3_600_000, 'h'],
    [60_000, 'min'],
    [1_000, 's'],
  ] as const)
    if (ms >= size && ms % size === 0) return `${ms / size} ${unit}`;
  return `${ms} ms`;
}

/** The fields of an XState transition definition that identify it. */
export interface TransitionDefinition {
  /** The event descriptor. Empty for an eventless transition. */
  readonly eventType: string;
  readonly source: { readonly path: readonly string[] };
}

const ids = new WeakMap<TransitionDefinition, string>();

/**
 * Returns the transition's id in the chart. Cached, because a definition lives as long as its
 * machine and is taken many times.
 */
export function transitionIdOf(definition: TransitionDefinition): string {
  const known = ids.get(definition);
  if (known !== undefined) return known;
  const { eventType } = definition;
  const source = definition.source as AnyStateNode;
  const among: readonly unknown[] =
    (eventType === '' ? source.always : source.transitions.get(eventType)) ?? [];
  const id = transitionId(source, eventType, among.indexOf(definition));
  ids.set(definition, id);
  return id;
}
