/**
 * An XState actor that omits what an idle machine does not use. XState's constructor allocates two
 * collections, five closures, a scope and an options object per actor, three quarters of its
 * memory. This class creates them on first use, and inherits from XState's `Actor`.
 */
import {
  Actor,
  type AnyActorLogic,
  type AnyActorRef,
  type EventObject,
  type Snapshot,
} from 'xstate';
import { hasPlans, isSharedStart, plainlyStopped, sharedStartOf } from './planned-machine.ts';
import {
  CELL,
  NOT_STARTED,
  RUNNING,
  STOPPED,
  STOP_SIGNAL,
  createOwnSystem,
  internals,
  perform,
  type ActorInternals,
  type CustomAction,
  type ParentPort,
  type SystemInternals,
} from '../xstate/shape.ts';
import { MICROSTEPS } from '../xstate/microstep-limit.ts';
import type { Cell } from '../delivery/cell.ts';
import { Fifo } from '../delivery/fifo.ts';

/** A lean actor has no `systemId`. */
interface LeanOptions {
  readonly id: string;
  readonly parent: ParentPort;
  readonly input: unknown;
  readonly snapshot: Snapshot<unknown> | undefined;
}

type Handler = (event: EventObject) => void;
type System = SystemInternals & {
  readonly _clock: unknown;
  readonly _logger: unknown;
  _bookId(): string;
};

const NO_OBSERVERS: ReadonlySet<unknown> = new Set();
const NO_LISTENERS: ReadonlyMap<string, Set<Handler>> = new Map();

/** Creates the actor for an ordinary machine, without starting it. */
export const createLeanActor = (logic: AnyActorLogic, options: LeanOptions): AnyActorRef =>
  new LeanActor(logic, options) as unknown as AnyActorRef;

/** Whether the actor creates its parts, including its system, lazily. */
export const isLean = (actor: object): boolean => actor instanceof LeanActor;

/** XState's original methods. */
const inherited = Actor.prototype as unknown as {
  subscribe(this: LeanActor, ...args: readonly unknown[]): unknown;
  on(this: LeanActor, ...args: readonly unknown[]): unknown;
  send(this: LeanActor, event: EventObject): void;
  _process(this: LeanActor, event: EventObject): void;
  _stop(this: LeanActor): void;
  _complete(this: LeanActor): void;
  _reportError(this: LeanActor, error: unknown): void;
  update(this: LeanActor, snapshot: Snapshot<unknown>, event: EventObject): void;
  _initState(this: LeanActor, snapshot: Snapshot<unknown> | undefined): void;
  start(this: LeanActor): unknown;
};

/** The lazily created parts of an actor. */
class Used {
  observers: Set<unknown> | undefined = undefined;
  listeners: Map<string, Set<Handler>> | undefined = undefined;
  tasks: Fifo<() => void> | undefined = undefined;
  scope: object | undefined = undefined;
  system: System | undefined = undefined;
}

const usedOf = (actor: LeanActor): Used => (actor.used ??= new Used());

class LeanActor {
  logic: AnyActorLogic;
  readonly id: string;
  readonly _parent: ParentPort;
  readonly input: unknown;
  _snapshot: Snapshot<unknown> | undefined = undefined;
  _processingStatus = 0;
  [CELL]: Cell | undefined = undefined;
  used: Used | undefined = undefined;
  /** Always present, so that inspected and uninspected actors share one hidden class in V8. */
  [MICROSTEPS] = 0;
  #mailbox: LeanMailbox | undefined = undefined;
  #sessionId: string | undefined = undefined;

  constructor(logic: AnyActorLogic, { id, parent, input, snapshot }: LeanOptions) {
    const system = parent.system as System;
    this.logic = logic;
    this.id = id;
    this._parent = parent;
    this.input = input;
    system._sendInspectionEvent({ type: '@xstate.actor', actorRef: this } as never);
    this._initState(snapshot);
  }

  /** The actor gets its own system together with its scope, before any code can look up an ID. */
  get system(): System {
    return this.used?.system ?? (this._parent.system as System);
  }

  get sessionId(): string {
    const cell = this[CELL];
    return (this.#sessionId ??= cell?.durability ? cell.path : this.system._bookId());
  }

  get clock(): unknown {
    return this.system._clock;
  }

  get logger(): unknown {
    return this.system._logger;
  }

  get ref(): this {
    return this;
  }

  /** The original logic, without plans. */
  get src(): unknown {
    return hasPlans(this.logic) ? Object.getPrototypeOf(this.logic) : this.logic;
  }

  get options(): object {
    const { id, _parent: parent, input, clock, logger } = this;
    return { clock, logger, devTools: false, id, parent, input };
  }

  get observers(): ReadonlySet<unknown> {
    return this.used?.observers ?? NO_OBSERVERS;
  }

  get eventListeners(): ReadonlyMap<string, Set<Handler>> {
    return this.used?.listeners ?? NO_LISTENERS;
  }

  /** Always empty, because `update` runs deferred tasks itself. */
  get _deferred(): (() => void)[] {
    return [];
  }

  /** Bound to the actor as in XState, but only on first access. */
  get send(): (event: EventObject) => void {
    const send = inherited.send.bind(this);
    Object.defineProperty(this, 'send', { value: send, writable: true, configurable: true });
    return send;
  }

  get _actorScope(): object {
    return this.used?.scope ?? this.#createScope();
  }

  /** All effects pass through the scope, so a durable actor has none to defer until now. */
  #createScope(): object {
    const scope = scopeOf(this);
    usedOf(this).scope = scope;
    const cell = this[CELL];
    cell?.durability?.adopt(cell);
    return scope;
  }

  subscribe(...args: readonly unknown[]): unknown {
    // A durable actor replaces this method when it gets its scope.
    if (this[CELL]?.durability && !this.used?.scope) {
      this.#createScope();
      return this.subscribe(...args);
    }
    usedOf(this).observers ??= new Set();
    return inherited.subscribe.call(this, ...args);
  }

  on(...args: readonly unknown[]): unknown {
    usedOf(this).listeners ??= new Map();
    return inherited.on.call(this, ...args);
  }

  /** A mailbox created while the actor is running starts out active. */
  get mailbox(): LeanMailbox {
    return (this.#mailbox ??= new LeanMailbox(this, this._processingStatus === RUNNING));
  }

  /** Whether the actor is running uninspected, so that its effects need no inspection events. */
  get isQuiet(): boolean {
    return this._processingStatus === RUNNING && this.system._isInspected === false;
  }

  /** Whether the actor has no observers, no listeners and no deferred tasks. */
  get #isAlone(): boolean {
    const { used } = this;
    return !used?.observers?.size && !used?.listeners?.size && (used?.tasks?.isEmpty ?? true);
  }

  /** Runs the deferred tasks. Delegates to XState if the actor has observers or has finished. */
  update(snapshot: Snapshot<unknown>, event: EventObject): void {
    this._snapshot = snapshot;
    this[MICROSTEPS] = 0;
    try {
      const tasks = this.used?.tasks;
      while (tasks?.isEmpty === false) tasks.shift()?.();
    } catch (error) {
      // As in XState, the actor fails and the remaining tasks are dropped.
      this.dropTasks();
      this._snapshot = { ...snapshot, status: 'error', error } as never;
      internals(this)._error(error);
      this.#show(snapshot, event);
      return;
    }
    if (snapshot.status !== 'active' || this.used?.observers?.size)
      inherited.update.call(this, snapshot, event);
    else if (this.system._isInspected !== false) this.#show(snapshot, event);
  }

  dropTasks(): void {
    if (this.used) this.used.tasks = undefined;
  }

  #show(snapshot: Snapshot<unknown>, event: EventObject): void {
    const actorRef = internals(this);
    this.system._sendInspectionEvent({ type: '@xstate.snapshot', actorRef, event, snapshot });
  }

  _complete(): void {
    if (!this.#isAlone) inherited._complete.call(this);
  }

  _reportError(error: unknown): void {
    if (!this.#isAlone) inherited._reportError.call(this, error);
  }

  /** An idle actor without observers only needs its snapshot changed. */
  _stop(): void {
    const isIdle = this._processingStatus === RUNNING && !this.#mailbox?._current && this.#isAlone;
    const snapshot = isIdle ? plainlyStopped(this.logic, this._snapshot) : undefined;
    if (!snapshot) {
      inherited._stop.call(this);
      return;
    }
    const isInspected = !this.isQuiet;
    if (isInspected) {
      const step = { actorRef: internals(this), event: STOP_SIGNAL, snapshot, _transitions: [] };
      this.system._sendInspectionEvent({ type: '@xstate.microstep', ...step });
    }
    this._snapshot = snapshot;
    if (isInspected) this.#show(snapshot, STOP_SIGNAL);
    this._stopProcedure();
  }

  /** XState's procedure, adapted to the lean mailbox. */
  _stopProcedure(): this {
    if (this._processingStatus !== RUNNING) return this;
    const self = this as unknown as ActorInternals;
    this.system.scheduler.cancelAll(self);
    this.#mailbox?.clear();
    this.#mailbox = undefined;
    this._processingStatus = STOPPED;
    this.system._unregister(self);
    return this;
  }

  _initState(snapshot: Snapshot<unknown> | undefined): void {
    const shared = snapshot ? undefined : sharedStartOf(this.logic);
    if (shared) this._snapshot = shared;
    else inherited._initState.call(this, snapshot);
  }

  /** An untouched actor with a shared initial snapshot only needs its status changed. */
  start(): this {
    const { used, _snapshot: snapshot, system, input } = this;
    const isUntouched = this._processingStatus === NOT_STARTED && !used && !this.#mailbox;
    if (!isUntouched || !snapshot || !isSharedStart(this.logic, snapshot)) {
      // Queue events that arrive during the start until it completes.
      this.#mailbox ??= new LeanMailbox(this, false);
      inherited.start.call(this);
      return this;
    }
    this._processingStatus = RUNNING;
    if (system._isInspected === false) return this;
    const actorRef = internals(this);
    const sourceRef = internals(this._parent);
    const event = { type: 'xstate.init', input };
    system._sendInspectionEvent({ type: '@xstate.event', sourceRef, actorRef, event });
    system._sendInspectionEvent({ type: '@xstate.snapshot', actorRef, event, snapshot });
    return this;
  }
}

Object.setPrototypeOf(LeanActor.prototype, Actor.prototype);

/** Builds the actor scope that XState's constructor would pass to the logic. */
function scopeOf(actor: LeanActor): object {
  const system = createOwnSystem(actor._parent.system as System) as System;
  usedOf(actor).system = system;
  const { id, sessionId, logger } = actor;
  const defer = (task: () => void): void => (usedOf(actor).tasks ??= new Fifo()).push(task);

  return {
    self: actor,
    id,
    sessionId,
    logger,
    defer,
    system,
    stopChild: (child: { id: string; _parent: unknown; _stop(): void }) => {
      if (child._parent !== actor)
        // oxlint-disable-next-line unicorn/prefer-type-error -- XState's own error, word for word
        throw new Error(`Cannot stop child actor ${child.id} of ${id} because it is not a child`);
      child._stop();
    },
    emit: (event: EventObject) => {
      const cell = actor[CELL];
      cell?.host.emitted(cell, event);
      emit(actor.eventListeners, event);
    },
    actionExecutor: (action: CustomAction) => {
      if (actor._processingStatus === RUNNING) execute(actor, action);
      else defer(() => execute(actor, action));
    },
  };
}

function execute(actor: LeanActor, action: CustomAction): void {
  if (!actor.isQuiet) {
    const { type, params } = action;
    const seen = { type: '@xstate.action', actorRef: actor, action: { type, params } };
    actor.system._sendInspectionEvent(seen as never);
  }
  perform(action);
}

function emit(listeners: ReadonlyMap<string, Set<Handler>>, event: EventObject): void {
  for (const handler of [...(listeners.get(event.type) ?? []), ...(listeners.get('*') ?? [])]) {
    try {
      handler(event);
    } catch (error) {
      // A listener's error must not fail the actor, so rethrow it asynchronously.
      queueMicrotask(() => {
        throw error;
      });
    }
  }
}

interface Waiting {
  readonly value: EventObject;
  next: Waiting | null;
}

/**
 * XState's mailbox without a closure. It acts as its own first list node, so an event that need not
 * wait allocates nothing.
 */
class LeanMailbox implements Waiting {
  readonly #actor: LeanActor;
  value: EventObject = STOP_SIGNAL;
  next: Waiting | null = null;
  _active: boolean;
  _current: Waiting | null = null;
  _last: Waiting | null = null;

  constructor(actor: LeanActor, isActive: boolean) {
    this.#actor = actor;
    this._active = isActive;
  }

  start(): void {
    this._active = true;
    this.flush();
  }

  clear(): void {
    if (!this._current) return;
    this._current.next = null;
    this._last = this._current;
  }

  enqueue(value: EventObject): void {
    if (this._current !== null && this._last !== null) {
      const waiting: Waiting = { value, next: null };
      this._last.next = waiting;
      this._last = waiting;
      return;
    }
    this.value = value;
    this.next = null;
    this._current = this;
    this._last = this;
    if (this._active) this.flush();
  }

  flush(): void {
    for (let waiting = this._current; waiting !== null; waiting = this._current) {
      inherited._process.call(this.#actor, waiting.value);
      this._current = waiting.next;
    }
    this._last = null;
    this.value = STOP_SIGNAL;
  }
}
