/** Adapts a machine and its guessed data to a run in a real tree. */
import type { AnyStateMachine } from 'xstate';
import { escaped } from '../../../supervisor/durable/placeholders.ts';
import { nodesOf } from '../../../supervisor/durable/releases/chart.ts';
import { REPLY_BUILDERS } from '../../../supervisor/reply.ts';

/** Replaces each guessed actor ref, which is an object with a `send` function. */
export const withRealRefs = <Data>(guessed: Data, createRef: () => unknown): Data =>
  escaped(guessed, 'other', {
    replace: (value) =>
      typeof Reflect.get(value, 'send') === 'function' ? createRef() : undefined,
  });

/** Changes a private copy, so that the functions which `enqueueActions` enqueues do not run. */
export function dropEnqueuedFunctions(copy: AnyStateMachine): void {
  const { actions } = copy.implementations;
  for (const [name, action] of Object.entries(actions)) actions[name] = withoutFunctions(action);

  for (const node of nodesOf(copy)) {
    node.entry = node.entry.map(withoutFunctions);
    node.exit = node.exit.map(withoutFunctions);
    for (const transition of [node.always ?? [], ...node.transitions.values()].flat())
      transition.actions = transition.actions.map(withoutFunctions);
  }
}

function withoutFunctions<Action>(action: Action): Action {
  const { type, collect } = Object(action);
  if (type !== 'xstate.enqueueActions') return action;

  const apply = (enqueue: (action: unknown) => void, _: unknown, [inner]: unknown[]): void => {
    if (typeof inner !== 'function' || 'resolve' in inner || REPLY_BUILDERS.has(inner))
      enqueue(withoutFunctions(inner));
  };
  return Object.assign(() => {}, action, {
    collect: (args: { enqueue: () => void }, params: unknown) =>
      collect({ ...args, enqueue: new Proxy(args.enqueue, { apply }) }, params),
  });
}
