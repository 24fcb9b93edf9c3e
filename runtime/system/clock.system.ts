import { performance } from 'node:perf_hooks';
import type { Clock } from '../../machines/kernel/clock.ts';

/**
 * The longest delay that Node's timers support (24.8 days). A longer one would fire immediately.
 */
const DELAY_MS_MAX = 2 ** 31 - 1;

/** Chains several Node timers to cover a longer delay. */
class LongTimer {
  #timer: NodeJS.Timeout;

  constructor(fn: () => void, delayMs: number) {
    this.#timer = this.#wait(fn, delayMs);
  }

  #wait(fn: () => void, leftMs: number): NodeJS.Timeout {
    if (leftMs <= DELAY_MS_MAX) return setTimeout(fn, leftMs);
    return setTimeout(() => {
      this.#timer = this.#wait(fn, leftMs - DELAY_MS_MAX);
    }, DELAY_MS_MAX);
  }

  clear(): void {
    clearTimeout(this.#timer);
  }
}

/** The real system clock. */
export const systemClock: Clock = {
  now: () => Date.now(),
  monotonicNow: () => performance.now(),
  setTimeout: (fn, delayMs) =>
    delayMs > DELAY_MS_MAX ? new LongTimer(fn, delayMs) : setTimeout(fn, delayMs),
  clearTimeout: (id) => {
    if (id instanceof LongTimer) id.clear();
    else clearTimeout(id as NodeJS.Timeout);
  },
};
