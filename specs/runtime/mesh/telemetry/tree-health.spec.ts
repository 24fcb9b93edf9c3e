import { expect, it } from 'vitest';
import { watchTreeHealth } from '../../../../runtime/mesh/telemetry/tree-health.ts';

const NOW_MS = 10_000_000;

function healthOf({ crashesAgoS = [], path = 'a', lastRunAtMs, lastError, failure }) {
  let report;
  const tree = {
    onReport: (listener) => (report = listener),
    snapshotOf: () => ({ context: { lastRunAtMs } }),
    describe: () => ({ path: 'a', children: [], lastError }),
  };
  const describe = watchTreeHealth(tree, { now: () => NOW_MS }, () => failure);
  for (const [at, agoS] of crashesAgoS.entries())
    report({ type: at === 0 ? 'start_error' : 'crash', path, atMs: NOW_MS - agoS * 1_000 });
  return describe();
}

it.each([
  [{ crashesAgoS: [3_599, 100, 59] }, true],
  [{ crashesAgoS: [9_000, 300, 200, 100, 59] }, true],
  [{ crashesAgoS: [300, 200, 100], lastRunAtMs: null }, true],
  [{ crashesAgoS: [300, 200, 100], lastRunAtMs: NOW_MS }, undefined],
  [{ crashesAgoS: [300, 200, 60] }, undefined],
  [{ crashesAgoS: [3_600, 100, 59] }, undefined],
  [{ crashesAgoS: [2, 1] }, undefined],
  [{ crashesAgoS: [3, 2, 1], path: 'a/b' }, undefined],
])('tree health decides whether %j is a crash loop', (history, isCrashLooping) => {
  expect(healthOf(history).isCrashLooping).toBe(isCrashLooping);
});

it('tree health shows the later of a crash and a failed run as lastError', () => {
  const [earlier, later] = [{ atMs: 1 }, { atMs: 2 }];
  expect(healthOf({ lastError: earlier, failure: later }).lastError).toBe(later);
  expect(healthOf({ lastError: later, failure: earlier }).lastError).toBe(later);
});
