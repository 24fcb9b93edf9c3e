import { describe, expect, it } from 'vitest';
import { lineTimeMs, withTimes } from '../../../../runtime/workload/logs/line-time.ts';

const AT_MS = Date.parse('2026-01-02T03:04:05Z');

describe('lineTimeMs', () => {
  it.each([
    ['2026-01-02T03:04:05Z started', AT_MS],
    ['[2026-01-02 04:04:05,250+0100] INFO started', AT_MS + 250],
    ['127.0.0.1 - - [02/Jan/2026:03:04:05 +0000] "GET / HTTP/1.1" 200', AT_MS],
    ['{"level":30,"time":1767323045000}', AT_MS],
    ['{"ts":1767323045.5,"msg":"caddy"}', AT_MS + 500],
    ['{"timestamp":"2026-01-02T03:04:05Z"}', AT_MS],
    ['2026-01-02 03:04:05 local', new Date(2026, 0, 2, 3, 4, 5).getTime()],
    ['listening on 8080', undefined],
    ['{"time":"soon"}', undefined],
    ['{ not JSON', undefined],
    ['2026-99-99T99:99:99Z', undefined],
  ])('parses the timestamp, if any, in %s', (line, expected) => {
    expect(lineTimeMs(line)).toBe(expected);
  });
});

describe('withTimes', () => {
  const unseen = (line: string) => ({ line, seenMs: undefined });

  it('gives a line without a timestamp the time of its neighbour', () => {
    const lines = ['banner', '2026-01-02T03:04:05Z Error', '  at x', '2026-01-02T03:04:06Z on'];
    const times = withTimes(lines.map(unseen), AT_MS + 9_000);
    expect(times.map(({ atMs }) => atMs - AT_MS)).toEqual([0, 0, 0, 1_000]);
  });

  it('falls back to the modification time of the log', () => {
    const times = withTimes(['a', 'b'].map(unseen), AT_MS);
    expect(times.map(({ atMs }) => atMs)).toEqual([AT_MS, AT_MS]);
  });

  it('trusts a timestamp that is close to the time the line was read, and preserves the order', () => {
    const seen = (line: string, ms: number) => ({ line, seenMs: AT_MS + ms });
    const lines = [
      seen('2026-01-02T03:04:05Z start', 250),
      seen('  at x', 250),
      seen('2026-01-02T05:04:06Z of another zone', 1_250),
      seen('2026-01-02T03:04:06Z on', 1_500),
      seen('end', 9_000),
    ];
    const times = withTimes(lines, AT_MS);
    expect(times.map(({ atMs }) => atMs - AT_MS)).toEqual([0, 0, 1_250, 1_250, 9_000]);
  });
});
