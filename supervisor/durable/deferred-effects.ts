/**
 * Makes a durable actor and its descendants defer their effects until the step is committed. The
 * effects are custom actions, emitted events, and the start of promises, callbacks and observables.
 */
import type { EventObject, Snapshot } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import type { DurableActor } from './durable-actor.ts';
import { performChecked } from './storage-warnings.ts';
import { REPLY_BUILDERS } from '../reply.ts';
import {
  NOT_STARTED,
  STOPPED,
  STOP_SIGNAL,
  startsWork,
  type ActorInternals,
  type CustomAction,
} from '../xstate/shape.ts';

interface ScopeInternals {
  actionExecutor: (action: CustomAction) => void;
  emit: (event: EventObject) => void;
  defer(task: () => void): void;
}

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
    if (!commitsReply(durability, cell, action))
      defer(() => performChecked(durability, cell, action));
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
  if (!cell.owner && startsWork(actor)) deferStart(cell, actor, defer);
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
      if (actor._processingStatus !== STOPPED) start();
      else if (hasWork && (cell.top.exit?.type ?? 'normal') === 'normal')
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
