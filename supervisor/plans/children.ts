/**
 * Resolves `spawnChild` and `stopChild`, which every invocation uses. XState's versions compute the
 * state value and the tags of a whole new snapshot, although only the children change.
 */
import { createActor, type AnyActorLogic, type AnyStateMachine } from 'xstate';
import { logicOf } from '../durable/releases/chart.ts';
import type { ActionInfo, BuiltinAction, Callable, Machine } from './machine-shape.ts';

type Children = Readonly<Record<string, unknown>>;

/** The new children, and the parameters for the action's `execute`. */
type Resolved = readonly [Children, unknown];

/** Returns undefined if the logic is missing, which XState must report. */
export function spawned(
  machine: Machine,
  children: Children,
  action: BuiltinAction,
  info: ActionInfo,
): Resolved | undefined {
  const { id, systemId, src, input: given, syncSnapshot } = action;
  const logic =
    typeof src === 'string'
      ? (machine.implementations.actors[src] ?? inlineLogicOf(machine, action))
      : src;
  if (!logic) return undefined;
  const { context, event, self } = info;
  const key = (typeof id === 'function' ? (id as Callable)(info) : id) as string;
  const input = typeof given === 'function' ? (given as Callable)({ context, event, self }) : given;
  const options = { id: key, src, parent: self, syncSnapshot, systemId, input };
  const actorRef = createActor(logic as AnyActorLogic, options as never);
  // This is several times faster than a spread with a computed key.
  const next: Record<string, unknown> = Object.assign({}, children);
  next[key] = actorRef;
  return [next, { id, systemId, actorRef, src, input }];
}

const inlineLogics = new WeakMap<BuiltinAction, unknown>();

/** Inline logic is part of a state's config, so it never changes. */
function inlineLogicOf(machine: Machine, action: BuiltinAction): unknown {
  const logic =
    inlineLogics.get(action) ?? logicOf(machine as unknown as AnyStateMachine, String(action.src));
  if (!inlineLogics.has(action)) inlineLogics.set(action, logic);
  return logic;
}

export function stopped(
  children: Children,
  { actorRef }: BuiltinAction,
  info: ActionInfo,
  params: unknown,
): Resolved {
  const named = typeof actorRef === 'function' ? (actorRef as Callable)(info, params) : actorRef;
  const child = (typeof named === 'string' ? children[named] : named) as { id: string } | undefined;
  if (!child) return [children, child];
  const next: Record<string, unknown> = {};
  for (const key in children) if (key !== child.id) next[key] = children[key];
  return [next, child];
}
