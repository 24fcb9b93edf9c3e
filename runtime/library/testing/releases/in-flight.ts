/**
 * Finds the work in flight that a release no longer understands: an event that has lost its handler,
 * and a promise whose input lacks a field. A new actor has neither, because its release made both.
 */
import type { AnyStateMachine } from 'xstate';
import { catchingRejection } from '../../../../supervisor/callbacks.ts';
import { isPromiseLogic } from '../../../../supervisor/calls/call-policy.ts';
import {
  actorNamesOf,
  leavesOf,
  logicOf,
  nodeAt,
  nodesOf,
  withAncestors,
} from '../../../../supervisor/durable/releases/chart.ts';
import {
  evaluate,
  type Fitted,
  type SavedMachine,
} from '../../../../supervisor/durable/releases/fit.ts';
import type { Fields } from '../../../../supervisor/durable/releases/new-fields.ts';
import { isPlainObject } from '../../../../supervisor/durable/verbatim.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';

/** The event descriptors of each state, by its dotted path. */
type Handlers = Readonly<Record<string, readonly string[]>>;
/** By the names of the actors that lead to a child machine, as in `dunning > reminder`. */
export type ChildHandlers = Readonly<Record<string, Handlers>>;

/** A machine of a record, before and after it was fitted. */
export interface FittedMachine {
  readonly machine: AnyStateMachine;
  readonly before: SavedMachine;
  /** Undefined if `migrate` has given it another ID. */
  readonly migrated: SavedMachine | undefined;
  readonly after: SavedMachine;
  /** The old names of the actors that lead to it. */
  readonly actors: readonly string[];
  /** Its old and new ID paths. */
  readonly from: readonly string[];
  readonly to: readonly string[];
}

export interface HandlingState {
  readonly id: string;
  readonly transitions?: readonly { readonly event: string }[] | undefined;
  readonly states: readonly HandlingState[];
}

export const handlersInChart = ({ id, transitions = [], states }: HandlingState): Handlers =>
  Object.fromEntries([
    [id, transitions.map(({ event }) => event)],
    ...states.flatMap((state) => Object.entries(handlersInChart(state))),
  ]);

const handlersOf = (machine: AnyStateMachine): Handlers =>
  Object.fromEntries(
    nodesOf(machine)
      .filter(({ transitions }) => transitions.size > 0)
      .map(({ path, transitions }) => [path.join('.'), [...transitions.keys()]]),
  );

/** Lists the machines below `top`, each with the names of the actors that lead to it. */
export function childMachinesOf(
  top: AnyStateMachine,
  actors: readonly string[] = [],
  above: readonly unknown[] = [top],
): (readonly [string, AnyStateMachine])[] {
  return actorNamesOf(top).flatMap((name) => {
    const logic = logicOf(top, name);
    if (!isMachine(logic) || above.includes(logic)) return [];
    const names = [...actors, name];
    return [[names.join(' > '), logic], ...childMachinesOf(logic, names, [...above, logic])];
  });
}

export const childHandlersOf = (top: AnyStateMachine): ChildHandlers =>
  Object.fromEntries(childMachinesOf(top).map(([name, logic]) => [name, handlersOf(logic)]));

const activePathsOf = ({ value }: SavedMachine): string[] => [
  '',
  ...leavesOf(value).flatMap(withAncestors),
];

const invocationOf = ({ machine, after }: FittedMachine, id: string) =>
  activePathsOf(after)
    .flatMap((path) => nodeAt(machine, path)?.invoke ?? [])
    .find((invocation) => invocation.id === id);

/** A bare `*` does not count, because it would hide every rename. */
const matches = (descriptor: string, type: string): boolean =>
  descriptor === type ||
  (descriptor.endsWith('.*') && `${type}.`.startsWith(descriptor.slice(0, -1)));

/** Yields the old and the new type of each event that is on its way to the machine. */
function* expectedEvents(one: FittedMachine, { record, addresses }: Fitted) {
  for (const { to, event } of [...(record.deadlines ?? []), ...(record.mail ?? [])])
    if (typeof to !== 'string' && to.join('/') === one.to.join('/'))
      yield [event.type, event.type] as const;

  for (const old of Object.keys(one.before.children ?? {})) {
    const id = addresses ? addresses.get([...one.from, old].join('/'))?.at(-1) : old;
    if (id === undefined || one.after.children?.[id]?.snapshot.status !== 'active') continue;
    // An invocation has the same handlers as in a new actor.
    if (invocationOf(one, id)) continue;
    for (const end of ['done', 'error'])
      yield [`xstate.${end}.actor.${old}`, `xstate.${end}.actor.${id}`] as const;
  }
}

/** Describes the expected events that had a handler, in an active state or in any, and now have none there. */
export function* lostHandlers(one: FittedMachine, fitted: Fitted, old: Handlers = {}) {
  const handles = (handlers: Handlers, type: string, paths?: readonly string[]): boolean =>
    Object.entries(handlers).some(
      ([path, events]) =>
        (paths?.includes(path) ?? true) && events.some((event) => matches(event, type)),
    );

  let now: Handlers | undefined;
  for (const [oldType, type] of expectedEvents(one, fitted)) {
    if (!handles(old, oldType)) continue;
    now ??= handlersOf(one.machine);
    const wasAwaited = handles(old, oldType, activePathsOf(one.before));
    if (!handles(now, type, wasAwaited ? activePathsOf(one.after) : undefined))
      yield `stored actors still expect the event ${type}, but no longer handle it. Keep its handler, or declare a child's new id in \`meta.renamed.ids\``;
  }
}

/** Describes the top-level fields that a new `input` gives, and that a running promise lacks. */
export function* missingInputs(one: FittedMachine, initialize: () => object | undefined) {
  const { children = {}, context = {} } = one.after;
  for (const [id, { src, snapshot }] of Object.entries(children)) {
    const logic = logicOf(one.machine, src);
    if (snapshot.status !== 'active' || !logic || !isPromiseLogic(logic as never)) continue;
    // A promise that finishes on its old logic needs its old input.
    const invocation = invocationOf(one, id);
    if (invocation?.src !== src) continue;

    const stored = Object((snapshot as { readonly input?: unknown }).input) as object;
    const wanted = inputWithoutEvent(invocation.input, context);
    const hasOldField = Object.keys(stored).some((field) => !(field in wanted));
    for (const [field, value] of Object.entries(wanted)) {
      if (value === undefined || field in stored) continue;
      // A field that depends on the context may only have got its value after the promise began.
      const isRequired =
        inputWithoutEvent(invocation.input, initialize() ?? {})[field] !== undefined;
      if (isRequired || hasOldField)
        yield `the running promise ${src} keeps its stored input, which lacks the field ${field}. Raise \`version\`, and convert \`children['${id}'].snapshot.input\` in \`migrate\``;
    }
  }
}

/** Returns no fields if the input needs the event that entered its state, which is not stored. */
function inputWithoutEvent(expression: unknown, context: object): Fields {
  let isRead = false;
  const note = (): never => {
    isRead = true;
    throw new Error('The event is not known.');
  };
  try {
    const event = new Proxy({}, { get: note, has: note, ownKeys: note });
    const input = catchingRejection(evaluate(expression, context, { event }), () => {});
    const isKnown = !isRead && typeof input === 'object' && input !== null;
    return isKnown && isPlainObject(input) ? { ...input } : {};
  } catch {
    // The input needs the event, or a running actor.
    return {};
  }
}
