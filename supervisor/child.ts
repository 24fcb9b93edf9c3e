/**
 * One child of a supervisor over all its incarnations, in the order of its life: launched, ready, asked
 * to stop, killed, ended. What follows an end is decided in `supervisor.ts`.
 */
import type { AnyActorRef, EventObject, Snapshot, Subscription } from 'xstate';
import type { TimerId } from '../machines/kernel/clock.ts';
import {
  SHUTDOWN_MS_DEFAULT,
  START_TIMEOUT_MS_DEFAULT,
  isSupervisorSpec,
  restartOf,
  type AnyChildSpec,
  type ChildSpec,
  type InputScope,
  type RestartType,
  type Shutdown,
} from './child-spec.ts';
import type { Cell, CellOwner } from './delivery/cell.ts';
import { OLD_RESUME_COMMAND, OLD_STOP_COMMAND, STOP_COMMAND } from './delivery/commands.ts';
import type { Fifo } from './delivery/fifo.ts';
import { collectMail, deliverHeld, sendToChild, mailboxOf, type Mailbox } from './delivery/mail.ts';
import { startDurable, type Origin } from './durable/continuation.ts';
import type { DurableActor } from './durable/durable-actor.ts';
import type { Member } from './durable/roster.ts';
import { supervisorError } from './errors.ts';
import { exitReasonJson, isAbnormal, type ExitReason } from './exit-reason.ts';
import { NOT_YET, ThreadActor } from './placement/thread-actor.ts';
import { isThreadLogic } from './placement/thread-logic.ts';
import type { Supervisor } from './supervisor.ts';
import { hasRunningPromise } from './xstate/xstate-durable.ts';
import { beforeCrash, stopCommandOf } from './xstate/xstate-shape.ts';

/** Where a child is in its life. */
export type ChildStatus =
  /** Created, not yet ready. */
  | 'starting'
  | 'running'
  /** Asked to stop. */
  | 'stopping'
  /** To be started again: its back-off runs, or its turn in a group has not come. */
  | 'restarting'
  /** Not running, and not going to; the spec is kept. */
  | 'stopped';

/** Answer of an operation on one child, when it is settled. */
export type ChildOutcome =
  | { readonly type: 'ready' }
  | { readonly type: 'failed'; readonly cause: unknown }
  | { readonly type: 'ended' };

/** Incarnations count on when a supervisor restarts, so a path never has one number twice. */
export type PastChildren = Map<string, PastChild>;

/** Where a static child had come to when its supervisor ended. */
interface PastChild {
  readonly incarnation: number;
  readonly past: PastChildren | undefined;
}

const READY = { type: 'ready' } as const;
const FRESH: Origin = {};

/** Bodies of reports. As closures they would be made for each child that starts. */
const nothing = () => ({});
const restartsOf = ({ restarts }: Child) => ({ restarts });

/** What its supervisor knows of it; its incarnations come and go, this stays until it is removed. */
export class Child implements CellOwner {
  readonly id: string;
  readonly supervisor: Supervisor;
  /** Changed through `become` only, which counts. */
  spec: AnyChildSpec;
  /** Place in the start order. */
  readonly order: number;
  status: ChildStatus = 'stopped';
  /** The current incarnation of a worker. */
  cell: Cell | undefined = undefined;
  /** Its last snapshot, if it ended normally and was not started again. */
  finished: Snapshot<unknown> | undefined = undefined;
  /** Its last snapshot after any other end, with the error, until it runs again. */
  aborted: Snapshot<unknown> | undefined = undefined;
  /** What it showed before it crashed, until it runs again. */
  crashed: Snapshot<unknown> | undefined = undefined;
  /** What passes its mail on, if the current incarnation is in a thread. */
  placed: ThreadActor | undefined = undefined;
  /** The current incarnation of a supervisor. */
  nested: Supervisor | undefined = undefined;
  incarnation: number;
  restarts = 0;
  /** For the back-off: failures in a row, and when it became ready after the last one, monotonic. */
  failures: { count: number; readyAtMs: number } | undefined = undefined;
  /** When its status was last set, wall-clock. */
  sinceMs = 0;
  /** Ended by itself, and the supervisor has not yet decided about it. */
  undecided: ExitReason | undefined = undefined;
  /** The one deadline it can have: of its start, with the look-out for readiness, of its stop or of its back-off. */
  #wait: { readonly timer: TimerId; readonly readiness: Subscription | undefined } | undefined =
    undefined;
  /** Mail for the next incarnation. */
  held: Fifo<EventObject> | undefined = undefined;
  /** Bounds and counts its mail, if its spec says so. */
  readonly mailbox: Mailbox | undefined;
  /** Operations that wait for the outcome of a start or a stop. */
  waiters: ((outcome: ChildOutcome) => void)[] | undefined = undefined;
  /** Its last start was a restart, not an operation or the start of its supervisor. */
  isRestart = false;
  /** What keeps its state, if it is durable. */
  durable: DurableActor | undefined = undefined;
  /** What the roster knows of it, if it is durable or has a durable child. */
  member: Member | undefined = undefined;
  /** By `startChild`, in this run or an earlier one. */
  isAdded = false;
  /** Out of the table, for good. */
  isGone = false;

  /** Of a supervisor: how far its children's incarnations had counted when it last ended. */
  past: PastChildren | undefined;

  constructor(
    supervisor: Supervisor,
    spec: AnyChildSpec,
    id: string,
    order: number,
    before: PastChild | undefined,
  ) {
    this.supervisor = supervisor;
    this.spec = spec;
    this.id = id;
    this.order = order;
    this.incarnation = before?.incarnation ?? 0;
    this.past = before?.past;
    this.mailbox = isSupervisorSpec(spec) ? undefined : mailboxOf(spec);
  }

  get path(): string {
    return `${this.supervisor.path}/${this.id}`;
  }

  get restart(): RestartType {
    return restartOf(this.spec);
  }

  get shutdown(): Shutdown {
    return this.spec.shutdown ?? (this.isSupervisor ? 'infinity' : SHUTDOWN_MS_DEFAULT);
  }

  get isSupervisor(): boolean {
    return isSupervisorSpec(this.spec);
  }

  /** Whether an incarnation exists. */
  get isAlive(): boolean {
    return this.status !== 'stopped' && this.status !== 'restarting';
  }

  get actor(): AnyActorRef | undefined {
    return this.cell?.actor;
  }

  get snapshot(): Snapshot<unknown> | undefined {
    if (this.nested) return this.nested.snapshot;
    return this.cell ? (this.actor?.getSnapshot() as Snapshot<unknown>) : this.finished;
  }

  /** Sets its status, and keeps the counts of its supervisor right. */
  enter(status: ChildStatus, sinceMs = this.supervisor.scope.clock.now()): void {
    this.#count(-1);
    this.status = status;
    this.sinceMs = sinceMs;
    this.#count(1);
  }

  become(spec: AnyChildSpec): void {
    this.#count(-1);
    this.spec = spec;
    this.#count(1);
  }

  #count(by: number): void {
    if (this.status === 'stopped') return;
    const { counts } = this.supervisor;
    if (this.status !== 'restarting') counts.active += by;
    if (this.spec.significant) counts.significant += by;
  }

  /** Starts the next incarnation. It is `running` on return if it had nothing to wait for. */
  launch(): void {
    const { supervisor, spec } = this;
    const { inspection, ledger } = supervisor.scope;
    this.incarnation++;
    this.undecided = undefined;
    this.enter('starting');
    ledger?.roster?.starting(this);
    if (!inspection.isEmpty)
      inspection.started(this, this.isRestart ? 'actor.restarted' : 'actor.started');
    if (isSupervisorSpec(spec)) {
      this.nested = supervisor.nest(this, spec);
      this.nested.start();
      return;
    }
    const cell = (ledger && startDurable(this, spec, ledger)) ?? this.spawn(spec, FRESH);
    this.cell = cell;
    if (this.member) ledger?.outbox?.deliver(this.path);
    if (!this.mailbox?.isStash) deliverHeld(this);
    this.durable?.finishCatchingUp();
    if (cell.exit?.type === 'error') return;
    if (spec.ready || this.placed) this.#awaitReady(cell, spec);
    else this.markReady(this.sinceMs);
  }

  /** Makes the actor: of the logic itself, or of what passes its mail on to a thread. */
  spawn(spec: ChildSpec, origin: Origin): Cell {
    const { scope, port } = this.supervisor;
    const { logic, systemId, input } = spec;
    this.placed = isThreadLogic(logic) ? new ThreadActor(this, logic.thread) : undefined;
    const snapshot = origin.snapshot ?? (origin.input ? undefined : copyOf(spec.snapshot));
    return scope.host.spawn(this, this.incarnation, port, this.placed?.logic ?? logic, {
      id: this.id,
      systemId,
      input,
      makeInput:
        origin.input ?? (typeof input === 'function' ? this.inputOf.bind(this, spec) : undefined),
      snapshot: snapshot as Snapshot<unknown> | undefined,
      durability: origin.durability,
    });
  }

  /** What the spec gives a fresh start. */
  inputOf({ input }: ChildSpec): unknown {
    if (typeof input !== 'function') return input;
    const { path, incarnation } = this;
    return (input as (scope: InputScope) => unknown)({ path, incarnation });
  }

  #awaitReady(cell: Cell, { ready, startTimeoutMs = START_TIMEOUT_MS_DEFAULT }: ChildSpec): void {
    const { host, queue } = this.supervisor.scope;
    const isReady = (snapshot: Snapshot<unknown>): boolean => {
      try {
        return snapshot !== NOT_YET && ready?.(snapshot) !== false;
      } catch (error) {
        queue.post({ run: () => (host.fail(cell, error), 1) });
        return false;
      }
    };
    if (isReady(cell.actor?.getSnapshot() as Snapshot<unknown>)) {
      this.markReady();
      return;
    }
    const run = (): number => {
      if (this.cell === cell && this.status === 'starting') this.markReady();
      return 1;
    };
    const readiness = cell.actor?.subscribe({
      next: (snapshot: Snapshot<unknown>) => {
        if (this.status === 'starting' && isReady(snapshot)) queue.post({ run });
      },
      // Its error comes as the end of the cell; without this XState would throw it globally.
      error: () => {},
    });
    this.arm(
      startTimeoutMs,
      () => host.fail(cell, startTimedOut(this.path, startTimeoutMs)),
      readiness,
    );
  }

  markReady(sinceMs?: number): void {
    const { supervisor, incarnation } = this;
    const { clock, reports, watchers } = supervisor.scope;
    this.#disarm();
    this.enter('running', sinceMs);
    this.crashed = undefined;
    this.aborted = undefined;
    if (this.failures) this.failures.readyAtMs = clock.monotonicNow();
    if (this.isRestart) reports.tell(this, 'restart', restartsOf);
    else reports.tell(this, 'start', nothing);
    if (!watchers.isEmpty) watchers.emit({ type: 'up', path: this.path, incarnation });
    if (this.mailbox?.isStash) supervisor.scope.ledger?.outbox?.deliver(this.path);
    if (this.held) deliverHeld(this);
    this.settle(READY);
    supervisor.advance();
  }

  receive(event: EventObject, source: AnyActorRef | undefined): void {
    sendToChild(this, event, source);
  }

  /** Sends a command of the supervisor. */
  command(cell: Cell, command: EventObject): void {
    if (this.#maySend(command)) cell.post(undefined, command);
  }

  /** `stop` and `resume` are a machine's own events, unless the tree has `legacyStopAndResume`. */
  #maySend(command: EventObject): boolean {
    const isLegacy = command === OLD_STOP_COMMAND || command === OLD_RESUME_COMMAND;
    return !isLegacy || this.supervisor.scope.legacyStopAndResume;
  }

  /** Asks it to stop, in the way and the time that its spec gives. */
  stop(): void {
    if (!this.isAlive || this.status === 'stopping') return;
    const { supervisor, cell, nested, spec, shutdown } = this;
    this.#disarm();
    this.enter('stopping');
    // It ended a moment ago, and its end is on its way through the queue.
    if (cell?.exit) return;
    const command =
      isSupervisorSpec(spec) || this.placed ? STOP_COMMAND : stopCommandOf(spec.logic);
    // A keyed actor continues elsewhere, so it gets no command. Its owner ends it once its promises have settled.
    const { keyed } = supervisor.spec;
    if (shutdown === 'brutal_kill') this.kill();
    else if (cell && !(keyed ? hasRunningPromise(cell) : command && this.#maySend(command))) {
      // Nothing of it waits for the end, so it ends at once.
      this.durable?.leave();
      const cause = supervisor.scope.host.stop(cell);
      supervisor.childEnded(
        this,
        cause === undefined ? { type: 'shutdown' } : { type: 'error', cause },
      );
    } else {
      if (typeof shutdown === 'number') this.arm(shutdown, () => this.kill());
      if (nested) nested.shutdown({ type: 'shutdown' });
      else if (cell && command && !keyed) this.command(cell, command);
    }
  }

  /**
   * Ends the child now. A thread is ended, whatever it is doing. In its own thread JavaScript cannot
   * interrupt running code: the child's mail is dropped, its timers are cancelled, its signal aborted,
   * its name freed, and what it calls back later is ignored.
   */
  kill(): void {
    if (this.nested) this.nested.abandon();
    else if (this.cell) this.#cutOff(this.cell);
    this.supervisor.childEnded(this, { type: 'killed' });
  }

  #cutOff(cell: Cell): void {
    const { scope } = this.supervisor;
    this.durable?.leave();
    const error = scope.host.stop(cell);
    if (error !== undefined) scope.stray(this.path, this.incarnation, error);
  }

  /** Lets a durable actor go on with its new logic, from its state, deadlines and mail; false for others. */
  reload(): boolean {
    const { cell, durable } = this;
    if (this.status !== 'running' || !cell || cell.exit || !durable || this.placed) return false;
    this.#cutOff(cell);
    this.detach({ type: 'shutdown' });
    this.supervisor.scope.ledger?.touch(durable, true);
    this.isRestart = true;
    this.launch();
    return true;
  }

  /**
   * Its actor threw or finished. XState sends that to the actor's parent; `xstate-adapter.ts` takes it
   * there, and calls this from the run queue.
   */
  cellEnded(cell: Cell, reason: ExitReason): void {
    if (this.cell !== cell) return;
    const { durable, supervisor } = this;
    if (reason.type !== 'normal' || !this.member || !durable?.holdsEffects) {
      supervisor.childEnded(this, reason);
      return;
    }
    // A durable actor has finished when that is on disk. If the commit fails, it has crashed.
    const run = (): number => {
      const cause = durable.failure;
      if (this.cell === cell)
        supervisor.childEnded(this, cause ? { type: 'error', cause } : reason);
      return 1;
    };
    supervisor.scope.ledger?.afterCommit(() => supervisor.scope.queue.post({ run }));
  }

  /** Takes leave of an incarnation that has ended. */
  detach(reason: ExitReason): void {
    const { asks, watchers, inspection } = this.supervisor.scope;
    this.#disarm();
    this.durable?.ended(reason);
    collectMail(this);
    if (asks.pending > 0) asks.ended(this.path);
    this.finished = reason.type === 'normal' ? this.snapshot : undefined;
    this.aborted = this.finished ? undefined : lastSnapshot(this.snapshot, reason);
    if (isAbnormal(reason) && this.status === 'running' && this.cell)
      this.crashed = beforeCrash(this.snapshot);
    this.cell = undefined;
    this.placed = undefined;
    this.nested = undefined;
    if (!inspection.isEmpty) inspection.stopped(this, exitReasonJson(this.path, reason));
    if (watchers.isEmpty || !watchers.has(this.path)) return;
    const { path, incarnation } = this;
    watchers.emit({ type: 'down', path, incarnation, reason: exitReasonJson(path, reason) });
  }

  /** It is not running, and is not to be started. */
  cancelRestart(): void {
    this.#disarm();
    this.undecided = undefined;
    if (this.status !== 'stopped') this.enter('stopped');
  }

  settle(outcome: ChildOutcome): void {
    const { waiters } = this;
    if (!waiters) return;
    this.waiters = undefined;
    for (const waiter of waiters) waiter(outcome);
  }

  /** Sets its one deadline; `act` runs from the run queue. */
  arm(delayMs: number, act: () => void, readiness?: Subscription): void {
    const { clock, queue } = this.supervisor.scope;
    const run = (): number => {
      if (this.#wait !== wait) return 0;
      this.#wait = undefined;
      readiness?.unsubscribe();
      act();
      return 1;
    };
    this.#disarm();
    const wait = { timer: clock.setTimeout(() => queue.post({ run }), delayMs), readiness };
    this.#wait = wait;
  }

  /** Ends whatever it was waiting for. */
  #disarm(): void {
    const wait = this.#wait;
    if (!wait) return;
    this.#wait = undefined;
    this.supervisor.scope.clock.clearTimeout(wait.timer);
    wait.readiness?.unsubscribe();
  }
}

/** An actor that could not be made has no snapshot, and the mirror of a thread does not know of its end. */
function lastSnapshot(last: Snapshot<unknown> | undefined, reason: ExitReason): Snapshot<unknown> {
  if (reason.type === 'error' && last?.status !== 'error')
    return { ...last, status: 'error', output: undefined, error: reason.cause };
  if (last && last.status !== 'active') return last;
  return { ...last, status: 'stopped', output: undefined, error: undefined };
}

/** XState writes the children of an actor into the snapshot that it starts from. */
function copyOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOf);
  if (typeof value !== 'object' || value === null) return value;
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, copyOf(part)]));
}

const startTimedOut = (path: string, startTimeoutMs: number): Error =>
  supervisorError(
    'MESH_ERR_SUPERVISOR_START_TIMED_OUT',
    `${path} was started and not ready after ${startTimeoutMs} ms.`,
    { details: { path, startTimeoutMs } },
  );
