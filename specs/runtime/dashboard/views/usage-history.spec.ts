import { describe, expect, it } from 'vitest';
import {
  SAMPLE_MS,
  SampleRing,
  UsageHistory,
  byMinute,
  usageOfAll,
} from '../../../../runtime/dashboard/views/usage-history.ts';

const USAGE = {
  requestsPerSecond: 10,
  failuresPerSecond: null,
  p95Ms: 20,
  cpuPercent: 1.2345,
  memoryBytes: 1_000,
};

describe('SampleRing', () => {
  it('has gaps for missed samples, and holds at most half an hour', () => {
    const ring = new SampleRing();
    ring.add(0, 1);
    ring.add(SAMPLE_MS * 1.1, 2);
    ring.add(SAMPLE_MS * 4, 3);
    expect(ring.series).toEqual([1, 2, null, null, 3]);
    ring.add(SAMPLE_MS * 1_000_000, 4);
    expect(ring.series).toHaveLength(180);
    expect(ring.series.slice(-2)).toEqual([null, 4]);
  });
});

describe('UsageHistory', () => {
  it('keeps three significant digits, and forgets removed apps', () => {
    const history = new UsageHistory();
    history.add(0, new Map([['shop', USAGE]]));
    expect(history.of('shop')).toMatchObject({ cpuPercent: [1.23], failuresPerSecond: [null] });
    history.add(SAMPLE_MS, new Map([['blog', USAGE]]));
    expect(history.of('shop')).toBeNull();
  });
});

describe('byMinute', () => {
  it('averages each minute back from now, ignoring missing samples', () => {
    expect(byMinute([100, null, 1, 2, 3, 4, 5])).toEqual([100, 3]);
    expect(byMinute([null, null])).toEqual([null]);
    expect(byMinute([])).toEqual([]);
  });
});

describe('usageOfAll', () => {
  it('sums the usage of all servers, and takes the highest latency', () => {
    expect(usageOfAll([USAGE, { ...USAGE, p95Ms: 90, memoryBytes: null }])).toEqual({
      requestsPerSecond: 20,
      failuresPerSecond: null,
      p95Ms: 90,
      cpuPercent: 2.469,
      memoryBytes: 1_000,
    });
  });
});
