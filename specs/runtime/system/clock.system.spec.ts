import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../runtime/system/clock.system.ts';

const DAY_MS = 24 * 60 * 60 * 1000;

describe('systemClock.setTimeout', () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());

  it("supports delays beyond Node's limit of 24.8 days", () => {
    const fired = vi.fn<() => void>();
    systemClock.setTimeout(fired, 60 * DAY_MS);
    vi.advanceTimersByTime(60 * DAY_MS - 1);
    expect(fired).not.toHaveBeenCalled();
    vi.advanceTimersByTime(1);
    expect(fired).toHaveBeenCalledOnce();
  });

  it('can be cleared at any point of such a long delay', () => {
    const fired = vi.fn<() => void>();
    for (const days of [0, 30, 50]) {
      const timer = systemClock.setTimeout(fired, 60 * DAY_MS);
      vi.advanceTimersByTime(days * DAY_MS);
      systemClock.clearTimeout(timer);
      systemClock.clearTimeout(timer);
    }
    expect(vi.getTimerCount()).toBe(0);
    expect(fired).not.toHaveBeenCalled();
  });
});
