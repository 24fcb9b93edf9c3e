/**
 * Tracks in which orders the timers of one actor can fire, when any amount of time may pass between
 * its steps. This is the difference bound matrix of timed automata: `bounds[i][j]` is the maximum of
 * time i minus time j, where time 0 is the present and time n + 1 is when timer n is due.
 */
export type TimerBounds = readonly (readonly number[])[];

/** A timer after a step: the index that it had before, or the delay with which it was just set. */
export type TimerOrigin = { readonly index: number } | { readonly delayMs: number };

export const NO_TIMERS: TimerBounds = [[0]];

/** Tightens every bound to what the others imply (Floyd-Warshall). */
function tightened(bounds: number[][]): TimerBounds {
  for (const [k, via] of bounds.entries())
    for (const row of bounds)
      for (const [j, ms] of via.entries()) row[j] = Math.min(row[j] ?? 0, (row[k] ?? 0) + ms);
  return bounds;
}

const boundOf = (bounds: TimerBounds, i: number, j: number): number => bounds[i]?.[j] ?? 0;

/** Whether the timer can be the next to fire. Timers that are due together fire in the order set. */
export const canFire = (bounds: TimerBounds, timer: number): boolean =>
  bounds.every((_, other) => {
    const leadMs = boundOf(bounds, other, timer + 1);
    return other === 0 || (other <= timer ? leadMs > 0 : leadMs >= 0);
  });

/** Returns the bounds after a step that leaves `timers`. `fired` is the timer that caused it. */
export function boundsAfter(
  before: TimerBounds,
  timers: readonly TimerOrigin[],
  fired: number | undefined,
): TimerBounds {
  const atStep = tightened(before.map((row, i) => (i - 1 === fired ? row.with(0, 0) : [...row])));
  const times = [{ delayMs: 0 }, ...timers].map((timer) =>
    'index' in timer ? { base: timer.index + 1, ms: 0 } : { base: 0, ms: timer.delayMs },
  );
  // The first row lets the present advance until the next timer is due.
  return tightened(
    times.map((a, i) =>
      times.map((b) => (i === 0 ? 0 : boundOf(atStep, a.base, b.base) + a.ms - b.ms)),
    ),
  );
}
