/** Finds the machines below a supervised actor, resumes them, and finishes the exchanges between them. */
import type { AnyActorRef, AnyMachineSnapshot, EventObject, Snapshot } from 'xstate';
import { CHILD, childIdsIn, childPartOf, childPath, type Addressed } from '../child-path.ts';
import type { Cell, Deliver, QueuedEvent } from '../delivery/cell.ts';
import { RESUME_COMMAND } from '../delivery/commands.ts';
import { SLICE_EVENTS_MAX } from '../delivery/run-queue.ts';
import type { Renamed } from '../durable/releases/renamed.ts';
import { isRunning } from './child-errors.ts';
import {
  CELL,
  STOPPED,
  cellOf,
  declares,
  internals,
  isMachine,
  isOwn,
  type ActorInternals,
} from './shape.ts';

/** A child machine keeps its first ID in the paths that it gives out, even if a release changes it. */
export const pathIdOf = ({ pathId, options, id }: ActorInternals): string =>
  // XState also accepts a number as an ID.
  String(pathId ?? (options.snapshot as { pathId?: string | number } | undefined)?.pathId ?? id);

/** Returns undefined unless the cell is a machine below a supervised actor. */
export function childPathOf(cell: Cell): string | undefined {
  const ids: string[] = [];
  for (let at = cell; at.parent; at = at.parent) ids.unshift(pathIdOf(internals(at.actor)));

  const { owner } = cell.top;
  return owner && isMachine(internals(cell.actor).logic) ? childPath(owner.path, ids) : undefined;
}

/** The machine in which an error began, by the event that reports it to a parent. */
const origins = new WeakMap<EventObject, string>();

/** The same for a machine that fails because it does not handle such an event. */
const inherited = new WeakMap<Cell, string | undefined>();

/** Called when an actor fails, with the event that it was handling. */
export function inheritOrigin(cell: Cell, error: unknown, event?: EventObject): void {
  if (event && 'error' in event && event.error === error) inherited.set(cell, origins.get(event));
}

/** Called with a failed actor's error event. Returns the child machine in which the error began. */
export function passOrigin(cell: Cell, event: EventObject): string | undefined {
  const origin = inherited.get(cell) ?? (cell.parent && childPathOf(cell));
  if (origin) origins.set(event, origin);
  return origin;
}

/** `running` may have more children than the snapshot, which lists only one `spawnChild` without an ID. */
function childOf(snapshot: unknown, id: string, running: Iterable<unknown> = []) {
  const { children, machine } = (snapshot ?? {}) as Partial<AnyMachineSnapshot>;
  if (!machine) return undefined;
  const listed = (key: unknown) =>
    typeof key === 'string' && Object.hasOwn(children, key) ? internals(children[key]) : undefined;

  const child = listed(id);
  if (child && pathIdOf(child) === id) return child;
  const all = [...Object.values(children), ...running].map(internals);
  const renamed = (machine.config.meta as { renamed?: Renamed } | undefined)?.renamed;
  return (
    all.find((other) => other && pathIdOf(other) === id) ?? child ?? listed(renamed?.ids?.[id])
  );
}

/** Returns the machine for each ID of `childPart`, or undefined for one that does not exist. */
export function machinesTo(snapshot: unknown, childPart: string, top?: Cell) {
  let running = top?.owned;
  return childIdsIn(childPart).map((id) => {
    const child = childOf(snapshot, id, running);
    snapshot = child?._snapshot;
    running = child?.[CELL]?.owned;
    return isMachine(child?.logic) ? child : undefined;
  });
}

/** Given the snapshot of `actorPathOf(path)`, returns the snapshot of the child machine. */
export const childSnapshotAt = (path: string, snapshot: unknown): Snapshot<unknown> | undefined =>
  machinesTo(snapshot, childPartOf(path)).at(-1)?._snapshot;

/** Holds the place of the children's `mesh.resume` in their actor's mailbox. */
export const RESUME_CHILDREN: Addressed = { type: 'xstate.mesh.resume', [CHILD]: '' };

/** Whether a restored machine has had `mesh.resume`, until its parent forwards that event. */
const resumed = new WeakMap<Cell, boolean>();

export const descendantsOf = ({ owned, host }: Cell): Cell[] =>
  Array.from(owned ?? [], (actor) => cellOf(host, internals(actor))).flatMap((cell) => [
    cell,
    ...descendantsOf(cell),
  ]);

/** Queues `mesh.resume` for the restored machines below `top` that name it. */
export function resumeChildren(top: Cell): void {
  const cells = descendantsOf(top).filter(({ actor }) => {
    const { options, logic } = internals(actor);
    return options.snapshot && declares(logic, RESUME_COMMAND);
  });
  for (const cell of cells) resumed.set(cell, false);
  if (cells.length > 0) top.post(undefined, RESUME_CHILDREN);
}

/** As in a flat machine, the stored events come first. Parents come before their children. */
export function deliverResume(top: Cell, deliver: Deliver): void {
  settle(top, deliver);
  for (const cell of descendantsOf(top))
    if (resumed.has(cell) && isRunning(cell)) {
      deliver(cell, { source: undefined, event: RESUME_COMMAND });
      resumed.set(cell, true);
    }
  settle(top, deliver);
}

/** Called when a parent forwards `mesh.resume`. Returns true if the child has already had it. */
export function isResumedTwice(cell: Cell): boolean {
  const hasResumed = resumed.get(cell) === true;
  resumed.delete(cell);
  return hasResumed;
}

/** Handles the events between an actor and its descendants. An endless exchange is left queued. */
export function settle(top: Cell, deliver: Deliver): void {
  let left = SLICE_EVENTS_MAX;
  while (left > 0 && deliverOne(top, deliver)) left--;
}

/**
 * Queues an event from the same actor's machines, or from a `ref.send`, if actions run at once. A
 * child's reaction to an event goes before the queued outside events, as in XState. It never
 * overtakes what the actor or its descendants have sent, and an endless exchange yields.
 */
export function postOwn(cell: Cell, source: ActorInternals | undefined, event: EventObject): void {
  const { top, newest: previous, lastOwn } = cell;
  cell.post(source as AnyActorRef | undefined, event);
  if (source) cell.durability?.undo.posted(cell);

  // A promise's result that arrives behind the backlog must not hold up the reactions to it.
  const isReaction = top.isOwnTurn === true;
  const isResult = !isReaction && !isMachine(source?.logic) && source?._snapshot?.status === 'done';
  cell.lastOwn = isResult ? lastOwn : cell.newest;
  if (!isReaction || !source || source[CELL] === cell) return;

  if (cell !== top && top.size > 0) markUnsettled(cell);
  else if (cell === top && previous) cell.moveUp(previous, lastOwn, SLICE_EVENTS_MAX);
}

/** Called when a cell gets an event from another machine of its actor. */
export function markUnsettled(cell: Cell): void {
  const cells = (cell.top.unsettled ??= new Set());
  // An actor that gets no outside events must not collect its finished children.
  for (const oldest of cells) {
    if (oldest.size > 0 && isRunning(oldest)) break;
    cells.delete(oldest);
  }
  cells.add(cell);
}

export const isOutsideEventNext = ({ owner, oldest, actor }: Cell): boolean =>
  owner !== undefined && oldest !== undefined && !isOwn(oldest.source, actor);

/**
 * Lets an actor's machines finish their exchange, as in XState. Otherwise a backlog would have
 * another result than the same events one by one. Timers keep their place, and an endless exchange
 * is left queued. Returns the number of events.
 */
export function settleBeforeOutsideEvent(top: Cell, deliver: Deliver): number {
  const cells = top.unsettled ?? new Set();
  const isInner = ({ source, timer }: QueuedEvent): boolean =>
    source !== undefined && timer === undefined && isOwn(source, top.actor);

  let count = 0;
  for (const cell of cells) {
    cells.delete(cell);
    while (count < SLICE_EVENTS_MAX && isRunning(cell)) {
      // If actions run at once, no event may overtake what they have sent with `ref.send`.
      const entry = top.durability?.defersEffects ? cell.removeNext(isInner) : cell.take();
      if (!entry) break;
      count++;
      deliver(cell, entry);
    }
  }
  top.unsettled = undefined;
  return count;
}

function deliverOne(cell: Cell, deliver: Deliver): boolean {
  if (cell.exit || internals(cell.actor)._processingStatus === STOPPED) return false;
  const entry = cell.remove(({ source }) => isOwn(source, cell.top.actor));
  if (entry) deliver(cell, entry);
  return (
    entry !== undefined ||
    (cell.owned
      ?.values()
      .some((child) => deliverOne(cellOf(cell.host, internals(child)), deliver)) ??
      false)
  );
}

/**
 * Handles the queued events between an actor's machines. An endless exchange is left queued. The
 * scheduler's time slice can end between two machines, and a commit at that point would acknowledge
 * an event to which only some of them have reacted.
 */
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
