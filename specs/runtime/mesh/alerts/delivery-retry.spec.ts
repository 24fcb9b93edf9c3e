import { describe, expect, it } from 'vitest';
import {
  MESSAGES_PER_HOUR,
  NO_ATTEMPTS,
  SUMMARY_MS,
  delivered,
  mayTry,
  undelivered,
  type RetryState,
} from '../../../../runtime/mesh/alerts/delivery-retry.ts';

const HOUR_MS = 3_600_000;
const busy = { problem: 'it is busy', isRefused: false };

/** Pauses between tries that all fail, in seconds. */
function pauses(failure: Parameters<typeof undelivered>[1], tries: number): number[] {
  let retry: RetryState = NO_ATTEMPTS;
  let nowMs = 0;
  return Array.from({ length: tries }, () => {
    retry = undelivered(retry, failure, nowMs, 0);
    const pauseMs = retry.nextMs - nowMs;
    nowMs = retry.nextMs;
    return pauseMs / 1_000;
  });
}

describe('undelivered', () => {
  it('backs off up to an hour after failures, and longer after refusals', () => {
    expect(pauses(busy, 8)).toEqual([10, 30, 60, 300, 900, 3600, 3600, 3600]);
    expect(pauses({ ...busy, isRefused: true }, 4)).toEqual([900, 3600, 21_600, 21_600]);
  });

  it('honours Retry-After, up to six hours', () => {
    expect(pauses({ ...busy, retryAfterMs: 45_000 }, 3)).toEqual([45, 45, 60]);
    expect(pauses({ ...busy, retryAfterMs: 1e12 }, 1)).toEqual([21_600]);
  });

  it('records the time of the first failure until a delivery succeeds', () => {
    const first = undelivered(NO_ATTEMPTS, busy, 5, 0);
    const second = undelivered(first, { ...busy, problem: 'it is gone' }, 10_005, 0);
    expect(second).toMatchObject({ failures: 2, problem: 'it is gone', failingSinceMs: 5 });
    expect(delivered(second, 20_000)).toMatchObject({ problem: null, failingSinceMs: null });
  });
});

describe('delivered', () => {
  it('allows a burst of messages, then one every ten minutes', () => {
    let retry: RetryState = NO_ATTEMPTS;
    const sent: number[] = [];
    // Something happens in each second of two hours.
    for (let nowMs = 0; nowMs < 2 * HOUR_MS; nowMs += 1_000)
      if (mayTry(retry, nowMs)) {
        sent.push(nowMs);
        retry = delivered(retry, nowMs);
      }
    expect(sent.slice(0, MESSAGES_PER_HOUR).at(-1)).toBe((MESSAGES_PER_HOUR - 1) * 1_000);
    expect(sent[MESSAGES_PER_HOUR]).toBe((MESSAGES_PER_HOUR - 1) * 1_000 + SUMMARY_MS);
    for (const fromMs of sent)
      expect(sent.filter((ms) => ms >= fromMs && ms < fromMs + HOUR_MS).length).toBeLessThanOrEqual(
        MESSAGES_PER_HOUR + HOUR_MS / SUMMARY_MS,
      );
  });
});

describe('mayTry', () => {
  it('ignores a retry time that a wrong clock put years into the future', () => {
    const retry = undelivered(NO_ATTEMPTS, busy, 1e13, 0);
    expect(mayTry(retry, 1e12)).toBe(true);
    expect(mayTry(retry, 1e13)).toBe(false);
  });
});
