import type { Throttle } from '../../../../supervisor/inspection/inspection.ts';

/** A step has two or three entries, and an entry takes up to 15 µs, so this is under 0.5 % of a core. */
const ENTRIES_PER_MS = 0.2;
/** A burst of this many entries is recorded in full. It fits the buffer of `tree.inspect`. */
const BURST_MAX = 2_000;
/** How long a tree runs unobserved after the budget is spent. */
const PAUSE_MS = 250;

/** A token bucket that limits what recording a tree costs while nobody looks. */
export function budgetOf(isUnseen: () => boolean): Throttle {
  let [left, filledAtMs] = [BURST_MAX, performance.now()];
  const admits = (resume: () => void): boolean => {
    if (!isUnseen()) return true;
    const nowMs = performance.now();
    left = Math.min(BURST_MAX, left + (nowMs - filledAtMs) * ENTRIES_PER_MS) - 1;
    filledAtMs = nowMs;
    if (left < 0) setTimeout(resume, PAUSE_MS).unref();
    return left >= 0;
  };
  return { admits };
}
