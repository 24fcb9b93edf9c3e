import { availableParallelism, loadavg } from 'node:os';

/** This leaves a few seconds of a minute for cleaning up. */
const TIMEOUT_MS = 55_000;
const TICK_MS = 500;
/** A longer gap between two ticks means that this process, or the whole computer, was paused. */
const TICK_MS_MAX = 1_000;

let availableMs = 0;
let tickedMs = performance.now();

/**
 * Returns the time during which this process could run. With eight runnable processes on two cores,
 * a quarter of each second counts.
 */
function tick(): number {
  const nowMs = performance.now();
  const share = Math.min(1, availableParallelism() / (loadavg()[0] ?? 0));
  availableMs += Math.min(nowMs - tickedMs, TICK_MS_MAX) * share;
  tickedMs = nowMs;
  return availableMs;
}

// Time must also count while a caller waits for a slow check.
setInterval(tick, TICK_MS).unref();

/** Returns a function that tells whether `ms` of available time have passed. */
export function startDeadline(ms = TIMEOUT_MS): () => boolean {
  const endMs = tick() + ms;
  return () => tick() > endMs;
}
