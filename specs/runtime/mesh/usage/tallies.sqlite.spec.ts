import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { FINE_MS, HOUR_MS, Tallies } from '../../../../runtime/mesh/usage/tallies.sqlite.ts';
import { sumOf } from '../../../../runtime/mesh/usage/tally.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const DAY_MS = 24 * HOUR_MS;
const NOW_MS = Date.UTC(2026, 2, 1);
const dir = scratchPerSpec();

function open(options = {}) {
  const path = join(dir.path, 'usage.sqlite');
  const tallies = new Tallies({ path, clock: systemClock, onCorrupt() {}, ...options });
  return Object.assign(tallies, {
    note: (agoMs, more, app = 'shop') => tallies.add(NOW_MS - agoMs, [[app, sumOf([more])]]),
    requests: (...agoMs) =>
      tallies
        .read(
          'shop',
          agoMs.map((one) => NOW_MS - one),
          NOW_MS,
        )
        .map(({ requests }) => requests),
    [Symbol.dispose]: () => tallies.close(),
  });
}

describe('Tallies', () => {
  it("sums an app's usage for each period, even after the database is reopened", () => {
    {
      using before = open();
      before.note(2 * HOUR_MS, { requests: 1 });
      before.note(FINE_MS, { requests: 2, visitors: [7] });
      before.note(FINE_MS, { requests: 100 }, 'blog');
    }
    using tallies = open();
    tallies.note(FINE_MS - 1, { requests: 3, visitors: [7, 2 ** 32 - 1] });
    expect(tallies.requests(DAY_MS, 3 * HOUR_MS, HOUR_MS)).toEqual([0, 1, 5]);
    expect(tallies.read('shop', [NOW_MS - 1], NOW_MS)[0].visitors).toEqual([7, 2 ** 32 - 1]);
  });

  it('merges data that is two days old into hourly rows without loss', () => {
    using tallies = open();
    const agoMs = [
      3 * DAY_MS,
      3 * DAY_MS - FINE_MS,
      3 * DAY_MS - HOUR_MS - FINE_MS,
      DAY_MS - FINE_MS,
    ];
    for (const one of agoMs) tallies.note(one, { requests: 1 });
    const starts = [
      3 * DAY_MS,
      3 * DAY_MS - FINE_MS,
      3 * DAY_MS - HOUR_MS,
      DAY_MS,
      DAY_MS - FINE_MS,
    ];
    expect(tallies.requests(...starts)).toEqual([1, 1, 1, 0, 1]);
    expect([1, 2, 3].map(() => tallies.joinHour(NOW_MS))).toEqual([true, true, false]);
    expect(tallies.requests(...starts)).toEqual([2, 0, 1, 0, 1]);
  });

  it('retains five weeks of data', () => {
    using tallies = open();
    for (const days of [36, 34]) tallies.note(days * DAY_MS, { requests: days });
    tallies.prune(NOW_MS);
    expect(tallies.requests(40 * DAY_MS)).toEqual([34]);
  });

  it('drops the oldest days if the file is too large', () => {
    using tallies = open({ bytesMax: 64 * 1024 });
    const visitors = Array.from({ length: 1_024 }, (_, at) => at);
    for (let days = 30; days > 0; days--) tallies.note(days * DAY_MS, { requests: 1, visitors });
    tallies.prune(NOW_MS);
    expect(tallies.requests(35 * DAY_MS, 16 * DAY_MS, 5 * DAY_MS)).toMatchObject({ 0: 0, 2: 5 });
  });

  it('deletes all data of an app, or only the data from before it was recreated', () => {
    using tallies = open();
    for (const hours of [3, 1]) tallies.note(hours * HOUR_MS, { requests: hours });
    tallies.forget('shop', NOW_MS - HOUR_MS + 1);
    expect(tallies.requests(DAY_MS)).toEqual([1]);
    tallies.forget('shop');
    expect(tallies.apps()).toEqual([]);
  });

  it('starts a new database if the file is damaged, and warns about it', () => {
    writeFileSync(join(dir.path, 'usage.sqlite'), 'no database'.repeat(1_000));
    const warnings = [];
    using tallies = open({ onCorrupt: ({ message }) => warnings.push(message) });
    tallies.note(0, { requests: 1 });
    expect([tallies.requests(0), warnings]).toEqual([[1], [expect.stringContaining('damaged')]]);
  });
});
