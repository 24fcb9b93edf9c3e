/** Tracks the senders that are waiting for an event to be committed. */
import type { EventObject } from 'xstate';
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import type { IgnoredEvent } from '../delivery/ignored-events.ts';
import { journalError } from './errors.ts';

/** Options for `sendDurably`. */
export interface SendDurably {
  /**
   * An idempotency key. Events with the same ID are applied only once. An event is refused if its ID
   * belongs to an event of another type.
   */
  readonly id?: string;
  /** How long to wait for the commit, in milliseconds. Default: 5000. */
  readonly timeoutMs?: number;
  /**
   * With `applied`, the call resolves after the actor's step is committed, and its result has
   * `isHandled`. With `stored`, a call to a keyed actor resolves once the event is in its mailbox.
   * Default: `stored`.
   */
  readonly until?: 'stored' | 'applied' | undefined;
  /**
   * A `pg` client that is connected to the journal's database. The event is stored in the client's
   * transaction, so it is delivered only if that transaction commits. The recipient must be a keyed
   * actor in PostgreSQL. A pool is refused. Any other object with this `query` method, such as a
   * TypeORM `EntityManager`, is refused unless it is in a transaction.
   */
  readonly client?:
    | { query(text: string, values: unknown[]): Promise<{ readonly rows: readonly unknown[] }> }
    | undefined;
}

/** The part of a `pg` client that `sendDurably` uses. */
export type SqlClient = NonNullable<SendDurably['client']>;

/** A commit takes milliseconds, but a restarting child may take seconds. */
export const SEND_TIMEOUT_MS_DEFAULT = 5000;

/** The result of `sendDurably`. */
export interface DurableReceipt {
  /** True if an event with this ID had already been applied, so this one was ignored. */
  readonly isDuplicate: boolean;
  /**
   * With `until: 'applied'`, whether a transition took the event. A duplicate reports the result of
   * the first attempt, or undefined if that attempt had neither `until: 'applied'` nor a `client`.
   */
  readonly isHandled?: boolean | undefined;
  /** With `until: 'applied'`, the revision of a keyed actor that includes the step. */
  readonly rev?: number | undefined;
}

/** Throws `MESH_ERR_JOURNAL_EVENT_REFUSED` for an invalid `until`. */
export function isUntilApplied(path: string, { until = 'stored', client }: SendDurably): boolean {
  if (until === 'stored') return false;
  if (until !== 'applied') throw eventRefused(path, 'until_is_not_stored_or_applied');
  // The event would wait for the caller's transaction, and the transaction for the event.
  if (client !== undefined) throw eventRefused(path, 'client_cannot_wait_until_applied');
  return true;
}

/** An event in flight, tracked by object identity. */
export interface AwaitedEvent {
  readonly path: string;
  readonly id: string | undefined;
  /** A monotonic time. */
  readonly deadlineMs: number;
  /** The sender has timed out. If the event is handled later, its ID is still recorded. */
  isLate?: boolean;
  /**
   * For a message from a durable actor: the journal note that the commit deletes, and a function
   * that returns it to the outbox.
   */
  readonly storedMessage?: { readonly note: string; requeue(): void };
  /** Gets the snapshot that the event meets. If it returns false, the event is consumed without a step. */
  admits?: (snapshot: unknown) => boolean;
  /** Called just before the step, with whether a transition will take the event. */
  onStep?: (isHandled: boolean, snapshot: unknown) => void;
  /** Called after the step, if the machine had no transition for the event. */
  onIgnored?(ignored: IgnoredEvent): void;
  resolve(receipt: DurableReceipt): void;
  reject(error: unknown): void;
}

type Refuse = (awaited: AwaitedEvent, reason: string) => void;

/** The maximum number of events per tree that may be waiting for a commit. */
export const AWAITED_MAX = 1_000_000;

/**
 * Checks deadlines in batches, so that 100,000 pending events do not need 100,000 timers. A timeout
 * may therefore be reported up to 100 ms late.
 */
export class Acknowledgements {
  readonly #clock: Clock;
  readonly #awaited = new Map<EventObject, AwaitedEvent>();
  /**
   * The newest event, which `#awaited` lacks. Most events are taken before the next one is added,
   * and a map allocates a new table whenever it becomes empty.
   */
  #newestEvent: EventObject | undefined = undefined;
  #newest: AwaitedEvent | undefined = undefined;
  /** Timed-out events that have an ID and are still in a mailbox, by path and ID. */
  readonly #late = new Map<string, AwaitedEvent>();
  readonly #refuse: Refuse;
  #timer: TimerId;
  #isArmed = false;

  constructor(clock: Clock, refuse: Refuse) {
    this.#refuse = refuse;
    this.#clock = clock;
  }

  get size(): number {
    return this.#awaited.size + (this.#newest ? 1 : 0);
  }

  add(event: EventObject, awaited: AwaitedEvent): void {
    this.#all();
    this.#newestEvent = event;
    this.#newest = awaited;
    if (!this.#isArmed && !awaited.storedMessage) this.#arm();
  }

  #all(): ReadonlyMap<EventObject, AwaitedEvent> {
    if (this.#newestEvent && this.#newest) this.#awaited.set(this.#newestEvent, this.#newest);
    this.#newestEvent = this.#newest = undefined;
    return this.#awaited;
  }

  get(event: EventObject): AwaitedEvent | undefined {
    if (event === this.#newestEvent) return this.#newest;
    return this.#awaited.size === 0 ? undefined : this.#awaited.get(event);
  }

  /** Stops tracking the event and returns its waiter. */
  take(event: EventObject): AwaitedEvent | undefined {
    const awaited = this.get(event);
    if (event === this.#newestEvent) this.#newestEvent = this.#newest = undefined;
    else if (awaited) this.#awaited.delete(event);
    if (awaited?.isLate && this.#late.get(keyOf(awaited)) === awaited)
      this.#late.delete(keyOf(awaited));
    return awaited;
  }

  /** Rejects the waiter of an undeliverable event. */
  refuse(event: EventObject, reason: string): void {
    const awaited = this.take(event);
    if (!awaited) return;
    // An earlier attempt may still be applied, so "not applied" could turn out to be false.
    if (awaited.id !== undefined && this.#late.has(keyOf(awaited)))
      awaited.reject(timedOut(awaited.path));
    else this.#refuse(awaited, reason);
  }

  /**
   * Handles an event that an incarnation left unread. Returns true if the outbox owns it and will
   * redeliver it.
   */
  requeue(event: EventObject): boolean {
    if (!this.get(event)?.storedMessage) return false;
    this.take(event)?.storedMessage?.requeue();
    return true;
  }

  /** Rejects all waiters, because there will be no more commits. */
  close(): void {
    if (this.#isArmed) this.#clock.clearTimeout(this.#timer);
    this.#isArmed = false;
    for (const event of this.#all().keys()) this.refuse(event, 'ended');
  }

  #arm(): void {
    this.#isArmed = true;
    this.#timer = this.#clock.setTimeout(() => this.#sweep(), 100);
  }

  #sweep(): void {
    this.#isArmed = false;
    const nowMs = this.#clock.monotonicNow();
    let isAwaited = false;
    for (const awaited of this.#all().values()) {
      if (awaited.isLate || awaited.storedMessage) continue;
      if (awaited.deadlineMs > nowMs) {
        isAwaited = true;
        continue;
      }
      awaited.isLate = true;
      if (awaited.id !== undefined) this.#late.set(keyOf(awaited), awaited);
      awaited.reject(timedOut(awaited.path));
    }
    if (isAwaited) this.#arm();
  }
}

const keyOf = ({ path, id }: AwaitedEvent): string => `${path}//${id}`;

/** The `details.reason` of an event that has the ID of another event, and so is not a retry. */
export const ID_REUSED = 'id_reused';
export const ID_REUSED_CAUSE = 'its id belongs to an event of another type';

const NOT_RUNNING = 'Check its status with `whichChildren`, and send the event again once it runs.';

/** A `details.reason` that is missing here already reads as a sentence. */
const CAUSES: Readonly<Record<string, string>> = {
  not_found: 'no actor has this path',
  supervisor: 'this is the path of a supervisor, which accepts no events',
  no_such_child: 'the actor has no running child machine with this id',
  not_running: 'the actor is not running',
  stopping: 'the actor is stopping',
  unhandled: 'the actor exited before it handled the event',
  dropped: "the actor's `mailbox` option dropped it",
  ended: 'the tree or the actor has stopped',
  finished: 'the actor has finished',
  deleted: 'the actor was deleted while the event waited',
  dead_letter: 'it became a dead letter',
  set_aside: 'the actor is suspended',
  mailbox_full: "the actor's mailbox is full",
  too_many: 'too many events are waiting to be committed',
  not_durable: 'the actor is not durable',
  in_thread: 'the actor runs in a thread, so it is not durable',
  no_journal: 'the tree has no journal',
  [ID_REUSED]: ID_REUSED_CAUSE,
};

const HINTS: Readonly<Record<string, string>> = {
  not_found:
    "Use the full path from the root's id, as in ROOT/CHILD or ROOT/SUPERVISOR/KEY. `tree.describe()` lists the paths.",
  supervisor: "Add a child's id to the path, or a key for a keyed supervisor, as in shop/order/42.",
  no_such_child:
    'Check the ids after `//` and the state of the actor. A key cannot contain a slash.',
  not_running: NOT_RUNNING,
  stopping: NOT_RUNNING,
  unhandled: NOT_RUNNING,
  dropped: 'Send the event again, or change `mailbox` in the child spec.',
  ended:
    'Await your events before you call `tree.stop()`, or send the event again after the restart.',
  finished: 'Use a new key, or delete the actor with `cluster delete` to start it from scratch.',
  deleted: 'Send the event with a new `id` to start a new actor.',
  dead_letter: 'Fix the cause that `cluster dead-letters` shows, and run `cluster replay`.',
  set_aside: 'See the cause with `journal show`, and run `journal retry` or `journal repair`.',
  mailbox_full: 'Send the event again later, or raise `mailbox.capacity` in the child spec.',
  too_many: 'Await earlier events, and then send this event again.',
  not_durable: "Set `resume: 'snapshot'` in its child spec, or use `send`.",
  in_thread: "Remove `placement: 'thread'` from its child spec, or use `send`.",
  no_journal: 'Pass `journal` to `startTree`, or use `send`.',
  id_is_not_a_string: 'Pass a string as `id`.',
  id_is_reserved: 'Use another `id`, such as a UUID.',
  [ID_REUSED]: 'Give each event its own `id`, such as `refund:42` beside `payment:42`.',
  until_is_not_stored_or_applied: "Set `until` to 'stored' or 'applied'.",
  client_cannot_wait_until_applied: 'Remove `until` or `client`.',
  client_needs_a_keyed_actor_in_postgres: 'Check the path and the journal, or remove `client`.',
  client_is_not_a_pg_client: 'Pass an object whose `query(text, values)` resolves to `{ rows }`.',
};

/** The error for an event that could not be stored. */
export function eventRefused(
  path: string,
  reason: string,
  hint = HINTS[reason],
  why?: string,
): CodedError {
  const cause = CAUSES[reason] ?? reason.replaceAll('_', ' ');
  return journalError(
    'MESH_ERR_JOURNAL_EVENT_REFUSED',
    `An event for ${path} was not applied: ${cause}.${why ? ` ${why}` : ''}`,
    { details: { path, reason }, ...(hint && { hint }) },
  );
}

export const timedOut = (path: string): CodedError =>
  journalError(
    'MESH_ERR_JOURNAL_EVENT_TIMED_OUT',
    `An event for ${path} was not committed in time.`,
    { details: { path } },
  );
