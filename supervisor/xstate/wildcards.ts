/** Keeps a `*` transition from matching a child's exit or a supervisor command. */
import type { AnyActorLogic, EventObject } from 'xstate';
import { isCommand } from '../delivery/commands.ts';

const EXIT_PREFIX = /^xstate\.(?:done|error)\.actor\./;

/** Whether an event reports a child's exit. */
export const isLifecycle = (event: EventObject): boolean => EXIT_PREFIX.test(event.type);

/** The parts of a state node that select the transition for an event. */
interface NodeInternals {
  readonly transitions: ReadonlyMap<string, unknown>;
  next?: (snapshot: unknown, event: EventObject) => unknown;
}

/**
 * For each machine, the nodes that have a `*` transition, each paired with a copy that has none.
 */
const twins = new WeakMap<object, readonly (readonly [NodeInternals, NodeInternals])[]>();

function twinsOf(machine: AnyActorLogic): readonly (readonly [NodeInternals, NodeInternals])[] {
  const { idMap } = machine as unknown as { idMap: ReadonlyMap<string, NodeInternals> };
  let pairs = twins.get(idMap);
  if (pairs) return pairs;

  pairs = [...idMap.values()]
    .filter(({ transitions }) => transitions.has('*'))
    .map((node) => {
      const named = new Map([...node.transitions].filter(([descriptor]) => descriptor !== '*'));
      return [node, Object.create(node, { transitions: { value: named } }) as NodeInternals];
    });
  twins.set(idMap, pairs);
  return pairs;
}

/** Calls `deliver` with `*` transitions disabled for lifecycle events and supervisor commands. */
export function withoutWildcards(machine: AnyActorLogic, deliver: () => void): void {
  const nodes = twinsOf(machine);
  for (const [node, twin] of nodes) {
    const { next } = node;
    node.next = (snapshot, event) =>
      next?.call(isLifecycle(event) || isCommand(event) ? twin : node, snapshot, event);
  }
  try {
    deliver();
  } finally {
    // This restores the prototype's method.
    for (const [node] of nodes) delete node.next;
  }
}

const handledTypes = new WeakMap<object, ReadonlySet<string> | 'any'>();

/** Returns false only if no state of a machine has a transition for the event. */
export function mayHandle(logic: AnyActorLogic, type: string): boolean {
  const { events } = logic as { events?: readonly string[] };
  if (events === undefined) return true;

  let types = handledTypes.get(events);
  if (types === undefined) {
    types = events.some((descriptor) => descriptor.endsWith('*')) ? 'any' : new Set(events);
    handledTypes.set(events, types);
  }
  return types === 'any' || types.has(type) || type.startsWith('xstate.error.');
}
