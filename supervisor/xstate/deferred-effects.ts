/**
 * Makes a durable actor and its descendants defer their effects until the step is committed. The
 * effects are custom actions, emitted events, snapshots for subscribers, and the start of promises,
 * callbacks and observables.
 */
import type { AnyActor, EventObject, Observer, Snapshot } from 'xstate';
import { isPromiseLogic } from '../calls/call-policy.ts';
import type { Cell } from '../delivery/cell.ts';
import type { DurableActor } from '../durable/durable-actor.ts';
import { canListenAgain } from './restored-children.ts';
import { rerun, setStatus } from './revival.ts';
import {
  CELL,
  IMMEDIATE,
  NOT_STARTED,
  RUNNING,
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

type Listener = Observer<unknown> | Observer<unknown>['next'];

/** An effect that sees an earlier snapshot must also get the present one, or its `waitFor` would never end. */
function subscribe(this: ActorInternals, to: Listener, error?: Listener, complete?: Listener) {
  const { effects } = durableOf(this);
  const given = (typeof to === 'object' ? to : { next: to, error, complete }) as Observer<unknown>;
  const original = (observer: object = given) =>
    inheritedBy(this).subscribe.call(this as never, observer as never);
  // XState subscribes for `syncSnapshot` when the actor starts.
  if (IMMEDIATE in given || (this._syncSnapshot && this._processingStatus === NOT_STARTED))
    return original();
  checkListener(this);

  const present = this._snapshot;
  const isBehind = effects.earlierSnapshotOf(this[CELL] as Cell) !== undefined;
  if (this._processingStatus === STOPPED)
    return effects.inPresent(() => {
      if (isBehind && present.status === 'done') given.next?.(present);
      return original();
    });

  const observer = new DeferredObserver(this[CELL] as Cell, given);
  const subscription = original(observer);
  // The listener may use its own subscription, so it is called after the effect.
  if (isBehind) effects.afterAction(() => observer.call(() => given.next?.(present)));
  return { unsubscribe: () => ((observer.isClosed = true), subscription.unsubscribe()) };
}

/** Tells an observer of each step after its commit. */
class DeferredObserver {
  isClosed = false;
  readonly #cell: Cell;
  readonly #to: Observer<unknown>;

  constructor(cell: Cell, to: Observer<unknown>) {
    this.#cell = cell;
    this.#to = to;
  }

  next(snapshot: unknown): void {
    if (this.#to.next) this.#defer(() => this.#to.next?.(snapshot));
  }

  complete(): void {
    if (this.#to.complete) this.#defer(() => this.#to.complete?.());
  }

  /** XState reports the error itself if an observer lacks this method. A crash commits nothing. */
  get error(): Observer<unknown>['error'] {
    const to = this.#to;
    if (!to.error || !this.#cell.parent) return to.error?.bind(to);
    return (error) => this.#defer(() => to.error?.(error));
  }

  #defer(notify: () => void): void {
    const { effects } = this.#cell.durability as DurableActor;
    effects.defer(this.#cell, 'listener for', 'snapshots', () => this.call(notify));
  }

  /** As in XState, an observer's error does not fail the actor. */
  call(notify: () => void): void {
    try {
      if (!this.isClosed) notify();
    } catch (error) {
      queueMicrotask(() => {
        throw error;
      });
    }
  }
}

function on(this: ActorInternals, ...args: unknown[]): unknown {
  checkListener(this);
  return inheritedBy(this).on.apply(this as never, args as never);
}

/** A restore repeats the start of a promise or callback, but no step and no action. */
function checkListener(actor: ActorInternals): void {
  const cell = actor[CELL] as Cell;
  const durable = durableOf(actor);
  if (cell.parent && (durable.effects.isInAction || durable.turns.isOpen) && !canListenAgain(actor))
    durable.listensTo(cell);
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
    const status = actor._processingStatus;
    if (status === NOT_STARTED) durable.undo.ifRejected(() => setStatus(actor, status));
    if (status === RUNNING && startsWork(actor)) stopWork(durable, cell, stop);
    else stop();
  };

  const fail = actor._error.bind(actor);
  actor._error = (error) => {
    durable.steps.finalize();
    if (durable.turns.isOpen || cell.top !== durable.life.cell) fail(error);
    else durable.turns.failBetweenTurns(cell, () => fail(error));
  };
}

/**
 * Aborting a promise and cleaning up a callback cannot be undone, so they wait until the step is final.
 * A callback also waits for the earlier effects, which may be meant for it. Its machine sees it stop now.
 */
function stopWork(durable: DurableActor, cell: Cell, stop: () => void): void {
  const { steps, effects, life, undo } = durable;
  const actor = internals(cell.actor);
  if (steps.open && !durable.defersEffects) {
    // The step's other effects do not wait, and must follow this one.
    steps.open.isLast = steps.open.hasStoppedWork = true;
    undo.ifRejected(() => setStatus(actor, STOPPED));
    return stop();
  }

  const { top } = cell;
  const isFailing = top.exit !== undefined || internals(top.actor)._snapshot?.status === 'error';
  const mayWait = !isPromiseLogic(actor.logic) && !isFailing && top === life.cell;
  const isBehind = mayWait && effects.mayReachCallback;
  if (!isBehind && !steps.open) return stop();

  const active = actor._snapshot;
  actor._snapshot = { ...active, status: 'stopped', input: undefined } as never;
  actor._stopProcedure();
  const finish = (): void => {
    actor._snapshot = active;
    rerun(actor);
    stop();
  };
  if (!isBehind) return steps.afterStep(() => cell.host.continueStep(cell, finish));

  const cleanups = (life.cleanups ??= new Set());
  const cleanup = (): void => void (cleanups.delete(cleanup) && finish());
  cleanups.add(cleanup);
  undo.ifRejected(() => cleanups.delete(cleanup));
  durable.addEffect(cell, cleanup);
}

/** Lets a supervised actor reject an outside event instead of failing. */
export function watchFailure({ actor }: Cell): void {
  internals(actor)._error = failOrReject;
}

function failOrReject(this: ActorInternals, error: unknown): void {
  if (!durableOf(this).turns.rejects(this[CELL] as Cell, error))
    internals(inheritedBy(this))._error.call(this, error);
}

function deferStart(cell: Cell, actor: ActorInternals): void {
  const start = actor.start.bind(actor);
  const send = actor._send.bind(actor);
  actor._send = (event) => {
    if (actor._processingStatus !== NOT_STARTED) return send(event);
    const events = (actor.earlyEvents ??= []);
    events.push(event);
    durableOf(actor).undo.ifRejected(() => events.pop());
  };
  actor.start = () => {
    const { effects, life, undo, data } = durableOf(actor);
    data.childStarting(cell);
    // A callback must hear of the steps that follow its start, so they wait for it.
    const holds = Number(!isPromiseLogic(actor.logic));
    life.startingCallbacks += holds;
    life.hasCallbacks ||= holds > 0;
    undo.addNote(() => (life.startingCallbacks -= holds));
    actor.earlyEvents ??= [];

    effects.defer(cell, 'start of', srcOf(actor) ?? actor.id, () => {
      const events = actor.earlyEvents;
      life.startingCallbacks -= holds;
      // XState starts a machine's initial children twice.
      if (events === undefined) return;
      actor.earlyEvents = undefined;

      // Restored work may have run already, and interrupted work runs in the next incarnation.
      const hasWork = !actor.options.snapshot || events.length > 0;
      if (actor._processingStatus !== STOPPED) {
        events.forEach((event) => send(event));
        start();
      } else if (hasWork && (cell.top.exit?.type ?? 'normal') === 'normal')
        startAndStop(actor, events);
    });
    return actor;
  };
}

/**
 * Runs an actor that a later step of the same commit has stopped. XState would have started it, and
 * whether two steps share a commit must not matter. Its machine has moved on, and hears only the cleanup.
 */
function startAndStop(actor: ActorInternals, events: readonly EventObject[]): void {
  const { logic, _snapshot: first } = actor;
  const { effects } = durableOf(actor);
  const _relay = (_: unknown, to: unknown, { type }: EventObject): void => {
    if (to === actor || mayHandle(internals(to).logic, type)) effects.overtaken(type);
  };
  let input: EventObject | undefined;
  const get = (real: object, key: string): unknown =>
    key === '_relay' && input !== STOP_SIGNAL ? _relay : Reflect.get(real, key);
  const scope = {
    ...(actor._actorScope as object),
    system: new Proxy(actor.system, { get }),
  } as never;

  if (actor._syncSnapshot) effects.overtaken('its first snapshot');
  try {
    logic.start?.(first, scope);
    let snapshot = first;
    for (input of [...events, STOP_SIGNAL])
      snapshot = logic.transition(snapshot, input, scope) as Snapshot<unknown>;
  } finally {
    actor._snapshot = { ...first, status: 'stopped' } as Snapshot<unknown>;
  }
}
