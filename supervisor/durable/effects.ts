/**
 * Runs a durable actor's effects after their commit, when XState would have run them within the step.
 * An effect still sees the end of its own step. If another event overtakes one that it sends, the tree warns.
 */
import type { EventObject, Snapshot } from 'xstate';
import { runningPromiseIn } from '../calls/grace.ts';
import type { Cell } from '../delivery/cell.ts';
import { isResumeCommand } from '../delivery/commands.ts';
import { FAILED_STEPS } from '../inspection/inspection.ts';
import type { ActorStopped } from '../inspection/inspection.types.ts';
import { invariants } from '../invariants.ts';
import { REPLY_BUILDERS } from '../reply.ts';
import type { ActorHost } from '../xstate/adapter.ts';
import { snapshotOf } from '../xstate/internals.ts';
import { internals, isOwn, perform, type CustomAction } from '../xstate/shape.ts';
import { mayHandle } from '../xstate/wildcards.ts';
import type { DurableActor } from './durable-actor.ts';
import type { JournalWrite } from './journal.ts';

/** A list of the snapshots that later steps have replaced. Only waiting effects keep it alive. */
interface Change {
  readonly cell: Cell | undefined;
  readonly before: Snapshot<unknown> | undefined;
  next: Change | undefined;
}

export interface DeferredEffect {
  /** The actor that fails if the effect throws. */
  readonly cell: Cell;
  readonly run: () => void;
  /** For a message, the journal entry that the commit writes. */
  readonly write?: JournalWrite;
  /** Set if the effect runs the user's code. */
  readonly request?: Request;
}

interface Request {
  readonly kind: 'action' | 'listener for' | 'start of';
  readonly name: string;
  /** The type of an action's event, which helps to find an inline action. */
  readonly on: string | undefined;
  /** Its place among the events of the actor's machines, as in `Cell.moment`. */
  moment: number;
  readonly step: number;
  /** The end of its step. */
  readonly end: Change;
  readonly handled: ActorStopped['failedStep'];
}

/** The event that each machine of an inspected tree has received last, and its snapshot at that time. */
const HANDLED = new WeakMap<Cell, ActorStopped['failedStep']>();
const isInspected = ({ host }: Cell): boolean =>
  Boolean((host as ActorHost).inspection ?? (host as ActorHost).skipping);

export class Effects {
  readonly #actor: DurableActor;
  /** Counts the events that the machines handle, and the effects that they request. */
  #moment = 0;
  #running: Request | undefined = undefined;
  #afterAction: (() => void)[] | undefined = undefined;
  /** The effects that have sent each queued event, oldest first. */
  #senders: WeakMap<EventObject, Request[]> | undefined = undefined;
  /** Set from an event that an effect has sent until the end of its step. */
  #late: { readonly type: string; readonly sender: Request; readonly since: number } | undefined =
    undefined;
  #stepEnd: Change | undefined = undefined;
  #lastChange: Change | undefined = undefined;

  constructor(actor: DurableActor) {
    this.#actor = actor;
  }

  get isInAction(): boolean {
    return this.#running?.kind === 'action';
  }

  /** Whether a waiting effect may be meant for a callback that the running step stops. */
  get mayReachCallback(): boolean {
    const { commit, data } = this.#actor;
    if (commit.hasEarlierEffects) return true;
    return commit.open.effects.some(
      ({ request }) => request && (request.step < data.step || request.kind === 'listener for'),
    );
  }

  deferAction(cell: Cell, action: CustomAction): Request | undefined {
    const { exec, info, type } = action;
    const buildReply = exec && REPLY_BUILDERS.get(exec);
    if (!buildReply)
      return this.defer(
        cell,
        'action',
        type,
        () => this.#perform(cell, action),
        eventTypeOf(action),
      );

    // A reply to another process is committed as a message, together with the state that produced it.
    const { replyTo } = (info as { event: { replyTo?: unknown } }).event;
    if (typeof replyTo !== 'string') return undefined;
    const isCommitted = this.#actor.commitsMessagesTo(replyTo);
    if (!isCommitted) return this.defer(cell, 'action', type, () => perform(action));
    this.#actor.commitMessage(cell, replyTo, buildReply(info as never));
    return undefined;
  }

  /** Runs the user's code after the commit, in the present asynchronous context. */
  defer(cell: Cell, kind: Request['kind'], name: string, code: () => void, on?: string): Request {
    this.#actor.steps.finalize();
    const late = this.#late;
    // The direct reaction to a late event belongs to that event's moment.
    const moment = late?.since === this.#moment ? late.sender.moment : ++this.#moment;
    const end = (this.#stepEnd ??= changeOf(undefined));
    const context = cell.host.capture();
    const run = context ? () => context.runInAsyncScope(code) : code;
    const handled = kind === 'action' && isInspected(cell) ? HANDLED.get(cell) : undefined;
    const request = { kind, name, on, moment, step: this.#actor.data.step, end, handled };
    this.#actor.addEffect(cell, run, request);
    return request;
  }

  /** Notes that XState would run this earlier request now. */
  placeNow(request: Request | undefined): void {
    if (request) request.moment = ++this.#moment;
  }

  /** What the effects send to an actor that has waited for them comes before its other events. */
  runAll(effects: readonly DeferredEffect[]): void {
    const { data, life } = this.#actor;
    const top = life.startingCallbacks > 0 ? life.cell : undefined;
    const rejoin = top?.setAsideFrom(
      ({ source, event }) => !isOwn(source, top.actor) && !this.#senders?.get(event)?.length,
    );

    data.beforeEffects();
    for (const effect of effects) {
      if (effect.request) data.showStep(effect.request.step);
      if (effect.request?.kind !== 'action') data.checkActions();
      this.#run(effect);
    }
    rejoin?.();
  }

  #run({ cell, run, request }: DeferredEffect): void {
    const { persistence, turns, path } = this.#actor;
    invariants.check(!turns.isOpen, 'An effect runs within a turn.', path);
    const outer = this.#running;
    this.#running = request;
    try {
      persistence.host.run(cell, run);
      const tasks = this.#afterAction;
      this.#running = this.#afterAction = undefined;
      if (tasks) for (const task of tasks) persistence.host.run(cell, task);
    } catch (error) {
      this.#running = this.#afterAction = undefined;
      if (cell.parent && request?.kind === 'action')
        this.#actor.warn(
          'throws',
          `The action "${request.name}" of ${cell.path} on ${request.on} threw after the commit, so the rest of its step has already happened. To fail the whole step, throw in a guard or an \`assign\`.`,
        );
      this.fail(cell, error, request?.handled);
    } finally {
      this.#running = outer;
    }
  }

  /** A restart would restore the same state, so it is not worth aborting a promise. */
  fail(cell: Cell, error: unknown, step?: ActorStopped['failedStep']): void {
    const { host } = this.#actor.persistence;
    const isSpared = !cell.parent && !cell.exit && (runningPromiseIn(cell) ?? cell) !== cell;
    if (cell.exit || isSpared) return host.reportStrayError(cell.path, error);
    if (step) FAILED_STEPS.set(cell.owner ?? cell, step);
    host.fail(cell, error);
  }

  #perform(cell: Cell, action: CustomAction): void {
    const { data } = this.#actor;
    const snapshot = this.earlierSnapshotOf(cell) ?? snapshotOf(cell.actor);
    data.beforeAction(cell, action.type, (snapshot as { context?: unknown }).context);
    data.beforeAction(cell, action.type, (action.info as { context: unknown }).context);
    let result: unknown;
    perform({ ...action, exec: (info, params) => (result = action.exec?.(info, params)) });
    if (result instanceof Promise) data.checkWhenSettled(result, cell, action.type);
  }

  /** Runs `code` when the running effect has returned. */
  afterAction(code: () => void): void {
    (this.#afterAction ??= []).push(code);
  }

  afterBatch(): void {
    const { commit, data, life } = this.#actor;
    if (!commit.hasWaitingEffects) this.#lastChange = this.#stepEnd = undefined;
    data.afterEffects();
    if (life.cell?.isHeld && life.startingCallbacks === 0) life.cell.release();
  }

  /** Returns the snapshot that the running effect sees, if a later step has replaced it. */
  earlierSnapshotOf(cell: Cell): Snapshot<unknown> | undefined {
    for (let change = this.#running?.end; change !== undefined; change = change.next)
      if (change.cell === cell) return change.before;
    return undefined;
  }

  /** Calls `code` as if no effect were running. */
  inPresent<Result>(code: () => Result): Result {
    const running = this.#running;
    this.#running = undefined;
    try {
      return code();
    } finally {
      this.#running = running;
    }
  }

  /** Called for each input of one of the actor's machines. */
  posted(event: EventObject): void {
    if (this.#running === undefined) return;
    const senders = (this.#senders ??= new WeakMap()).get(event);
    if (senders) senders.push(this.#running);
    else this.#senders.set(event, [this.#running]);
  }

  /** Called for an event that comes too late, because another one has finished its machine. */
  missed(cell: Cell, event: EventObject): void {
    const sender = this.#senders?.get(event)?.shift() ?? this.#running;
    const isLate = sender !== undefined && cell.moment > sender.moment;
    const isDone = snapshotOf(cell.actor).status === 'done';
    if (isLate && isDone && mayHandle(internals(cell.actor).logic, event.type))
      this.overtaken(event.type, sender);
  }

  beginStep(): void {
    if (this.#stepEnd !== undefined) this.#append(this.#stepEnd);
    this.#stepEnd = this.#late = undefined;
  }

  /** Called before a machine handles an event. */
  beforeEvent(cell: Cell, event: EventObject): void {
    if (isInspected(cell)) HANDLED.set(cell, { event, snapshot: snapshotOf(cell.actor) });
    // Until an effect is requested, nothing can be late.
    if (this.#moment > 0) this.#place(cell, event);
  }

  #place(cell: Cell, event: EventObject): void {
    this.beforeChange(cell);
    const sentBy = this.#senders?.get(event)?.shift();
    if (sentBy) this.#late = { type: event.type, sender: sentBy, since: ++this.#moment };
    // The place of an event does not matter if the machine always ignores it, or XState would not send it.
    if (!mayHandle(internals(cell.actor).logic, event.type) || isResumeCommand(event)) return;

    const late = this.#late;
    if (late === undefined) {
      cell.moment = ++this.#moment;
      return;
    }

    const { sender, since, type } = late;
    if (cell.moment > sender.moment && cell.moment < since) this.overtaken(type, sender);
    const isDirect = since === this.#moment && cell.moment !== sender.moment;
    cell.moment = isDirect ? sender.moment : ++this.#moment;
  }

  /** Warns that another event has come before one that an effect has sent. */
  overtaken(type: string, sender = this.#running): void {
    if (!sender) return;
    const { kind, name, on } = sender;
    const remedy =
      kind === 'start of'
        ? 'Send the event with `raise` on entry instead, or make sure that the order does not matter.'
        : 'Use `raise` or `sendTo` instead.';
    this.#actor.warn(
      `late ${kind} ${kind === 'action' ? name : ''}`,
      `In ${this.#actor.path}, the ${kind} "${name}"${on ? ` on ${on}` : ''} sent ${type} after the commit, so another event came first. XState would keep their order. ${remedy}`,
    );
  }

  /** Called before a machine's snapshot is replaced. */
  beforeChange(cell: Cell): void {
    if (this.#lastChange !== undefined) this.#append(changeOf(cell));
  }

  #append(change: Change): void {
    if (this.#lastChange !== undefined) this.#lastChange.next = change;
    this.#lastChange = change;
  }
}

const eventTypeOf = ({ info }: CustomAction): string => (info as { event: EventObject }).event.type;

const changeOf = (cell: Cell | undefined): Change => ({
  cell,
  before: cell && snapshotOf(cell.actor),
  next: undefined,
});
