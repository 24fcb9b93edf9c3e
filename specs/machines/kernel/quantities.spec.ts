import { describe, expect, it } from 'vitest';
import { durationMs, sizeBytes, withUnits } from '../../../machines/kernel/quantities.ts';

describe('durationMs', () => {
  it.each([
    ['30', 30_000],
    ['500ms', 500],
    ['0.250s', 250],
    ['5min', 300_000],
    ['1h30m', 5_400_000],
    ['1h 30m', 5_400_000],
    [' 1.5H ', 5_400_000],
    ['7d', 604_800_000],
    ['7 days', 604_800_000],
    ['2w', 1_209_600_000],
  ])('parses %j', (text, ms) => expect(durationMs(text)).toBe(ms));

  it.each(['', 'h', '-1s', '1h30', '30m1h', '1M', '1y', '1,5h', '1.000ms', '1e3', '5s ago'])(
    'refuses %j',
    (text) => expect(durationMs(text)).toBeUndefined(),
  );
});

describe('sizeBytes', () => {
  it.each([
    ['100', 100],
    ['100 B', 100],
    ['64k', 65_536],
    ['512m', 2 ** 29],
    ['512Mi', 2 ** 29],
    ['512 MB', 2 ** 29],
    ['0.5GiB', 2 ** 29],
  ])('parses %j', (text, bytes) => expect(sizeBytes(text)).toBe(bytes));

  it('interprets a bare number in the unit of its setting', () => {
    expect([sizeBytes('2', 1024), sizeBytes('2b', 1024)]).toEqual([2048, 2]);
  });

  it.each(['', 'm', '-1m', '1,5g', '1.024m', '5x', '1g512m'])('refuses %j', (text) =>
    expect(sizeBytes(text)).toBeUndefined(),
  );
});

describe('withUnits', () => {
  it('converts each setting to the unit in its name, and leaves other values unchanged', () => {
    const others = { version: '1h', stopTimeoutMs: 'soon', runtime: { env: { waitMs: '1s' } } };
    const written = { health: { intervalMs: '2s' }, hsts_seconds: '1d', bodyBytesMax: '1k' };
    expect(withUnits({ ...others, ...written, nutrients: { memory_mb: '1.2g' } })).toEqual({
      ...others,
      health: { intervalMs: 2_000 },
      hsts_seconds: 86_400,
      bodyBytesMax: 1_024,
      nutrients: { memory_mb: 1_229 },
    });
  });
});
