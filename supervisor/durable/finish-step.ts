/**
 * The scheduler's time slice can end between two machines of one actor. A commit at that point
 * would acknowledge an event to which only some of the machines have reacted.
 */
import type { Cell, QueuedEvent } from '../delivery/cell.ts';
import { SLICE_EVENTS_MAX } from '../delivery/run-queue.ts';
import { isRunning } from '../xstate/child-errors.ts';
import { cellOf, internals, isMachine, isOwn } from '../xstate/shape.ts';

/** Handles the queued events between an actor's machines. An endless exchange is left queued. */
export function finishStep(top: Cell): void {
  let left = SLICE_EVENTS_MAX;
  const visit = (cell: Cell): void => {
    if (!isMachine(internals(cell.actor).logic)) return;
    for (const child of cell.owned ?? []) visit(cellOf(cell.host, internals(child)));

    for (; left > 0 && cell.size > 0 && isRunning(cell); left--) {
      const entry = cell.remove((queued) => isFromOtherMachine(cell, queued));
      if (!entry) return;
      cell.host.deliverEarly(cell, entry);
    }
  };

  for (let before = Infinity; left < before;) {
    before = left;
    visit(top);
  }
}

function isFromOtherMachine({ actor, parent, top }: Cell, { source }: QueuedEvent): boolean {
  // An event from `ref.send` has no source.
  if (source === undefined) return parent !== undefined;
  return source !== actor && isOwn(source, top.actor) && isMachine(internals(source).logic);
}
