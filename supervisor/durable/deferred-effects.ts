/**
 * Makes a durable actor and its descendants defer their effects until the step is committed. The
 * effects are custom actions, emitted events, and the start of promises, callbacks and observables.
 */
import type { EventObject, Snapshot } from 'xstate';
import { isPromiseLogic } from '../calls/call-policy.ts';
import type { Cell } from '../delivery/cell.ts';
import type { DurableActor } from './durable-actor.ts';
import { performChecked } from './storage-warnings.ts';
import { REPLY_BUILDERS } from '../reply.ts';
import {
  NOT_STARTED,
  RUNNING,
  STOPPED,
  STOP_SIGNAL,
  isMachine,
  type ActorInternals,
  type CustomAction,
} from '../xstate/shape.ts';

interface ScopeInternals {
  actionExecutor: (action: CustomAction) => void;
  emit: (event: EventObject) => void;
  defer(task: () => void): void;
}

/** Whether starting the actor runs user code. Starting any other actor is only a change of state. */
export const startsWork = ({ logic }: ActorInternals): boolean =>
  logic.start !== undefined && !isMachine(logic);

/** Intercepts the effects of a new actor. */
export function deferEffects(durability: DurableActor, cell: Cell, actor: ActorInternals): void {
  const scope = actor._actorScope as ScopeInternals;
  const { actionExecutor, emit } = scope;
  const defer = (effect: () => void): void => {
    const context = cell.host.capture();
    durability.defer(cell, context ? () => context.runInAsyncScope(effect) : effect);
  };
  const deferAction = (action: CustomAction): void => {
    // With nothing to execute, XState only reports the action to its observers.
    if (actor.system._isInspected) actionExecutor({ ...action, exec: undefined });
    if (!commitsReply(durability, cell, action)) defer(() => performChecked(durability, action));
  };
  scope.emit = (event) => defer(() => emit(event));
  scope.actionExecutor = (action) => {
    if (action.type.startsWith('xstate.') || !action.exec) actionExecutor(action);
    // A child's initial actions wait for its start, which may never come. The supervised actor
    // always starts, and its initial actions run before its invocations.
    else if (actor._processingStatus === NOT_STARTED && !cell.owner)
      scope.defer(deferAction.bind(undefined, action));
    else deferAction(action);
  };
  if (cell.owner || !startsWork(actor)) return;

  deferStart(cell, actor, defer);
  const stop = actor._stop.bind(actor);
  actor._stop = () => {
    const isLive = actor._processingStatus !== STOPPED && actor._snapshot?.status === 'active';
    if (isLive && durability.hasPendingEffects && isCallback(actor))
      linger(durability, cell, actor);
    stop();
  };
}

/** An observable has a `context`, and a promise with `calls` has a `call`. */
const isCallback = ({ logic, _snapshot: snapshot }: ActorInternals): boolean =>
  typeof logic.config === 'function' &&
  !('context' in snapshot || 'call' in snapshot || isPromiseLogic(logic));

/** The receivers of the callbacks that have stopped for their machines, but are not cleaned up yet. */
const lingering = new WeakMap<Cell, (events: readonly EventObject[]) => void>();

/** Defers a callback's cleanup behind the pending actions, which may still send to it, as in XState. */
function linger(durability: DurableActor, cell: Cell, actor: ActorInternals): void {
  let isStarted = actor._processingStatus === RUNNING;
  // XState never starts a child that one step both creates and stops.
  if (!isStarted && !actor.earlyEvents) return;

  const { logic, _snapshot: snapshot } = actor;
  const scope = actor._actorScope as never;
  const stopped = { ...snapshot, status: 'stopped' } as Snapshot<unknown>;
  actor.logic = {
    ...logic,
    transition: (current, event) =>
      event.type === STOP_SIGNAL.type ? stopped : logic.transition(current, event, scope),
  };

  lingering.set(cell, (events) => {
    actor._snapshot = stopped;
    if (!isStarted) logic.start?.(snapshot, scope);
    isStarted = true;
    for (const event of events) logic.transition(snapshot, event, scope);
  });
  durability.deferCleanup(cell, () => {
    lingering.delete(cell);
    actor.logic = logic;
    if (isStarted) logic.transition(snapshot, STOP_SIGNAL, scope);
  });
}

/** Returns false unless the cell is a stopped callback that still receives events. */
export function passToLingering(cell: Cell, events: readonly EventObject[]): boolean {
  const receive = lingering.get(cell);
  receive?.(events);
  return receive !== undefined;
}

function deferStart(cell: Cell, actor: ActorInternals, defer: (effect: () => void) => void): void {
  const start = actor.start.bind(actor);
  const send = actor._send.bind(actor);
  actor._send = (event) => {
    if (actor._processingStatus === NOT_STARTED) (actor.earlyEvents ??= []).push(event);
    send(event);
  };
  actor.start = () => {
    actor.earlyEvents ??= [];
    defer(() => {
      const events = actor.earlyEvents;
      // XState starts a machine's initial children twice.
      if (events === undefined) return;
      actor.earlyEvents = undefined;

      // Restored work may have run already, and interrupted work runs in the next incarnation.
      const hasWork = !actor.options.snapshot || events.length > 0;
      const isInterrupted = (cell.top.exit?.type ?? 'normal') !== 'normal';
      if (actor._processingStatus !== STOPPED) start();
      else if (hasWork && !isInterrupted && !passToLingering(cell, events))
        startAndStop(actor, events);
    });
    return actor;
  };
}

/**
 * Runs an actor that a later step of the same commit has stopped. XState would have started it, and
 * whether two steps share a commit must not matter. Its machine has moved on, and hears nothing.
 */
function startAndStop(actor: ActorInternals, events: readonly EventObject[]): void {
  const { logic, _snapshot: first } = actor;
  const scope = actor._actorScope as never;
  actor._snapshot = { ...first, status: 'stopped' } as Snapshot<unknown>;
  logic.start?.(first, scope);
  let snapshot = first;
  for (const event of [...events, STOP_SIGNAL])
    snapshot = logic.transition(snapshot, event, scope) as Snapshot<unknown>;
}

/**
 * A reply to another process is committed as a message, together with the state that produced it.
 */
function commitsReply(actor: DurableActor, cell: Cell, { exec, info }: CustomAction): boolean {
  const buildReply = exec && REPLY_BUILDERS.get(exec);
  if (!buildReply) return false;
  const { replyTo } = (info as { event: { replyTo?: string } }).event;
  return (
    replyTo !== undefined &&
    actor.commitsMessagesTo(replyTo) &&
    actor.commitMessage(cell, replyTo, buildReply(info as never))
  );
}
