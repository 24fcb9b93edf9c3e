import { expect, it } from 'vitest';
import { sharedRunsOf } from '../../../../runtime/mesh/jobs/shared-runs.ts';
import { checkLostRun } from '../../../../runtime/mesh/alerts/lost-runs.ts';
import { etcdKey } from '../../../support/etcd-key.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

/** Server `b` is unreachable. */
const RUNS = {
  lost: ['b', { endedAt: null }],
  active: ['a', { endedAt: null }],
  good: ['a', { exitCode: 0 }],
  failed: ['a', { exitCode: 1 }],
  stopped: ['a', { isInterrupted: true }],
  skipped: ['a', { startedAt: null, endedAt: null }],
};
const ALERT = { problem: expect.objectContaining({ kind: 'job', app: 'hello' }) };

it.each([
  ['good lost', ALERT],
  ['lost active', ALERT],
  ['lost stopped skipped', ALERT],
  ['lost good', { end: expect.any(String) }],
  ['lost failed', { end: null }],
  ['lost good active', { end: null }],
])('checkLostRun decides whether to alert for the run history "%s"', async (history, expected) => {
  const servers = {
    store: { etcd: etcdKey(), prefix: '/mesh' },
    controlPlane: { lacksQuorum: false },
    isUnreachable: (name) => name === 'b',
    view: () => [{ state: 'alive' }, { state: 'silent' }],
  };
  for (const [at, kind] of history.split(' ').entries()) {
    const [server, fields] = RUNS[kind];
    const due = new Date(at).toISOString();
    const run = { instance: kind, due, startedAt: due, endedAt: due, failure: null, ...fields };
    await sharedRunsOf(servers, server).store('hello', () => [run]);
  }
  const mesh = { servers, server: 'a', clock: new VirtualClock() };
  expect(await checkLostRun(mesh, 'hello', false)).toEqual(expected);
  servers.view = () => [];
  expect(await checkLostRun(mesh, 'hello', true)).toEqual(expected);
});
