/**
 * A peer's clock, corrected by the relay's. A computer may boot in 1970 and jump when it learns the
 * time. Peers that share a relay agree on the time, so they do not reject each other's messages as
 * expired or future-dated.
 */
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';

/** Smaller clock differences are not corrected. Peers tolerate five times as much. */
const CORRECTED_FROM_MS = 60_000;

export class PeerClock implements Clock {
  readonly #clock: Clock;
  /** How far ahead the relay's clock was at its last response; null before the first. */
  #aheadMs: number | null = null;
  /** The wall clock minus the monotonic clock at that moment. It changes when the wall clock is set or the computer sleeps. */
  #leadMs = 0;
  /** The time in use has not been confirmed by the relay. */
  #isUnconfirmed = true;
  /** Incremented whenever an unconfirmed time becomes confirmed. */
  corrections = 0;
  readonly #listeners = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records the time that the relay just reported. */
  observe(relayNowMs: number): void {
    const before = this.#aheadMs;
    const wallMs = this.#clock.now();
    this.#aheadMs = relayNowMs - wallMs;
    this.#leadMs = wallMs - this.#clock.monotonicNow();
    if (Math.abs((before ?? 0) - this.#aheadMs) > CORRECTED_FROM_MS) this.#isUnconfirmed = true;
    this.#known(wallMs);
  }

  /** Calls `notify` whenever `corrections` increases. Returns an unsubscribe function. */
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
   * The earlier of the local and the relay's time, which is safe for deleting expired messages.
   * Null if the relay's time is unknown or the local clock has jumped since.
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
      this.#isUnconfirmed = true;
      return null;
    }
    // This also covers a clock that was set wrong and then set back.
    if (this.#isUnconfirmed) {
      this.#isUnconfirmed = false;
      this.corrections++;
      for (const notify of this.#listeners) notify();
    }
    // Setting the wall clock does not move the relay's clock.
    return this.#aheadMs - stepMs;
  }
}
