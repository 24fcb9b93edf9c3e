/** Finds the machines below a supervised actor, and resumes them. */
import type { AnyMachineSnapshot, EventObject, Snapshot } from 'xstate';
import { childIdsIn, childPartOf, childPath } from '../child-path.ts';
import { Placeholder, type Cell } from '../delivery/cell.ts';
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

/** Called when an actor fails. */
export function inheritOrigin(cell: Cell, error: unknown): void {
  inherited.set(cell, originOf(cell, error));
}

/** Returns the child machine in which an error began, if the failing actor is handling that error. */
export function originOf({ actor }: Cell, error: unknown): string | undefined {
  const event = internals(actor).mailbox._current?.value;
  return event && 'error' in event && event.error === error ? origins.get(event) : undefined;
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
  if (cells.length > 0) top.post(undefined, new Placeholder(deliverResume));
}

/** As in a flat machine, the stored events come first. Parents come before their children. */
function deliverResume(top: Cell): void {
  settle(top);
  for (const cell of descendantsOf(top))
    if (resumed.has(cell) && isRunning(cell)) {
      top.host.deliverEarly(cell, { source: undefined, event: RESUME_COMMAND });
      resumed.set(cell, true);
    }
  settle(top);
}

/** Called when a parent forwards `mesh.resume`. Returns true if the child has already had it. */
export function isResumedTwice(cell: Cell): boolean {
  const hasResumed = resumed.get(cell) === true;
  resumed.delete(cell);
  return hasResumed;
}

/**
 * Handles the queued events from the actor's own timers and children. Each child has a lane of its
 * own, so they would otherwise wait for the actor's backlog. An endless exchange is left queued.
 */
export function settle(top: Cell): void {
  let left = SLICE_EVENTS_MAX;
  while (left > 0 && deliverOne(top)) left -= top.host.stepSize;
}

function deliverOne(cell: Cell): boolean {
  if (cell.exit || internals(cell.actor)._processingStatus === STOPPED) return false;
  const entry = cell.remove(({ source }) => isOwn(source, cell.top.actor));
  if (entry) cell.host.deliverEarly(cell, entry);
  return (
    entry !== undefined ||
    (cell.owned?.values().some((child) => deliverOne(cellOf(cell.host, internals(child)))) ?? false)
  );
}
