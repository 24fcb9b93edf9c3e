/**
 * Makes a durable actor and its descendants defer their effects until the step is committed. The
 * effects are custom actions, emitted events, and the start of promises, callbacks and observables.
 */
import type { AnyActor, EventObject, Observer, Snapshot } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import type { DurableActor } from '../durable/durable-actor.ts';
import { canListenAgain } from './restored-children.ts';
import {
  CELL,
  NOT_STARTED,
  STOPPED,
  STOP_SIGNAL,
  internals,
  srcOf,
  startsWork,
  type ActorInternals,
  type CustomAction,
} from './shape.ts';
import { mayHandle } from './wildcards.ts';

interface ScopeInternals {
  actionExecutor: (action: CustomAction) => void;
  emit: (event: EventObject) => void;
  defer(task: () => void): void;
}

/** Intercepts the effects of a new actor. */
export function deferEffects({ effects }: DurableActor, cell: Cell): void {
  const actor = internals(cell.actor);
  const scope = actor._actorScope as ScopeInternals;
  const { actionExecutor, emit } = scope;
  const deferAction = (action: CustomAction) => {
    // With nothing to execute, XState only reports the action to its observers.
    if (actor.system._isInspected) actionExecutor({ ...action, exec: undefined });
    return effects.deferAction(cell, action);
  };
  scope.emit = (event) =>
    effects.defer(cell, 'listener for', event.type, withListeners(actor, emit, event));
  scope.actionExecutor = (action) => {
    if (action.type.startsWith('xstate.') || !action.exec) actionExecutor(action);
    else if (actor._processingStatus !== NOT_STARTED) deferAction(action);
    // A child's initial actions wait for its start, which may never come.
    else if (!cell.owner) scope.defer(deferAction.bind(undefined, action));
    // The supervised actor's initial actions run before its invocations, and in XState after them.
    else scope.defer(effects.placeNow.bind(effects, deferAction(action)));
  };
  if (!cell.owner && startsWork(actor)) deferStart(cell, actor);

  const ref = actor as unknown as Record<'getSnapshot' | 'subscribe' | 'on', unknown>;
  ref.getSnapshot = getSnapshot;
  ref.subscribe = subscribe;
  if (cell.parent) ref.on = on;
}

/** XState drops the listeners of a machine that ends, and its last step may have emitted events for them. */
function withListeners(
  actor: ActorInternals,
  emit: ScopeInternals['emit'],
  event: EventObject,
): () => void {
  const earlier = [...actor.eventListeners];
  return () => {
    const listeners = actor.eventListeners as Map<string, unknown>;
    if (listeners.size > 0 || earlier.length === 0) return emit(event);

    for (const [type, handlers] of earlier) listeners.set(type, handlers);
    emit(event);
    listeners.clear();
  };
}

const durableOf = (actor: ActorInternals) => actor[CELL]?.durability as DurableActor;
const inheritedBy = (actor: ActorInternals) => Object.getPrototypeOf(actor) as AnyActor;

function getSnapshot(this: ActorInternals): Snapshot<unknown> {
  return durableOf(this).effects.earlierSnapshotOf(this[CELL] as Cell) ?? this._snapshot;
}

/** An action that sees an earlier snapshot must also get the present one, or its `waitFor` would never end. */
function subscribe(this: ActorInternals, ...args: [Observer<unknown> | Observer<unknown>['next']]) {
  const { effects } = durableOf(this);
  const original = () => inheritedBy(this).subscribe.apply(this as never, args as never);
  if (!effects.isInAction) return original();
  warnOfListener(this);
  if (!effects.earlierSnapshotOf(this[CELL] as Cell)) return original();

  const [to] = args;
  const present = this._snapshot;
  const notify = (): void => (typeof to === 'function' ? to(present) : to?.next?.(present));
  if (this._processingStatus === STOPPED)
    return effects.inPresent(() => (present.status === 'done' && notify(), original()));

  // The listener may use its own subscription, so it is called after the action.
  const subscription = original();
  let isMissed = true;
  effects.afterAction(() => isMissed && notify());
  return { unsubscribe: () => ((isMissed = false), subscription.unsubscribe()) };
}

function on(this: ActorInternals, ...args: unknown[]): unknown {
  if (durableOf(this).effects.isInAction) warnOfListener(this);
  return inheritedBy(this).on.apply(this as never, args as never);
}

function warnOfListener(actor: ActorInternals): void {
  const cell = actor[CELL] as Cell;
  if (cell.parent && !canListenAgain(actor)) durableOf(actor).listensTo(cell);
}

/** Lets a descendant's stop be undone, and gives its failure a turn. */
export function watchExit(durable: DurableActor, cell: Cell): void {
  const actor = internals(cell.actor);
  const stop = actor._stop.bind(actor);
  actor._stop = () => {
    cell.host.catchUp();
    durable.effects.beforeChange(cell);
    durable.undo.keep(actor);
    durable.stateTimer?.childStopped(cell);
    stop();
  };

  const fail = actor._error.bind(actor);
  actor._error = (error) => {
    if (durable.turns.isOpen || cell.top !== durable.life.cell) fail(error);
    else durable.turns.failBetweenTurns(cell, () => fail(error));
  };
}

function deferStart(cell: Cell, actor: ActorInternals): void {
  const start = actor.start.bind(actor);
  const send = actor._send.bind(actor);
  actor._send = (event) => {
    if (actor._processingStatus === NOT_STARTED) (actor.earlyEvents ??= []).push(event);
    send(event);
  };
  actor.start = () => {
    actor.earlyEvents ??= [];
    durableOf(actor).effects.defer(cell, 'start of', srcOf(actor) ?? actor.id, () => {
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
  const { effects } = durableOf(actor);
  const _relay = (_: unknown, to: unknown, { type }: EventObject): void => {
    if (to === actor || mayHandle(internals(to).logic, type)) effects.overtaken(type);
  };
  const get = (real: object, key: string): unknown =>
    key === '_relay' ? _relay : Reflect.get(real, key);
  const scope = {
    ...(actor._actorScope as object),
    system: new Proxy(actor.system, { get }),
  } as never;

  if (actor._syncSnapshot) effects.overtaken('its first snapshot');
  try {
    logic.start?.(first, scope);
    let snapshot = first;
    for (const event of [...events, STOP_SIGNAL])
      snapshot = logic.transition(snapshot, event, scope) as Snapshot<unknown>;
  } finally {
    actor._snapshot = { ...first, status: 'stopped' } as Snapshot<unknown>;
  }
}
