/**
 * Delivers the errors of spawned and invoked actors in XState's order. An outside event must not
 * overtake an error, because it could leave the state that handles it.
 */
import type { EventObject } from 'xstate';
import type { Cell, QueuedEvent } from '../delivery/cell.ts';
import { CELL, RUNNING, internals, isMachine, isOwn, type ActorInternals } from './shape.ts';
import { withoutWildcards } from './wildcards.ts';

const ERROR_PREFIX = 'xstate.error.actor.';
/** A longer chain of errors that cause each other may be endless, so it continues in the run queue. */
const CHAIN_MAX = 32;

/** Returns the ID of the child whose failure the event reports. */
export const failedIdIn = ({ type }: EventObject): string | undefined =>
  type.startsWith(ERROR_PREFIX) ? type.slice(ERROR_PREFIX.length) : undefined;

export const isRunning = ({ actor, exit, parent }: Cell): boolean =>
  !exit && internals(actor)._processingStatus === RUNNING && (!parent || isRunning(parent));

/**
 * Empties `failed`, to which `deliver` may add. Each parent first gets the older events from the
 * actor's own machines, and then the error. Returns the number of events.
 */
export function deliverErrors(
  failed: Cell[],
  deliver: (cell: Cell, entry: QueuedEvent) => void,
): number {
  let count = 0;
  for (let left = CHAIN_MAX; left > 0 && failed.length > 0; left--) {
    const children = failed.splice(0);
    const actors = new Set(children.map(({ actor }) => actor));

    for (const parent of new Set(children.map((child) => child.parent as Cell))) {
      const own = [...parent.unread()].filter(
        ({ source, isInner }) => isInner || isOwn(source, parent.top.actor),
      );
      own.length = own.findLastIndex(({ source }) => actors.has(source)) + 1;
      count += own.length;
      for (const entry of own)
        if (isRunning(parent) && parent.remove((queued) => queued === entry))
          deliver(parent, entry);
    }
  }
  failed.length = 0;
  return count;
}

/**
 * Whether a machine takes the error of its child `id`, or one above it takes the failure that would
 * follow. A machine that has ended ignores the error.
 */
export function handlesError(machine: ActorInternals, id: string, error: unknown): boolean {
  const { logic, _snapshot: snapshot } = machine;
  if (machine._processingStatus !== RUNNING || !isMachine(logic)) return true;

  const event = { type: ERROR_PREFIX + id, error, actorId: id };
  let isTaken = true;
  try {
    withoutWildcards(logic, () => {
      isTaken = logic.getTransitionData(snapshot as never, event).length > 0;
    });
  } catch {
    // The same guard throws again in the step, which then fails.
  }
  if (isTaken || !machine[CELL]?.parent) return isTaken;
  return handlesError(internals(machine._parent), machine.id, error);
}
