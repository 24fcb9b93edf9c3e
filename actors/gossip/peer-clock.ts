/**
 * The time of a peer: its own clock, corrected by that of the relay. A machine may start in 1970, and jump when it
 * learns the time; peers that use one relay agree on the time, so no message is refused as old or as of the future.
 */
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';

/** Two clocks that differ by less count as equal; peers tolerate five times as much. */
const CORRECTED_FROM_MS = 60_000;

export class PeerClock implements Clock {
  readonly #clock: Clock;
  /** How far the relay was ahead at its last answer; null before the first. */
  #aheadMs: number | null = null;
  /** The wall clock minus the monotonic clock at that moment. It changes when the wall clock is set or the computer sleeps. */
  #leadMs = 0;
  /** It has gone by a time that nobody has confirmed. */
  #isDoubtful = true;
  /** Grows when the time becomes known that was not known before. */
  corrections = 0;
  readonly #listeners = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The relay has just said what time it is. */
  observe(relayNowMs: number): void {
    const before = this.#aheadMs;
    const wallMs = this.#clock.now();
    this.#aheadMs = relayNowMs - wallMs;
    this.#leadMs = wallMs - this.#clock.monotonicNow();
    if (Math.abs((before ?? 0) - this.#aheadMs) > CORRECTED_FROM_MS) this.#isDoubtful = true;
    this.#known(wallMs);
  }

  /** Calls `notify` each time that `corrections` grows, until what it returns is called. */
  onCorrected(notify: () => void): () => void {
    this.#listeners.add(notify);
    return () => this.#listeners.delete(notify);
  }

  now(): number {
    const wallMs = this.#clock.now();
    const aheadMs = this.#known(wallMs) ?? 0;
    return wallMs + (Math.abs(aheadMs) > CORRECTED_FROM_MS ? aheadMs : 0);
  }

  /**
   * The earlier of both clocks: what has expired by this may be removed. Null while only one of them is known, or
   * the own one has jumped since.
   */
  provenNow(): number | null {
    const wallMs = this.#clock.now();
    const aheadMs = this.#known(wallMs);
    return aheadMs === null ? null : wallMs + Math.min(0, aheadMs);
  }

  monotonicNow(): number {
    return this.#clock.monotonicNow();
  }

  setTimeout(fn: () => void, delayMs: number): TimerId {
    return this.#clock.setTimeout(fn, delayMs);
  }

  clearTimeout(id: TimerId): void {
    this.#clock.clearTimeout(id);
  }

  /** How far the relay's clock is ahead of `wallMs`, or null if that is unknown. */
  #known(wallMs: number): number | null {
    // The monotonic clock has fractions of a millisecond, but timestamps in messages must be integers.
    const stepMs = Math.round(wallMs - this.#clock.monotonicNow() - this.#leadMs);
    if (Math.abs(stepMs) > CORRECTED_FROM_MS || this.#aheadMs === null) {
      this.#isDoubtful = true;
      return null;
    }
    // A clock that was set wrong and right again comes by here, too.
    if (this.#isDoubtful) {
      this.#isDoubtful = false;
      this.corrections++;
      for (const notify of this.#listeners) notify();
    }
    // Setting the wall clock does not move the relay's clock.
    return this.#aheadMs - stepMs;
  }
}
