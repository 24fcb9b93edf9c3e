/** Undoes the start and the exit of an actor within a step that is rejected. See `durable/outside-steps.ts`. */
import type { Cell } from '../delivery/cell.ts';
import { MICROSTEPS } from './microstep-limit.ts';
import { RUNNING, STOPPED, internals, startsWork, type ActorInternals } from './shape.ts';

interface Revivable extends Omit<ActorInternals, '_processingStatus' | 'mailbox'> {
  _processingStatus: number;
  readonly mailbox: { start(): void };
  readonly _deferred: unknown[];
  dropTasks?(): void;
  [MICROSTEPS]?: number;
}

export const setStatus = (actor: ActorInternals, status: number): void =>
  void ((actor as unknown as Revivable)._processingStatus = status);

/** Lets an actor that has stopped or failed handle events again. */
export function rerun(stopped: ActorInternals): void {
  const actor = stopped as unknown as Revivable;
  actor._processingStatus = RUNNING;
  actor[MICROSTEPS] = 0;
  // A transition that throws leaves the tasks that it has deferred.
  if (actor.dropTasks) actor.dropTasks();
  else actor._deferred.length = 0;
  actor.mailbox.start();
}

/** Call this when a running actor begins to exit. Its snapshot and timers have their own undo. */
export function revivalOf(cell: Cell): () => void {
  const actor = internals(cell.actor);
  const observers = [...actor.observers];
  const listeners = [...actor.eventListeners];
  return () => {
    rerun(actor);
    cell.exit = undefined;
    for (const observer of observers) actor.observers.add(observer);
    for (const [type, handlers] of listeners)
      (actor.eventListeners as Map<string, unknown>).set(type, handlers);
  };
}

export function rejoin({ parent, actor }: Cell): void {
  if (parent && actor) (parent.owned ??= new Set()).add(actor);
}

/** Removes a new child. Its own children and timers are already gone. */
export function removeChild(actor: ActorInternals): void {
  if (actor._processingStatus === RUNNING && startsWork(actor)) actor._stop();
  setStatus(actor, STOPPED);
  actor.system._unregister(actor);
}
