import { describe, expect, it } from 'vitest';
import {
  axisMax,
  perMinute,
  positionOf,
  sparkPaths,
} from '../../../../runtime/dashboard/ui/spark-path.ts';

const BOX = { points: 3, width: 100, height: 23 };
const MINUTE_MS = 60_000;

describe('sparkPaths', () => {
  it('ends at the right, with the largest value at the top', () => {
    expect(sparkPaths([0, 5, 10], BOX).line).toBe('M0 23L50 13L100 3');
    expect(sparkPaths([5, 10], BOX).line).toBe('M50 13L100 3');
    expect(sparkPaths([9, 0, 5, 10], BOX).line).toBe('M0 23L50 13L100 3');
    expect(sparkPaths([5, 10], { ...BOX, max: 20 }).line).toBe('M50 18L100 13');
  });

  it('leaves a gap for missing values, and draws isolated points', () => {
    expect(sparkPaths([10, null, 10], BOX)).toEqual({
      line: 'M0 3L0 3M50 3L100 3',
      area: 'M0 23L0 3L0 3L0 23ZM50 23L50 3L100 3L100 23Z',
    });
    expect(sparkPaths([null], BOX).line).toBe('');
    expect(sparkPaths([], BOX).area).toBe('');
    expect(sparkPaths([0, 0, 0], BOX).line).toBe('M0 23L50 23L100 23');
  });
});

describe('positionOf', () => {
  it("returns a time's horizontal position, or null if it is out of range", () => {
    expect(positionOf(0, 0)).toBe(100);
    expect(positionOf(0, 15 * MINUTE_MS)).toBe(50);
    expect(positionOf(0, 31 * MINUTE_MS)).toBeNull();
    // The clock of a server may be ahead.
    expect(positionOf(MINUTE_MS, 0)).toBe(100);
  });
});

describe('perMinute', () => {
  it('counts timestamps per minute, with the newest minute last', () => {
    const counts = perMinute([0, 1, 29 * MINUTE_MS, 40 * MINUTE_MS], 30 * MINUTE_MS - 1);
    expect(counts).toHaveLength(30);
    expect([counts[0], counts[28], counts[29]]).toEqual([2, 0, 2]);
  });
});

describe('axisMax', () => {
  it.each([
    [[], 1],
    [[0, null], 1],
    [[0.03, 0.55], 0.6],
    [[182.4, null], 200],
    [[400], 400],
    [[801], 1_000],
  ])('rounds %j up to %d', (series, max) => expect(axisMax(series)).toBe(max));
});
