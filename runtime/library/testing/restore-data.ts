/** Adapts a machine and its guessed data to a run in a real tree. */
import type { AnyActorRef, AnyStateMachine } from 'xstate';
import { escaped } from '../../../supervisor/durable/placeholders.ts';
import { nodesOf } from '../../../supervisor/durable/releases/chart.ts';
import { REPLY_BUILDERS } from '../../../supervisor/reply.ts';

/** Replaces each guessed actor ref, which is an object with a `send` function. */
export const withRealRefs = <Data>(guessed: Data, createRef: () => unknown): Data =>
  escaped(guessed, 'other', {
    replace: (value) =>
      typeof Reflect.get(value, 'send') === 'function' ? createRef() : undefined,
  });

/**
 * Changes a private copy, so that the functions which `enqueueActions` enqueues do not run, and a
 * message for a missing actor goes to `peerPath`. XState would return that message to its sender,
 * which may send it again forever.
 */
export function isolateActions(copy: AnyStateMachine, peerPath: string): void {
  const isolate = <Action>(action: Action): Action => isolated(action, peerPath);
  const { actions } = copy.implementations;
  for (const [name, action] of Object.entries(actions)) actions[name] = isolate(action);

  for (const node of nodesOf(copy)) {
    node.entry = node.entry.map(isolate);
    node.exit = node.exit.map(isolate);
    for (const transition of [node.always ?? [], ...node.transitions.values()].flat())
      transition.actions = transition.actions.map(isolate);
  }
}

function isolated<Action>(action: Action, peerPath: string): Action {
  const { type, collect, to } = Object(action);
  const orPeer =
    (target: unknown) =>
    (args: Pick<AnyActorRef, 'system'>, params: unknown): unknown =>
      (typeof target === 'function' ? target(args, params) : target) ?? args.system.get(peerPath);
  if (type === 'xstate.sendTo') return Object.assign(() => {}, action, { to: orPeer(to) });
  if (type !== 'xstate.enqueueActions') return action;

  const apply = (enqueue: (action: unknown) => void, _: unknown, [inner]: unknown[]): void => {
    if (typeof inner !== 'function' || 'resolve' in inner || REPLY_BUILDERS.has(inner))
      enqueue(isolated(inner, peerPath));
  };
  const get = (enqueue: object, key: string | symbol): unknown => {
    const method = Reflect.get(enqueue, key);
    if (key !== 'sendTo') return method;
    return (target: unknown, ...rest: unknown[]) => method(orPeer(target), ...rest);
  };
  return Object.assign(() => {}, action, {
    collect: (args: { enqueue: () => void }, params: unknown) =>
      collect({ ...args, enqueue: new Proxy(args.enqueue, { apply, get }) }, params),
  });
}
