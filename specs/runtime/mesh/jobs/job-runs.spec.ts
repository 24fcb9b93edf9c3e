/** Runs whose circumstances change while they start or stop, and runs of apps with similar names. */
import { expect, it } from 'vitest';
import { lastFailedRun, writeHistory } from '../../../../runtime/mesh/jobs/job-history.ts';
import { SharedRuns } from '../../../../runtime/mesh/jobs/shared-runs.ts';
import { etcdKey } from '../../../support/etcd-key.ts';
import { JOBS, jobsWorld } from '../../../support/jobs-world.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';
import { placeVolume } from '../../../support/volume-world.ts';

it.each([true, false])(
  'a run that is stopped during admission is not recorded (admitted: %s)',
  async (is) => {
    await using world = await jobsWorld();
    const stop = new AbortController();
    const request = { command: { app: 'hello' }, instance: 'a', due: null, missed: 0 };
    const admit = async () => (stop.abort(), is);
    expect(await world.runs.start({ ...request, signal: stop.signal }, admit)).toBeUndefined();
    expect(world.history()).toEqual([]);
  },
);

it('a run that is already being stopped does not time out', async () => {
  const manifest = { jobTimeoutMs: 5_000 };
  await using world = await jobsWorld({ manifest, mode: 'no_listen,ignore_sigterm' });
  world.ports.warn.mockReturnValueOnce(undefined); // The kill is logged.
  await world.runByHand();
  await world.finish(world.runs.end('hello'), 1_000);
  // The virtual deadline of `end` can pass while the history is being written to a real disk.
  await until(() => world.runs.rows().length === 0);
  expect(world.history()).toMatchObject([{ isInterrupted: true, failure: null }]);
});

it('the runs of apps with similar names stay separate', async () => {
  await using world = await jobsWorld();
  await world.runByHand();
  for (const other of ['hell', 'hello-2']) {
    await world.deploy({ app: other });
    const steps = world.jobs.run(other);
    await steps.next();
    await world.finish(world.runs.forget(other));
    await Promise.allSettled([steps.next()]);
  }
  expect(world.runs.rows()).toMatchObject([{ app: 'hello', state: 'running' }]);

  const shared = new SharedRuns(etcdKey(), '/runs/', 'a');
  for (const app of ['hello', 'hello-2']) await shared.store(app, () => [{ instance: app }]);
  expect(await shared.read('hello')).toMatchObject([{ instance: 'hello' }]);
  await shared.forget('hello');
  expect(await shared.read('hello-2')).toMatchObject([{ instance: 'hello-2' }]);
});

it.each([
  [{}, 'a'],
  [{ drained: 'a' }, 'b'],
  [{ full: 'a' }, 'b'],
  [{ drained: 'b', full: 'a' }, 'a'],
  [{ volume: ['b'], drained: 'b' }, 'b'],
  [{ volume: ['a', 'b'] }, undefined],
])('with %j, a scheduled job runs on server %s', async ({ drained, full, volume }, chosen) => {
  await using world = await jobsWorld({ names: ['a', 'b'] });
  world.fabric.agents = async () => [{ machine: 'b' }, { machine: 'a' }];
  world.full.add(full);
  if (drained) await world.fabric.drainServer(drained, true);
  if (volume) await placeVolume(world.fabric, 'hello', ...volume);
  if (chosen) await world.nextMinute();
  else await world.toNextMinute().then(() => world.clock.advance(2_000));
  const active = world.servers.flatMap(({ runs }) => runs.rows());
  expect(active.map(({ node: agent }) => agent)).toEqual(chosen ? [chosen] : []);
});

it('a manual run is refused while its volume is being moved away', async () => {
  await using world = await jobsWorld({ names: ['a', 'b'] });
  await placeVolume(world.fabric, 'hello', 'a', 'b');
  await expect(world.jobs.run('hello').next()).rejects.toMatchObject({
    code: 'MESH_ERR_DATA_COPY',
  });
});

it.each([
  [{ exitCode: 1 }, true],
  [{ signal: 'SIGKILL' }, true],
  [{ signal: 'SIGTERM', failure: 'It timed out.' }, true],
  [{ exitCode: 0 }, false],
  [{ endedAt: null }, false],
  [{ exitCode: 1, isInterrupted: true }, false],
  ...[130, 143].map((exitCode) => [{ exitCode }, false]),
  ...['SIGINT', 'SIGTERM'].map((signal) => [{ signal }, false]),
])('lastFailedRun decides whether a run with %j has failed', async (end, hasFailed) => {
  using folder = scratch();
  const run = { instance: 'a', endedAt: new Date(5).toISOString(), exitCode: null, signal: null };
  await writeHistory(folder.path, 'hello', [{ ...run, failure: null, ...end }]);
  expect(lastFailedRun(folder.path, `${JOBS}/hello`)?.atMs).toBe(hasFailed ? 5 : undefined);
  expect(lastFailedRun(folder.path, `${JOBS}-hello`)).toBeUndefined();
});
