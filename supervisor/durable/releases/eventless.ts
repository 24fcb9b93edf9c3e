/**
 * A release evaluates a resumed actor's `always` transitions without a real event. This module
 * finds those that were written to follow an event, and would crash or decide wrongly without one.
 */
import type { AnyStateMachine, StateValue } from 'xstate';
import { activeNodesOf } from '../../xstate/internals.ts';
import { candidateOf, isTaken } from '../../plans/guards.ts';

/** XState evaluates only eventless transitions for this event; not even `*` matches it. */
export const INIT = { type: 'xstate.init' };

/** Whether an `always` of these states uses the data of an event. No action runs. */
export function needsEvent(machine: AnyStateMachine, value: StateValue, context: unknown): boolean {
  let isRead = false;
  const event = new Proxy(INIT, {
    get: (_, key) => {
      isRead ||= key !== 'type';
      return key === 'type' ? INIT.type : undefined;
    },
  });
  const snapshot = machine.resolveState({ value, context });
  for (const node of activeNodesOf(snapshot))
    try {
      const taken = node.always?.find((one) => {
        const candidate = candidateOf(machine as never, node as never, one as never);
        return isTaken(candidate, snapshot as never, event);
      });
      // Only a transition without a target can have been enabled when the actor was stored.
      if (taken && !taken.target) isRead ||= taken.actions.some((one) => usesEvent(machine, one));
    } catch {
      // A guard that throws without reading the event also throws in the actor, which reports it.
    }
  return isRead;
}

/** Returns the ID of a state that an `always` would leave now. No machine comes to rest in one. */
export function restlessState(machine: AnyStateMachine, value: StateValue, context: unknown) {
  if (needsEvent(machine, value, context)) return undefined;
  const snapshot = machine.resolveState({ value, context });
  const isEnabled = (node: object, one: object): boolean =>
    isTaken(candidateOf(machine as never, node as never, one as never), snapshot as never, INIT);
  try {
    return activeNodesOf(snapshot).find(
      (node) => node.always?.find((one) => isEnabled(node, one))?.target,
    )?.id;
  } catch {
    // The guard needs something that is not stored, such as a child's snapshot.
    return undefined;
  }
}

/** An action cannot be tried out, so this reads its source, and that of its parameters. */
function usesEvent(machine: AnyStateMachine, action: unknown): boolean {
  const { type = action } = action as { readonly type?: unknown };
  const named: unknown = machine.implementations.actions[type as string];
  return [action, named]
    .flatMap((one) => [one, ...Object.values({ ...(one as object), resolve: 0, execute: 0 })])
    .some((one) => typeof one === 'function' && /\bevent\b/.test(String(one)));
}
