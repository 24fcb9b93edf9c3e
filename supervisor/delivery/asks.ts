/**
 * Tracks requests (`ask`) that are waiting for a reply. Each request has a unique address, a path
 * that no child can have. The recipient gets it in `replyTo` and sends the reply there, as to any
 * other path. An address is a plain string, so it survives snapshots and can be passed to threads.
 */
import type { EventObject } from 'xstate';
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';
import type { Random } from '../../machines/kernel/random.ts';
import { supervisorError } from '../errors.ts';
import { describeIgnored } from '../xstate/ignored-event.ts';

/** The default reply timeout in milliseconds, the same as for OTP's `call`. */
const ASK_TIMEOUT_MS_DEFAULT = 5000;
/** The maximum number of pending requests per tree. */
export const ASKS_PENDING_MAX = 100_000;
/** `onLate` is called this long before a timeout, or after half of a shorter one. */
const LATE_MS = 1000;

declare const answer: unique symbol;

/** A reply address: a string that carries the type of the reply. */
export type ReplyTo<Answer extends EventObject = EventObject> = string & {
  readonly [answer]: () => Answer;
};

/**
 * An event as the recipient of an `ask` sees it. Use it in a machine's event types to declare the
 * reply: `Asked<{ type: 'count' }, { type: 'counted'; count: number }>`.
 */
export type Asked<Event extends EventObject, Answer extends EventObject = EventObject> = Event & {
  /** The reply address. Absent if the event came from `send` instead of `ask`. */
  readonly replyTo?: ReplyTo<Answer>;
};

type DeclaredAnswer<Event> = Event extends { readonly replyTo?: infer To }
  ? Exclude<To, undefined> extends ReplyTo<infer Answer>
    ? Answer
    : never
  : never;

/** The reply type that these events declare, or any event if none declares one. */
export type AnswerTo<Event> = [DeclaredAnswer<Event>] extends [never]
  ? EventObject
  : DeclaredAnswer<Event>;

export interface AskOptions {
  /** The reply timeout in milliseconds. Must be positive and finite. Default: 5000. */
  readonly timeoutMs?: number | undefined;
  /**
   * An idempotency key, for a durable or keyed actor. Requests with the same ID are applied only
   * once, and each of them gets the first reply. A request is rejected if its ID belongs to an
   * event of another type.
   */
  readonly id?: string | undefined;
}

/** Why a request gets no reply. An error also becomes the cause of the request's error. */
export interface Explanation {
  readonly message: string;
  readonly hint?: string | undefined;
}

export const ignored = (message: string): Explanation => ({
  message,
  hint: 'Add a transition that replies to this event in that state, also if a guard refuses it.',
});

interface PendingRequest {
  readonly path: string;
  readonly type: string;
  readonly promise: PromiseWithResolvers<EventObject>;
  timer: TimerId;
  explanation?: Explanation | undefined;
  /** The recipient's snapshot before its step. It is examined only after a timeout. */
  received?: { readonly event: EventObject; readonly snapshot: unknown };
  /** Whether the request is queued for the next incarnation instead of being held by an actor. */
  isQueued: boolean;
}

/** The pending requests of one tree. */
export class Asks {
  /** Called shortly before a request times out, so that there is still time to `explain` it. */
  onLate: ((path: string, replyTo: string, waitedMs: number) => void) | undefined;
  readonly #prefix: string;
  /**
   * Differs between runs, so that an address saved by a durable actor cannot answer a new request.
   */
  readonly #run: string;
  /** Tells runs apart whose clocks show the same time, as in a test. The first request draws it. */
  #salt: string | undefined;
  readonly #random: Pick<Random, 'hex'> | undefined;
  readonly #clock: Clock;
  readonly #addressFor: (path: string, address: string) => string;
  readonly #pending = new Map<string, PendingRequest>();
  readonly #byPath = new Map<string, Set<string>>();
  #number = 0;

  /**
   * IDs are never empty, so no child's path begins with `root//`. `addressFor` can adapt a reply
   * address to the request's recipient.
   */
  constructor(
    root: string,
    clock: Clock,
    addressFor = (_path: string, address: string) => address,
    random?: Pick<Random, 'hex'>,
  ) {
    this.#random = random;
    this.#addressFor = addressFor;
    this.#prefix = `${root}//`;
    this.#run = `${this.#prefix}${Math.floor(clock.now()).toString(36)}-`;
    this.#clock = clock;
  }

  get pending(): number {
    return this.#pending.size;
  }

  /** Sends `event` with a reply address. The address ends with `suffix`. See `Tree.ask` for the errors. */
  ask(
    path: string,
    event: EventObject,
    { timeoutMs = ASK_TIMEOUT_MS_DEFAULT }: AskOptions,
    send: (event: Asked<EventObject>) => boolean,
    suffix = '',
  ): Promise<EventObject> {
    if (!(timeoutMs > 0) || timeoutMs === Infinity)
      throw failed(
        'INVALID',
        path,
        event.type,
        `timeoutMs must be positive and finite, got ${timeoutMs}`,
      );
    if ('replyTo' in event)
      throw failed('INVALID', path, event.type, 'the event already has a replyTo');
    if (this.#pending.size >= ASKS_PENDING_MAX)
      throw failed(
        'UNREACHABLE',
        path,
        event.type,
        `${ASKS_PENDING_MAX} requests are already pending`,
      );

    this.#salt ??= this.#random ? `${this.#random.hex(4)}-` : '';
    const replyTo = this.#addressFor(path, `${this.#run}${this.#salt}${++this.#number}${suffix}`);
    const promise = Promise.withResolvers<EventObject>();
    const timer = this.#startTimer(replyTo, timeoutMs);
    this.#pending.set(replyTo, { path, type: event.type, promise, timer, isQueued: false });
    this.#index(path).add(replyTo);

    try {
      if (!send({ ...event, replyTo } as Asked<EventObject>))
        this.fail(replyTo, 'UNREACHABLE', 'no actor could receive it');
    } catch (error) {
      this.reject(replyTo, error);
    }
    return promise.promise;
  }

  #startTimer(replyTo: string, timeoutMs: number): TimerId {
    const clock = this.#clock;
    const timeOut = (): void => {
      const { received, explanation } = this.#pending.get(replyTo) ?? {};
      const sentence = received && describeIgnored(received.snapshot, received.event);
      const why = sentence ? ignored(sentence) : explanation;
      this.fail(replyTo, 'TIMED_OUT', `there was no reply within ${timeoutMs} ms`, why);
    };
    if (!this.onLate) return clock.setTimeout(timeOut, timeoutMs);

    const endMs = clock.monotonicNow() + timeoutMs;
    const waitedMs = Math.max(timeoutMs - LATE_MS, Math.floor(timeoutMs / 2));
    return clock.setTimeout(() => {
      const ask = this.#pending.get(replyTo);
      if (!ask) return;
      ask.timer = clock.setTimeout(timeOut, Math.max(0, Math.ceil(endMs - clock.monotonicNow())));
      this.onLate?.(ask.path, replyTo, waitedMs);
    }, waitedMs);
  }

  /** Called before an actor handles an event from outside. */
  received(event: EventObject, snapshot: unknown): void {
    const ask = this.#pending.get(replyToOf(event));
    if (ask) ask.received = { event, snapshot };
  }

  /** Keeps the first explanation for the error of a timeout. */
  explain(replyTo: string, explanation: Explanation): void {
    const ask = this.#pending.get(replyTo);
    if (ask) ask.explanation ??= explanation;
  }

  /** Delivers a reply. Returns false if no request is waiting for it. */
  resolve(replyTo: string, event: EventObject): boolean {
    const ask = this.#forget(replyTo);
    ask?.promise.resolve(event);
    return ask !== undefined;
  }

  /** Delivers a reply to each request to `path` whose address ends with `suffix` and whose type it answers. */
  resolveAll(
    path: string,
    suffix: string,
    event: EventObject,
    answers: (type: string) => boolean,
  ): void {
    for (const replyTo of this.#byPath.get(path) ?? [])
      if (replyTo.endsWith(suffix) && answers(this.#pending.get(replyTo)?.type ?? ''))
        this.resolve(replyTo, event);
  }

  reject(replyTo: string, error: unknown): void {
    this.#forget(replyTo)?.promise.reject(error);
  }

  isPending(replyTo: string): boolean {
    return this.#pending.has(replyTo);
  }

  /** Whether the path is, or was, a reply address. */
  isAddress(path: string): boolean {
    return path.startsWith(this.#prefix);
  }

  /** Fails the request of an event that cannot be delivered. */
  lost(event: EventObject, why?: Explanation): void {
    if (this.#pending.size > 0)
      this.fail(replyToOf(event), 'UNREACHABLE', 'the event was dropped', why);
  }

  rejected(event: EventObject, why: Explanation): void {
    this.fail(replyToOf(event), 'UNANSWERED', 'its step was undone', why);
  }

  /** Records whether the event is queued for the next incarnation. */
  markQueued(event: EventObject, isQueued: boolean): void {
    const ask = this.#pending.size > 0 && this.#pending.get(replyToOf(event));
    if (ask) ask.isQueued = isQueued;
  }

  /** Fails the requests that an exited incarnation of `path` had started to handle. */
  ended(path: string, why?: Explanation): void {
    if (this.#pending.size === 0) return;
    for (const replyTo of this.#byPath.get(path) ?? [])
      if (this.#pending.get(replyTo)?.isQueued === false)
        this.fail(replyTo, 'UNANSWERED', 'the actor exited before it replied', why);
  }

  /** Rejects the request with this address, if it is still pending. */
  fail(replyTo: string, reason: FailureReason, problem: string, why?: Explanation): void {
    const ask = this.#forget(replyTo);
    ask?.promise.reject(failed(reason, ask.path, ask.type, problem, why));
  }

  #index(path: string): Set<string> {
    let asked = this.#byPath.get(path);
    if (!asked) this.#byPath.set(path, (asked = new Set()));
    return asked;
  }

  #forget(replyTo: string): PendingRequest | undefined {
    const ask = this.#pending.get(replyTo);
    if (!ask) return undefined;
    this.#pending.delete(replyTo);
    this.#clock.clearTimeout(ask.timer);
    const asked = this.#byPath.get(ask.path);
    asked?.delete(replyTo);
    if (asked?.size === 0) this.#byPath.delete(ask.path);
    return ask;
  }
}

const CODES = {
  INVALID: 'MESH_ERR_SUPERVISOR_ASK_INVALID',
  UNREACHABLE: 'MESH_ERR_SUPERVISOR_ASK_UNREACHABLE',
  UNANSWERED: 'MESH_ERR_SUPERVISOR_ASK_UNANSWERED',
  TIMED_OUT: 'MESH_ERR_SUPERVISOR_ASK_TIMED_OUT',
} as const;
type FailureReason = keyof typeof CODES;

const failed = (
  by: FailureReason,
  path: string,
  type: string,
  problem: string,
  why?: Explanation,
): Error => {
  const message = `The request ${type} to ${path} failed: ${problem}.`;
  return supervisorError(CODES[by], why?.message ? `${message} ${why.message}` : message, {
    details: { path, type },
    ...(why?.hint && { hint: why.hint }),
    ...(why instanceof Error && { cause: why }),
  });
};

function replyToOf(event: EventObject): string {
  const { replyTo } = event as Asked<EventObject>;
  return typeof replyTo === 'string' ? replyTo : '';
}
