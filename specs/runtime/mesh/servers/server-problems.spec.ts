import { describe, expect, it } from 'vitest';
import { serverProblems, problemsOf } from '../../../../runtime/mesh/servers/server-problems.ts';

const HEALTHY = {
  state: 'alive',
  version: '0.6.0',
  isHeard: true,
  hasMajority: true,
  freeBytes: 2 ** 30,
  storeTrouble: null,
  clockOffsetMs: 0,
  brokenLinks: [],
};
const UNREACHABLE = { state: 'silent', isHeard: false, heardAt: null };
const HOUR_MS = 3_600_000;

/** As `a` sees itself, `b` and `c`. */
function problemsWith(...changes: object[]): string[] {
  const all = ['a', 'b', 'c'].map((name, at) => ({
    ...HEALTHY,
    name,
    isHere: at === 0,
    ...changes[at],
  }));
  return serverProblems(all.map((one) => ({ ...one, problems: problemsOf(one, all) })));
}

describe('serverProblems', () => {
  it.each([
    ['nothing for healthy servers', [{}, { clockOffsetMs: 900 }], []],
    [
      'which peer last saw an unreachable server, without its stale state',
      [{}, { ...UNREACHABLE, heardAt: '2027-03-01T09:14:07.123Z', heardBy: 'c', freeBytes: 0 }],
      ['b is unreachable. It was last seen by c at 2027-03-01T09:14:07Z.'],
    ],
    [
      'an isolated server',
      [{ hasMajority: false }, UNREACHABLE, UNREACHABLE],
      ['a is isolated', 'b has not been seen', 'c has not been seen'],
    ],
    ['a reachable server without a quorum', [{}, { hasMajority: false }], ['b is reachable, but']],
    [
      'which server is too old',
      [{ version: '0.0.0-bundled' }, { version: '0.5.0' }, { version: '0.10.0' }],
      ['b runs version 0.5.0'],
    ],
    ['which disks are full', [{ freeBytes: 0 }, { freeBytes: 2 ** 26 }], ['a is full', '64 MiB']],
    [
      'a server that has lost its etcd data',
      [{}, {}, { storeTrouble: 'lost' }],
      ['c has lost its etcd data'],
    ],
    ['which link is broken', [{}, { brokenLinks: [{ to: 'a', via: 'c' }] }], ['through c']],
    [
      'no broken link to a server that is down',
      [{ brokenLinks: [{ to: 'b', via: null }] }, UNREACHABLE],
      ['b has not been seen'],
    ],
    ['a server with clock skew', [{}, { clockOffsetMs: HOUR_MS }], ['b is 60 minutes ahead']],
    [
      'its own clock as wrong if the other clocks agree',
      [{}, { clockOffsetMs: HOUR_MS }, { clockOffsetMs: HOUR_MS + 300 }],
      ['a is 60 minutes behind'],
    ],
  ])('reports %s', (_, changes, problems) => {
    expect(problemsWith(...changes)).toEqual(
      problems.map((problem) => expect.stringContaining(problem)),
    );
  });
});
