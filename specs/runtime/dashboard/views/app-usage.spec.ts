import { describe, expect, it } from 'vitest';
import { AppCounters } from '../../../../runtime/edge/telemetry.ts';
import { AppUsage } from '../../../../runtime/dashboard/views/app-usage.ts';

const MB = 1_048_576;

describe('AppUsage', () => {
  it('computes rates since the oldest sample of the last ten seconds', () => {
    const usage = new AppUsage();
    const counters = new AppCounters();
    const sampleAt = (atMs: number, cpuMs: number) => {
      const processes = new Map([[42, { cpuMs, memoryBytes: 61 * MB }]]);
      return usage.since(atMs, new Map([['shop', { counters: counters.snapshot(), processes }]]));
    };
    expect(sampleAt(0, 100).get('shop')).toEqual({
      requestsPerSecond: null,
      failuresPerSecond: null,
      p95Ms: null,
      cpuPercent: null,
      memoryBytes: 61 * MB,
    });
    for (let count = 0; count < 100; count++)
      counters.recordResponse(count < 90 ? 200 : 502, count / 10);
    expect(sampleAt(2_000, 600).get('shop')).toEqual({
      requestsPerSecond: 50,
      failuresPerSecond: 5,
      p95Ms: expect.closeTo(9.5, 0) as number,
      cpuPercent: 25,
      memoryBytes: 61 * MB,
    });
    expect(sampleAt(13_000, 600).get('shop')?.requestsPerSecond).toBeNull();
    expect(sampleAt(15_000, 600).get('shop')).toMatchObject({ requestsPerSecond: 0, p95Ms: null });
  });

  it('does not count a new process as a CPU spike, and returns null for missing metrics', () => {
    const usage = new AppUsage();
    const sampleAt = (atMs: number, pid: number | null) => {
      const group = { cpuMs: 5_000, memoryBytes: MB };
      const processes = new Map(pid === null ? [] : [[pid, group] as const]);
      return usage.since(atMs, new Map([['worker', { counters: undefined, processes }]]));
    };
    sampleAt(0, 1);
    expect(sampleAt(1_000, 2).get('worker')).toMatchObject({
      cpuPercent: 0,
      requestsPerSecond: null,
    });
    expect(sampleAt(2_000, null).get('worker')).toMatchObject({
      cpuPercent: null,
      memoryBytes: null,
    });
  });
});
