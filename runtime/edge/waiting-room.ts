/**
 * Queues requests while their app has no instance, for example while its only instance is being
 * replaced.
 */
import type { Clock } from '../../machines/kernel/clock.ts';

/** A waiting request. It is removed from the queue before `proceed` or `fail` is called. */
export interface Waiter {
  /** The memory that the request holds. */
  readonly bytes: number;
  /** When the request began to wait, in monotonic milliseconds. */
  readonly sinceMs: number;
  /** When the request arrived, in monotonic milliseconds. */
  readonly arrivedMs: number;
  /**
   * Whether an instance read the request and closed without responding, so the request may have
   * crashed it.
   */
  readonly isSuspect: boolean;
  /** Whether there is an instance to try, or waiting has become pointless. */
  canProceed(): boolean;
  proceed(): void;
  fail(): void;
}

interface WaitingBounds {
  readonly requestsMax: number;
  readonly bytesMax: number;
}

/** How often deadlines are checked and an instance that refused is retried. */
const POLL_MS = 100;
/** How long the next suspect request waits for the previous one's response. */
const SUSPECT_INTERVAL_MS = 500;

/**
 * Releases requests a few at a time, and each one that connects releases more. An instance that has
 * just started listening is therefore not flooded, and one that still refuses is probed by only one
 * request.
 */
export class WaitingRoom {
  readonly #clock: Clock;
  readonly #untilMs: (sinceMs: number) => number;
  /** Oldest first. */
  readonly #waiters: Waiter[] = [];
  #bytes = 0;
  /** Whether a request has entered since the last poll. If so, others would be refused too. */
  #isRefused = false;
  #isPolling = false;
  #nextSuspectMs = 0;

  /** `untilMs` returns the deadline of a request that began to wait at `sinceMs`. */
  constructor(clock: Clock, untilMs: (sinceMs: number) => number) {
    this.#clock = clock;
    this.#untilMs = untilMs;
  }

  get size(): number {
    return this.#waiters.length;
  }

  /** Whether a request that arrives now may wait. */
  get isOpen(): boolean {
    const nowMs = this.#clock.monotonicNow();
    return this.#untilMs(nowMs) > nowMs;
  }

  /** Whether another request of this size fits in the queue. */
  hasRoom(bytes: number, { requestsMax, bytesMax }: WaitingBounds): boolean {
    return this.size < requestsMax && this.#bytes + bytes <= bytesMax;
  }

  /** Adds a request. A returning request gets its old position back. */
  enter(waiter: Waiter): void {
    const before = this.#waiters.findLastIndex(({ sinceMs }) => sinceMs <= waiter.sinceMs);
    this.#waiters.splice(before + 1, 0, waiter);
    this.#bytes += waiter.bytes;
    this.#isRefused = true;
    if (waiter.isSuspect) this.#nextSuspectMs = 0;
    if (!this.#isPolling) this.#schedulePoll();
  }

  leave(waiter: Waiter): void {
    const at = this.#waiters.indexOf(waiter);
    if (at === -1) return;
    this.#waiters.splice(at, 1);
    this.#bytes -= waiter.bytes;
  }

  /** Called when the app's instances have changed. */
  instancesChanged(): void {
    this.#isRefused = false;
    this.releaseNext();
  }

  /** Releases the oldest request that is not a suspect. */
  releaseNext(): void {
    if (!this.#isRefused)
      this.#release(this.#waiters.find((one) => !one.isSuspect && one.canProceed()));
  }

  /** Releases two suspects for each one that turned out to be harmless. */
  suspectSucceeded(): void {
    this.#releaseSuspect();
    this.#releaseSuspect();
  }

  /**
   * Releases only the most recent suspect. If it crashes another instance, no other suspect is
   * affected.
   */
  #releaseSuspect(): void {
    let last: Waiter | undefined;
    for (const one of this.#waiters)
      if (one.isSuspect && one.arrivedMs >= (last?.arrivedMs ?? 0) && one.canProceed()) last = one;
    if (last) this.#nextSuspectMs = this.#clock.monotonicNow() + SUSPECT_INTERVAL_MS;
    this.#release(last);
  }

  #release(waiter: Waiter | undefined): void {
    if (waiter === undefined) return;
    this.leave(waiter);
    waiter.proceed();
  }

  #schedulePoll(): void {
    this.#isPolling = true;
    this.#clock.setTimeout(() => this.#poll(), POLL_MS);
  }

  #poll(): void {
    const nowMs = this.#clock.monotonicNow();
    for (let first = this.#waiters[0]; first; first = this.#waiters[0]) {
      if (this.#untilMs(first.sinceMs) > nowMs) break;
      this.leave(first);
      first.fail();
    }
    this.instancesChanged();
    if (this.#nextSuspectMs <= nowMs) this.#releaseSuspect();
    this.#isPolling = false;
    if (this.size > 0) this.#schedulePoll();
  }
}
