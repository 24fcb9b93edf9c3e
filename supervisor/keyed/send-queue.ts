/**
 * Queues the messages that a process sends from outside a keyed actor. Only one batch is in flight
 * at a time, which preserves their order for each recipient.
 */
import type { EventObject } from 'xstate';
import { withTimeout, type TimerId } from '../../machines/kernel/clock.ts';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import {
  ID_REUSED,
  eventRefused,
  timedOut,
  type DurableReceipt,
  type SqlClient,
} from '../durable/acknowledgements.ts';
import { journalError } from '../durable/errors.ts';
import { eventJsonOf } from '../durable/plain-json.ts';
import type { LossPolicy } from '../durable/stored-errors.ts';
import { DirectRequest } from './direct-request.ts';
import { Backlog } from './backlog.ts';
import { clusterError } from './errors.ts';
import { textBytes } from './heap-size.ts';
import { LockedRecipients } from './locked-recipients.ts';
import { Loop, type ClusterScope } from './loop.ts';
import type { Account } from './memory-budget.ts';
import { BATCH_CHARS_MAX, BATCH_MAX, IdLocked, type Message, type PostedMessage } from './store.ts';

export const MESSAGE_CHARS_MAX = 1024 * 1024;
/** The ID and the path together must fit in a database index. */
const ID_CHARS_MAX = 256;
const QUEUED_MAX = 100_000;
const QUEUED_BYTES_MAX = 256 * 1024 * 1024;
/** A queued message without its text: the object, its callbacks and its sender's promise. */
const MESSAGE_BYTES = 500;
/** Deadlines are checked in batches, so that all messages share one timer. */
const SWEEP_MS = 100;
/** The pause between two counts of a long queue, in which other work can run. */
const CATCH_UP_MS = 1;
/** How long an application's transaction waits for a read that a pooler may queue behind it. */
const REUSE_CHECK_MS = 1000;

export interface OutgoingMessage extends PostedMessage {
  /** The maximum number of messages that may be queued for the recipient. */
  readonly capacity: number;
  /** A monotonic time. After it the sender stops waiting, but the message stays queued. */
  deadlineMs: number;
  /** Set for a request whose caller waits in this process. */
  readonly replyTo?: string | undefined;
  /** Handles an ID that belongs to an event of another type. By default, the message is rejected. */
  onReuse?(): void;
  resolve(receipt: DurableReceipt): void;
  reject(error: CodedError): void;
}

/** How the send queue hands a request to this process's owner, and returns its reply. */
export interface DirectPath {
  offer(request: DirectRequest): void;
  deliver(reply: Message): void;
}

export class SendQueue {
  readonly #scope: ClusterScope;
  readonly #direct: DirectPath;
  readonly #loop: Loop;
  readonly #backlog: Backlog;
  readonly #account: Account;
  readonly #locked: LockedRecipients;
  /** The latest admission of each client. The next one waits for it, which keeps the client's order. */
  readonly #admissions = new WeakMap<SqlClient, Promise<unknown>>();
  /** The queued messages, including the batch in flight. */
  #messages: OutgoingMessage[] = [];
  #batch = 0;
  #sweep: TimerId;
  #onEmpty: (() => void) | undefined;

  constructor(scope: ClusterScope, direct: DirectPath) {
    this.#scope = scope;
    this.#direct = direct;
    this.#account = scope.memory.open();
    this.#loop = new Loop(scope, 'outbox', () => this.#turn());
    this.#backlog = new Backlog(scope, this.#loop);
    this.#locked = new LockedRecipients(scope);
  }

  /** An empty queue accepts a message, so that another tree's queue cannot block it. */
  get #isFull(): boolean {
    const { length } = this.#messages;
    if (length >= QUEUED_MAX || this.#account.bytes >= QUEUED_BYTES_MAX) return true;
    return length > 0 && this.#scope.memory.isQueueFull;
  }

  #charge(bytes: number): void {
    const before = this.#account.bytes;
    this.#account.charge(bytes);
    this.#scope.memory.queuedBytes += this.#account.bytes - before;
  }

  /** Returns false if the message was rejected immediately. */
  add(message: OutgoingMessage): boolean {
    if (this.#isFull) {
      const reason = `${this.#messages.length} events are waiting to be stored`;
      message.reject(refused('MESH_ERR_CLUSTER_OUTBOX_FULL', message.path, reason));
      return false;
    }
    this.#messages.push(message);
    this.#charge(bytesOf(message));
    if (message.deadlineMs < Infinity) this.#arm();
    if (this.#messages.length === 1 || !this.#locked.isEmpty) this.#loop.wake();
    return true;
  }

  /**
   * Stores a message in the application's transaction. It needs no other connection, because the
   * application's transactions may hold all connections of a pooler.
   */
  async addWith(client: SqlClient, message: OutgoingMessage): Promise<void> {
    const { store, clock } = this.#scope;
    let isLate = false;
    const rows = async (sql: string, values: unknown[]): Promise<readonly unknown[]> => {
      // After a timeout, the application may have passed the client on, so it must not be used any more.
      if (isLate) throw timedOut(message.path);
      const result = await client.query(sql, values);
      // TypeORM returns the rows themselves.
      return Array.isArray(result) ? result : (result?.rows ?? []);
    };
    const transaction = { isConnection: 'connectionParameters' in client, rows };

    const admit = () =>
      this.#backlog.admitWith(message, (scannedMax) =>
        store.countWith!(transaction, message, scannedMax),
      );
    const admission = (this.#admissions.get(client) ?? Promise.resolve()).then(admit, admit);
    this.#admissions.set(client, admission);

    const post = async (): Promise<DurableReceipt> => {
      if (!(await admission)) throw mailboxFull(message);
      const { isDuplicate, isReused } = await store.postWith!(transaction, message);
      if (isReused ?? (await this.#isSoonFoundReused(message)))
        throw eventRefused(message.path, ID_REUSED);
      return { isDuplicate };
    };

    const leftMs = Math.max(0, message.deadlineMs - clock.monotonicNow());
    const receipt = await withTimeout(clock, leftMs, post());
    isLate = true;
    if (receipt) message.resolve(receipt);
    else this.#timeOut(message);
  }

  /** For a client that may not read IDs. If the answer is late, the event counts as a duplicate. */
  async #isSoonFoundReused(message: OutgoingMessage): Promise<boolean> {
    const { clock, report } = this.#scope;
    const check = this.#reusedAmong([message]).then(({ size }) => size > 0);
    const waitMs = Math.min(REUSE_CHECK_MS, (message.deadlineMs - clock.monotonicNow()) / 2);
    const isReused = await withTimeout(clock, Math.max(0, waitMs), check);
    if (isReused === undefined)
      void check.then((wasReused) => wasReused && report(eventRefused(message.path, ID_REUSED)));
    return isReused ?? false;
  }

  /** Returns the duplicates whose ID belongs to an event of another type. */
  async #reusedAmong(duplicates: readonly OutgoingMessage[]): Promise<Set<OutgoingMessage>> {
    const read = () => this.#scope.store.reusedIds(duplicates);
    const indexes = await this.#loop.retry('Reading event ids', read);
    return new Set(indexes.map((at) => duplicates[at] as OutgoingMessage));
  }

  async drained(): Promise<void> {
    if (this.#messages.length > 0) await new Promise<void>((resolve) => (this.#onEmpty = resolve));
  }

  stop(): void {
    this.#loop.stop();
    this.#scope.clock.clearTimeout(this.#sweep);
    this.#charge(-this.#account.bytes);
    this.#account.close();
    for (const message of this.#messages.splice(0)) this.#timeOut(message);
  }

  async #turn(): Promise<number> {
    const chosen = this.#locked.isEmpty ? undefined : this.#locked.choose(this.#messages);
    const batch = firstBatchOf(chosen?.messages ?? this.#messages);
    if (batch.length === 0) {
      if (chosen) return this.#locked.delayMs;
      this.#onEmpty?.();
      if (!this.#backlog.isBehind) return Infinity;
      await this.#backlog.overflowOf([]);
      return CATCH_UP_MS;
    }
    if (batch.length === 1 && (await this.#applyDirectly(batch[0] as OutgoingMessage))) return 0;

    const admitted = await this.#admit(batch);
    const [unique, repeated] = splitRepeated(admitted);
    const known = await this.#post(unique);
    if (known === 'locked') {
      this.#remove(batch.filter((message) => !admitted.includes(message)));
      this.#locked.add(admitted, chosen?.group);
      return 0;
    }

    const duplicates = new Set([...known.map((at) => unique[at] as OutgoingMessage), ...repeated]);
    const reused = duplicates.size > 0 ? await this.#reusedAmong([...duplicates]) : duplicates;

    this.#remove(batch);
    for (const message of admitted)
      if (!reused.has(message)) message.resolve({ isDuplicate: duplicates.has(message) });
      else if (message.onReuse) message.onReuse();
      else message.reject(eventRefused(message.path, ID_REUSED));
    this.#scope.posted(unique);
    return 0;
  }

  /** Returns the indexes of the messages whose ID was already known. */
  #post(messages: readonly OutgoingMessage[]): Promise<readonly number[] | 'locked'> {
    const { store, inbox } = this.#scope;
    const number = ++this.#batch;
    let mayBeStored = false;
    return this.#loop.retry('Storing messages', async () => {
      try {
        return await store.post(inbox, number, messages);
      } catch (error) {
        if (error instanceof IdLocked && !mayBeStored) return 'locked';
        // This attempt may still take effect, so the batch must keep its number and its messages.
        mayBeStored = true;
        throw error;
      }
    });
  }

  /** The messages must be in the order of the queue. */
  #remove(messages: readonly OutgoingMessage[]): void {
    this.#charge(-messages.reduce((sum, message) => sum + bytesOf(message), 0));
    const isFront = this.#messages[messages.length - 1] === messages.at(-1);
    if (isFront) this.#messages.splice(0, messages.length);
    else {
      const removed = new Set(messages);
      this.#messages = this.#messages.filter((message) => !removed.has(message));
    }
  }

  /** Later messages wait meanwhile, so that they cannot overtake a request that must be stored after all. */
  async #applyDirectly(message: OutgoingMessage): Promise<boolean> {
    const { path, event, replyTo } = message;
    if (replyTo === undefined) return false;
    const condition = { path, sender: this.#scope.inbox, batch: ++this.#batch };
    const request = new DirectRequest(event, replyTo, condition);
    this.#direct.offer(request);
    if (!(await request.isApplied(this.#loop))) return false;
    this.#remove([message]);
    for (const reply of request.replies) this.#direct.deliver(reply);
    return true;
  }

  /** Rejects the messages whose mailbox is full. */
  async #admit(batch: readonly OutgoingMessage[]): Promise<readonly OutgoingMessage[]> {
    const overflow = new Set(await this.#backlog.overflowOf(batch));
    for (const message of overflow) message.reject(mailboxFull(message));
    return overflow.size === 0 ? batch : batch.filter((message) => !overflow.has(message));
  }

  #arm(): void {
    const { clock } = this.#scope;
    this.#sweep ??= clock.setTimeout(() => {
      this.#sweep = undefined;
      const nowMs = clock.monotonicNow();
      for (const message of this.#messages)
        if (message.deadlineMs <= nowMs) this.#timeOut(message);
        else if (message.deadlineMs < Infinity) this.#arm();
    }, SWEEP_MS);
  }

  #timeOut(message: OutgoingMessage): void {
    const { path } = message;
    const text = `An event for ${path} was not stored in time.`;
    const options = { cause: this.#loop.failure, details: { path } };
    message.deadlineMs = Infinity;
    message.reject(journalError('MESH_ERR_JOURNAL_EVENT_TIMED_OUT', text, options));
  }
}

const bytesOf = ({ event }: OutgoingMessage): number => MESSAGE_BYTES + textBytes(event);

const mailboxFull = ({ path, capacity }: OutgoingMessage): CodedError =>
  refused('MESH_ERR_CLUSTER_MAILBOX_FULL', path, `${capacity} events are already waiting for it`);

function firstBatchOf(messages: readonly OutgoingMessage[]): OutgoingMessage[] {
  const batch: OutgoingMessage[] = [];
  let chars = 0;
  for (const message of messages) {
    chars += message.event.length;
    if (batch.push(message) === BATCH_MAX || chars >= BATCH_CHARS_MAX) break;
  }
  return batch;
}

/** Separates out messages that repeat an earlier ID for the same actor in this batch. */
function splitRepeated(
  batch: readonly OutgoingMessage[],
): [unique: OutgoingMessage[], repeated: OutgoingMessage[]] {
  const unique: OutgoingMessage[] = [];
  const repeated: OutgoingMessage[] = [];
  const seen = new Set<string>();
  for (const message of batch) {
    const key = message.id && `${message.path}/${message.id}`;
    (key && seen.has(key) ? repeated : unique).push(message);
    if (key) seen.add(key);
  }
  return [unique, repeated];
}

/** Serializes an event for storage. Throws `MESH_ERR_CLUSTER_LETTER_INVALID`. */
export function serializeEvent(
  path: string,
  event: EventObject,
  pathOf: (value: object) => string | undefined,
  policy: LossPolicy,
): string {
  let text: string;
  try {
    text = eventJsonOf(path, event, pathOf, policy);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    const { at, found } = error.details as { at: string; found: string };
    throw refused('MESH_ERR_CLUSTER_LETTER_INVALID', path, `${at || 'the event'} is ${found}`);
  }
  if (text.length > MESSAGE_CHARS_MAX) throw messageTooLarge(path, text);
  return text;
}

/**
 * Serializes an ID as JSON, which has no control characters. Throws
 * `MESH_ERR_CLUSTER_LETTER_INVALID`.
 */
export function serializeId(path: string, id: unknown): string | undefined {
  if (id === undefined) return undefined;
  if (typeof id === 'string' && id.length <= ID_CHARS_MAX) return JSON.stringify(id);
  const reason = `its id is not a string of at most ${ID_CHARS_MAX} characters`;
  throw refused('MESH_ERR_CLUSTER_LETTER_INVALID', path, reason);
}

export const messageTooLarge = (path: string, { length }: string): CodedError =>
  refused(
    'MESH_ERR_CLUSTER_LETTER_INVALID',
    path,
    `it is ${length} characters long, and the limit is ${MESSAGE_CHARS_MAX}`,
  );

export const refused = (code: Parameters<typeof clusterError>[0], path: string, reason: string) =>
  clusterError(code, `An event for ${path} was refused: ${reason}.`, { details: { path } });
