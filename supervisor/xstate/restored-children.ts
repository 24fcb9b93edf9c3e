/**
 * Lets a restored child continue where it was, although XState treats it as a new one. What XState
 * does not persist about a child goes into additional fields of the child's stored snapshot.
 */
import { startsWork, type ActorInternals } from './shape.ts';

/** Set once a promise, callback or observable has sent its first snapshot to `onSnapshot`. */
const REPORTED = 'mesh$$reported';

/** Returns a child's stored snapshot with the additional fields that it needs, if any. */
export function withChildFields<Stored>(stored: Stored, child: ActorInternals): Stored {
  return child.hasReported ? { ...stored, [REPORTED]: true } : stored;
}

/** Reverses `withChildFields`, during or after the child's construction. */
export function restoreChildFields(child: ActorInternals): void {
  if (takeField(child, REPORTED)) child.hasReported = true;
}

/** Removes the field, because most logic takes its stored snapshot for the live one. */
function takeField({ options, _snapshot: live }: ActorInternals, name: string): unknown {
  const stored = options.snapshot as Record<string, unknown> | undefined;
  const value = stored?.[name];
  if (stored && value !== undefined) Reflect.deleteProperty(live ?? stored, name);
  return value;
}

/**
 * Keeps a restored child from repeating its first snapshot. Work starts after its commit, so a
 * record may hold a child whose first snapshot is still to come.
 */
export function reportStartOnce(child: ActorInternals): void {
  const isRecorded = child._syncSnapshot && startsWork(child);
  const isRepeat = isRecorded ? child.hasReported : child.options.snapshot !== undefined;
  if (!isRecorded && !isRepeat) return;

  // The first update is that of the start.
  const { update } = child;
  child.update = (snapshot, event) => {
    const { observers } = child;
    child.update = update;
    if (isRepeat) child.observers = new Set();
    else child.hasReported = true;
    child.update(snapshot, event);
    child.observers = observers;
  };
}
