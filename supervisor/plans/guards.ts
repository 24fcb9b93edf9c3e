/** Selects the transition for an event. Guards are evaluated every time, in XState's order. */
import type { EventObject } from 'xstate';
import { and } from '../xstate/five.ts';
import type {
  BuiltinGuard,
  Callable,
  ActionReference,
  Machine,
  MachineSnapshot,
  StateNode,
  Transition,
} from './machine-shape.ts';

/** A transition that is taken if its guard passes. */
export interface Candidate {
  readonly source: StateNode;
  readonly transition: Transition;
  readonly guard: Guard | undefined;
}

interface Guard {
  readonly implementation: Callable;
  readonly params: unknown;
  readonly name: string | undefined;
}

/**
 * Lists the candidate transitions of nested nodes in priority order: inner nodes before outer ones,
 * and the exact event before longer and then shorter wildcards.
 */
export const candidatesOf = (
  machine: Machine,
  chain: readonly StateNode[],
  eventType: string,
): readonly Candidate[] =>
  chain
    .toReversed()
    .flatMap((source) =>
      transitionsOf(source, eventType).map((one) => candidateOf(machine, source, one)),
    );

export const candidateOf = (
  machine: Machine,
  source: StateNode,
  transition: Transition,
): Candidate => ({
  source,
  transition,
  guard: transition.guard ? guardOf(machine, transition.guard) : undefined,
});

/** Returns a node's transitions that match the event, in evaluation order. */
export function transitionsOf({ transitions }: StateNode, eventType: string): Transition[] {
  const wildcards = [...transitions.keys()]
    .filter((descriptor) => descriptor !== eventType && matches(descriptor, eventType))
    .sort((a, b) => b.length - a.length)
    .flatMap((descriptor) => transitions.get(descriptor) ?? []);
  return [...(transitions.get(eventType) ?? []), ...wildcards];
}

function matches(descriptor: string, eventType: string): boolean {
  if (descriptor === '*') return true;
  if (!descriptor.endsWith('.*')) return false;
  const tokens = descriptor.split('.');
  const eventTokens = eventType.split('.');
  for (const [at, token] of tokens.entries()) {
    if (token === '*') return at === tokens.length - 1;
    if (token !== eventTokens[at]) return false;
  }
  return true;
}

function guardOf(machine: Machine, reference: ActionReference): Guard {
  const isInline = typeof reference === 'function';
  const name = typeof reference === 'string' ? reference : reference.type;
  const implementation = isInline ? reference : machine.implementations.guards[name as string];
  // Wrapping leaves an alias or a missing guard to XState's own evaluation.
  if (typeof implementation !== 'function')
    return { implementation: and([reference as never]) as never, params: undefined, name };
  const params =
    typeof reference === 'object' && 'params' in reference ? reference.params : undefined;
  return { implementation: implementation as Callable, params, name: isInline ? undefined : name };
}

/** Evaluates the candidate's guard. Guard errors have the same message as in XState. */
export function isTaken(
  { source, guard }: Candidate,
  snapshot: MachineSnapshot,
  event: EventObject,
): boolean {
  if (guard === undefined) return true;
  try {
    return passes(guard, snapshot, event);
  } catch (error) {
    const name = guard.name ? `'${guard.name}' ` : '';
    // oxlint-disable-next-line preserve-caught-error -- XState's own error has no cause either
    throw new Error(
      `Unable to evaluate guard ${name}in transition for event '${event.type}' in state node ` +
        `'${source.id}':\n${(error as Error).message}`,
    );
  }
}

export function passes(guard: Guard, snapshot: MachineSnapshot, event: EventObject): boolean {
  const { implementation, params: given } = guard;
  const args = { context: snapshot.context, event };
  const params =
    typeof given === 'function' ? (given as Callable)({ context: snapshot.context, event }) : given;
  if ('check' in implementation) {
    const builtin = implementation as BuiltinGuard;
    return builtin.check(snapshot, args, builtin);
  }
  return Boolean(implementation(args, params));
}
