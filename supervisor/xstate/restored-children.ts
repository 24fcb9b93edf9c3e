/**
 * Lets a restored child continue where it was, although XState treats it as a new one. What XState
 * does not persist about a child goes into additional fields of the child's stored snapshot.
 */
import {
  createActor,
  type AnyActor,
  type AnyActorLogic,
  type InspectionEvent,
  type Snapshot,
} from 'xstate';
import { RESUME_COMMAND } from '../delivery/commands.ts';
import {
  NOT_STARTED,
  declares,
  internals,
  isRestoredAfterEnd,
  startsWork,
  type ActorInternals,
} from './shape.ts';

/** Set once a promise, callback or observable has sent its first snapshot to `onSnapshot`. */
const REPORTED = 'mesh$$reported';
/**
 * The child's key in `children` and its ID, if they differ, as after `spawnChild` without an ID.
 * XState restores a child with its key as its ID.
 */
const ID = 'mesh$$id';

/** Returns a child's stored snapshot with the additional fields that it needs, if any. */
export function withChildFields<Stored>(
  stored: Stored,
  child: ActorInternals,
  key: string,
): Stored {
  const withId = child.id === key ? stored : { ...stored, [ID]: [key, child.id] };
  return child.hasReported ? { ...withId, [REPORTED]: true } : withId;
}

/** Reverses `withChildFields`, before the child's logic reads its snapshot. */
export function restoreChildFields(child: ActorInternals): void {
  if (takeField(child, REPORTED)) child.hasReported = true;

  const [key, id] = (takeField(child, ID) ?? []) as unknown[];
  // If a release has moved the child to another key, that key is its ID.
  if (key === child.id) Object.assign(child, { id });
}

/** Removes the field, because most logic takes its stored snapshot for the live one. */
function takeField({ options }: ActorInternals, name: string): unknown {
  const stored = options.snapshot as Record<string, unknown> | undefined;
  const value = stored?.[name];
  if (stored && value !== undefined) Reflect.deleteProperty(stored, name);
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

const listenersOf = ({ observers, eventListeners }: ActorInternals): number =>
  observers.size + eventListeners.size;

const allowed = new WeakMap<ActorInternals, number>();

/** Called once the system's observers have seen a new actor. They see it again when it is restored. */
export const allowListeners = (actor: ActorInternals): void =>
  void allowed.set(actor, listenersOf(actor));

/**
 * Called before a child starts, so any listener comes from the step that has spawned it. A restore
 * does not repeat that step, but a machine that handles `mesh.resume` can subscribe again.
 */
export const hasUnrestorableListener = (child: ActorInternals): boolean =>
  listenersOf(child) > (allowed.get(child) ?? 0) &&
  child._processingStatus === NOT_STARTED &&
  !canListenAgain(child);

export const canListenAgain = (child: ActorInternals): boolean =>
  declares(internals(child._parent).logic, RESUME_COMMAND);

/** Restores an actor that is only read, and prepares its children as a tree does. */
export function createCopy(
  logic: AnyActorLogic,
  snapshot: Snapshot<unknown>,
  id?: string,
): AnyActor {
  const inspect = ({ type, actorRef }: InspectionEvent): void => {
    if (type === '@xstate.actor') prepareCopy(internals(actorRef));
  };
  return createActor(logic, { ...(id !== undefined && { id }), snapshot, inspect });
}

function prepareCopy(actor: ActorInternals): void {
  if (actor._parent) {
    restoreChildFields(actor);
    if (isRestoredAfterEnd(actor)) actor._stop();
    return;
  }

  const { _set: set } = actor.system;
  actor.system._set = (systemId, child) => {
    if (!isRestoredAfterEnd(child)) set(systemId, child);
  };
}
