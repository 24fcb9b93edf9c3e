/** Requests that wait for an instance of their app, such as while its only one is replaced. */
import type { Clock } from '../../machines/kernel/clock.ts';

/** A request that waits. Each call finds it outside of the room. */
export interface Waiter {
  /** What it keeps in memory. */
  readonly bytes: number;
  /** Monotonic milliseconds at which it began to wait. */
  readonly sinceMs: number;
  /** Monotonic milliseconds at which it arrived. */
  readonly arrivedMs: number;
  /** An instance read it and closed without an answer, so it may be what ended that instance. */
  readonly isSuspect: boolean;
  /** Whether there is an instance to ask, or no reason to wait any more. */
  mayGo(): boolean;
  go(): void;
  giveUp(): void;
}

interface WaitingBounds {
  readonly requestsMax: number;
  readonly bytesMax: number;
}

/** How often an instance that refused is asked again, and deadlines are looked at. */
const POLL_MS = 100;
/** How long the next suspect waits for the answer to the last one. */
const ALONE_MS = 500;

/**
 * Requests leave a few at a time, and call further ones once they are connected. So an instance that has just begun
 * to listen is not flooded, and one that still refuses is asked by one request only.
 */
export class WaitingRoom {
  readonly #clock: Clock;
  readonly #untilMs: (sinceMs: number) => number;
  /** Oldest first. */
  readonly #waiters: Waiter[] = [];
  #bytes = 0;
  /** One came back since the last look: others would fare no better. */
  #isRefused = false;
  #isLooking = false;
  #nextSuspectMs = 0;

  /** `untilMs` says until when a request may wait that began to at `sinceMs`. */
  constructor(clock: Clock, untilMs: (sinceMs: number) => number) {
    this.#clock = clock;
    this.#untilMs = untilMs;
  }

  get size(): number {
    return this.#waiters.length;
  }

  /** Whether it is worth waiting from now on. */
  get isOpen(): boolean {
    const nowMs = this.#clock.monotonicNow();
    return this.#untilMs(nowMs) > nowMs;
  }

  /** Whether a further request of that size finds a place. */
  hasRoom(bytes: number, { requestsMax, bytesMax }: WaitingBounds): boolean {
    return this.size < requestsMax && this.#bytes + bytes <= bytesMax;
  }

  /** One that comes back gets its old place. */
  enter(waiter: Waiter): void {
    const before = this.#waiters.findLastIndex(({ sinceMs }) => sinceMs <= waiter.sinceMs);
    this.#waiters.splice(before + 1, 0, waiter);
    this.#bytes += waiter.bytes;
    this.#isRefused = true;
    if (waiter.isSuspect) this.#nextSuspectMs = 0;
    if (!this.#isLooking) this.#lookSoon();
  }

  leave(waiter: Waiter): void {
    const at = this.#waiters.indexOf(waiter);
    if (at === -1) return;
    this.#waiters.splice(at, 1);
    this.#bytes -= waiter.bytes;
  }

  /** The app has other instances than before. */
  instancesChanged(): void {
    this.#isRefused = false;
    this.callNext();
  }

  /** Lets the oldest request go on that is no suspect. */
  callNext(): void {
    if (!this.#isRefused) this.#call(this.#waiters.find((one) => !one.isSuspect && one.mayGo()));
  }

  /** Two for each one that turned out harmless. */
  suspectAnswered(): void {
    this.#callSuspect();
    this.#callSuspect();
  }

  /** The one that arrived last goes first and alone: if it ends an instance again, it takes no other suspect with it. */
  #callSuspect(): void {
    let last: Waiter | undefined;
    for (const one of this.#waiters)
      if (one.isSuspect && one.arrivedMs >= (last?.arrivedMs ?? 0) && one.mayGo()) last = one;
    if (last) this.#nextSuspectMs = this.#clock.monotonicNow() + ALONE_MS;
    this.#call(last);
  }

  #call(waiter: Waiter | undefined): void {
    if (waiter === undefined) return;
    this.leave(waiter);
    waiter.go();
  }

  #lookSoon(): void {
    this.#isLooking = true;
    this.#clock.setTimeout(() => this.#poll(), POLL_MS);
  }

  #poll(): void {
    const nowMs = this.#clock.monotonicNow();
    for (let first = this.#waiters[0]; first; first = this.#waiters[0]) {
      if (this.#untilMs(first.sinceMs) > nowMs) break;
      this.leave(first);
      first.giveUp();
    }
    this.instancesChanged();
    if (this.#nextSuspectMs <= nowMs) this.#callSuspect();
    this.#isLooking = false;
    if (this.size > 0) this.#lookSoon();
  }
}
