import { expect, it } from 'vitest';
import { closeRemoved, latestReports } from '../../../../runtime/mesh/alerts/removed-servers.ts';

const REMOVED_MS = 1_000;
const NOW = { channels: ['mail'], nowMs: 5_000 };
/** `b` was removed. `names` says whether another server has taken its name. */
const membersOf = (...names) => ({ names, removedMs: new Map([['b', REMOVED_MS]]) });

it.each([
  [{ key: 'machine b' }, [], 5_000],
  [{ key: 'link a b' }, [], 5_000],
  [{ key: 'link b c' }, [], 5_000],
  [{ key: 'machine b2' }, [], null],
  [{ key: 'machine b', endedMs: 7 }, [], 7],
  [{ key: 'app b', kind: 'app' }, [], null],
  [{ key: 'machine b' }, ['b'], 5_000],
  [{ key: 'machine b', sinceMs: 2_000 }, [], 5_000],
  [{ key: 'machine b', sinceMs: 2_000 }, ['b'], null],
])(
  'closeRemoved decides whether to close %j if the other members are %j',
  (fields, names, endedMs) => {
    const incident = { kind: 'machine', sinceMs: 500, endedMs: null, ...fields };
    expect(closeRemoved([incident], {}, membersOf(...names), NOW)).toMatchObject([{ endedMs }]);
  },
);

it('the incidents that a removed server reported are closed, but not those of other servers', () => {
  const report = (id, ms) => ({ id, machine: id[0], since: new Date(ms).toISOString() });
  const reported = { b: [report('b-old', 500), report('b-new', 2_000)], c: [report('c', 500)] };
  const members = membersOf('b', 'c');
  expect(closeRemoved([], reported, members, NOW)).toMatchObject([
    { id: 'b-old', endedMs: 5_000, told: { mail: 'begun' } },
  ]);
  const kept = { b: [reported.b[1]] };
  expect(latestReports(reported, new Map(), members)).toEqual({ ...kept, c: reported.c });
  expect(latestReports(reported, new Map([['c', { troubles: [] }]]), members)).toEqual(kept);
  expect(latestReports(reported, new Map(), membersOf('b'))).toEqual(kept);
});
