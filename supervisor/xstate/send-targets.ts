/**
 * XState's `sendTo` sends to the sender if its target is undefined, and keeps no trace of that. This
 * module wraps a machine's `sendTo` actions, so that a tree can tell it from a deliberate `sendTo(self)`.
 * Outside a tree, the actions behave as before.
 */
import type { AnyActorLogic, EventObject } from 'xstate';
import { runsMachine, type ActorInternals } from './shape.ts';

interface BuiltinAction {
  readonly type?: string;
  readonly to?: unknown;
  resolve?: Resolve;
}

type Resolve = (
  scope: { readonly self: ActorInternals },
  snapshot: unknown,
  info: unknown,
  params: unknown,
  action: BuiltinAction,
  extra: unknown,
) => readonly [snapshot: unknown, sent: { to: unknown; event: EventObject }, actions: unknown[]];

const checkingTarget =
  (resolve: Resolve): Resolve =>
  (scope, snapshot, info, params, action, extra) => {
    const resolved = resolve(scope, snapshot, info, params, action, extra);
    const { self } = scope;
    const { to } = action;
    const [, sent] = resolved;
    if (sent.to === self)
      self.system?._sendsToItself?.(self, sent.event, () =>
        typeof to === 'function' ? to(info, params) : to,
      );
    return resolved;
  };

const checkingEnqueued =
  (resolve: Resolve): Resolve =>
  (...args) => {
    const resolved = resolve(...args);
    resolved[2].forEach(checkAction);
    return resolved;
  };

const WRAPPERS = new Map<string | undefined, (resolve: Resolve) => Resolve>([
  ['xstate.sendTo', checkingTarget],
  ['xstate.enqueueActions', checkingEnqueued],
]);

/** The wrapper for each of XState's functions, and for each wrapper itself. */
const wrapped = new WeakMap<Resolve, Resolve>();

function checkAction(given: unknown): void {
  if (typeof given !== 'function') return;
  const action = given as BuiltinAction;
  const wrap = WRAPPERS.get(action.type);
  if (!wrap || !action.resolve) return;

  const wrapper = wrapped.get(action.resolve) ?? wrap(action.resolve);
  wrapped.set(action.resolve, wrapper).set(wrapper, wrapper);
  Reflect.set(action, 'resolve', wrapper);
}

const checkedMachines = new WeakSet<object>();

/** Call this before the logic takes its first step. */
export function checkSendTargets(logic: AnyActorLogic): void {
  if (!runsMachine(logic) || checkedMachines.has(logic.root)) return;
  checkedMachines.add(logic.root);

  Object.values(logic.implementations.actions).forEach(checkAction);
  const nodes = [logic.root];
  for (const { states, entry, exit, transitions, always = [], config } of nodes) {
    nodes.push(...Object.values(states));
    const actions = [...transitions.values(), always].flat().flatMap((one) => one.actions);
    // Reading `initial` would throw for a missing state, which XState reports only when it enters one.
    const { actions: initial } = Object(config.initial) as { actions?: unknown };
    [entry, exit, actions, initial].flat().forEach(checkAction);
  }
}
