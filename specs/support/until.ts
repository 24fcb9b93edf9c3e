import { setTimeout as wait } from 'node:timers/promises';
import { patience } from './patience.ts';

/** Between two looks; more after a while, because each costs whoever is looked at some work. */
const LOOK_MS_MIN = 2;
const LOOK_MS_MAX = 20;

/** In a long wait, an expensive check takes at most a sixth of a core. */
const PAUSE_PER_LOOK_MAX = 5;

/**
 * Pauses for a twentieth of the time since `beganMs`, within the limits above. A check that starts a program would keep a
 * core busy at that rate, so the pause is at least as long as the last check, and grows as the wait goes on.
 */
const pause = (beganMs: number, lookedMs: number): Promise<void> => {
  const nowMs = performance.now();
  const [waitedMs, lookMs] = [nowMs - beganMs, nowMs - lookedMs];
  const shortMs = Math.min(LOOK_MS_MAX, Math.max(LOOK_MS_MIN, waitedMs / 20));
  return wait(Math.max(shortMs, lookMs, Math.min(waitedMs / 4, PAUSE_PER_LOOK_MAX * lookMs)));
};

/**
 * Looks at the real world, which has no event to wait for, until it `holds`. Throws with `what` when that
 * is not to be expected any more.
 */
export async function until(
  holds: () => boolean | Promise<boolean>,
  what: string | (() => string) = holds.toString(),
  patienceMs?: number,
): Promise<void> {
  const isOver = patience(patienceMs);
  const beganMs = performance.now();
  for (let lookedMs = beganMs; !(await holds()); lookedMs = performance.now()) {
    if (isOver())
      throw new Error(`Waited in vain for: ${typeof what === 'string' ? what : what()}`);
    await pause(beganMs, lookedMs);
  }
}

/** As `until`, for expectations: throws what the last look has thrown. */
export async function eventually(expectations: () => void | Promise<void>): Promise<void> {
  const isOver = patience();
  const beganMs = performance.now();
  for (;;) {
    const lookedMs = performance.now();
    try {
      await expectations();
      return;
    } catch (error) {
      if (isOver()) throw error;
      await pause(beganMs, lookedMs);
    }
  }
}
