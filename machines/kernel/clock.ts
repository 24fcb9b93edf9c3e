/**
 * The time port. All code reads the time and sets timers through a `Clock`, so that tests can
 * control it.
 */

export type TimerId = unknown;

export interface Clock {
  /** Wall-clock time in milliseconds since the epoch. It may jump. */
  now(): number;
  /** Milliseconds from an arbitrary origin; it never goes backwards. Measure durations with it. */
  monotonicNow(): number;
  /** Calls `fn` once, `delayMs` from now, never synchronously. */
  setTimeout(fn: () => void, delayMs: number): TimerId;
  /** Idempotent; an unknown or fired timer is ignored. */
  clearTimeout(id: TimerId): void;
  /**
   * Only a clock that a test advances has this. It calls `fn` once pending work has settled, which
   * ends a wait for promises that the test will never settle.
   */
  whenSettled?(fn: () => void): void;
}

/** Resolves after `delayMs`, or as soon as `signal` is aborted. */
export const pause = (clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    const end = (): void => {
      clock.clearTimeout(timer);
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.setTimeout(end, delayMs);
    signal?.addEventListener('abort', end);
    if (signal?.aborted) end();
  });

/**
 * Resolves with the result of `work`, or with undefined once `timeoutMs` have passed. The work itself is not cancelled.
 */
export async function withTimeout<Result>(
  clock: Clock,
  timeoutMs: number,
  work: Promise<Result>,
): Promise<Result | undefined> {
  let timer: TimerId;
  const timeout = new Promise<undefined>((resolve) => {
    timer = clock.setTimeout(() => resolve(undefined), timeoutMs);
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    clock.clearTimeout(timer);
  }
}
