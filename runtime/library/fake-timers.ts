/** Keeps a tree in step with the fake timers of Vitest, Jest and Sinon. */
import type { Clock } from '../../machines/kernel/clock.ts';
import { microtask } from '../../supervisor/delivery/run-queue.ts';
import type { Defer } from '../../supervisor/index.ts';

/** About a second of work, after which a tree that is never idle lets the test continue. */
const MICROTASKS_PER_TURN_MAX = 100;

/** These libraries attach their clock to the functions that they replace. */
const fakeClock = () => (setTimeout as { clock?: { performance?: { now(): number } } }).clock;

/** Fake timers wait for promises before they move on, but not for later turns of the event loop. */
export function aheadOfFakeTimers(nextTurn: Defer): Defer {
  let microtasks = 0;
  const reset = (): void => void (microtasks = 0);

  return (slice) => {
    if (!fakeClock() || microtasks === MICROTASKS_PER_TURN_MAX) return nextTurn(slice);
    if (microtasks++ === 0) nextTurn(reset);
    microtask(slice);
  };
}

/** Adds fake time to durations, if timers are fake now. Real time still counts, in case they are restored. */
export function withFakeTime(clock: Clock): Clock {
  const fake = fakeClock()?.performance;
  if (!fake) return clock;

  let lastMs = fake.now();
  let skippedMs = 0;
  const monotonicNow = (): number => {
    const nowMs = fake.now();
    // Clearing all timers sets the fake clock back.
    skippedMs += Math.max(0, nowMs - lastMs);
    lastMs = nowMs;
    return clock.monotonicNow() + skippedMs;
  };
  return { ...clock, monotonicNow };
}
