import { describe, expect, it } from 'vitest';
import { SharedRuns } from '../../../../runtime/mesh/jobs/shared-runs.ts';
import { JobClaims } from '../../../../runtime/mesh/servers/job-claims.ts';
import { etcdKey } from '../../../support/etcd-key.ts';
import { join } from '../../../support/fabric-world.ts';
import { jobsWorld } from '../../../support/jobs-world.ts';
import { until } from '../../../support/until.ts';

const STARTED = { startedAt: expect.any(String) };
const noQuorum = () => Promise.reject(new Error('no majority'));

async function threeServers(manifest = {}) {
  const world = await jobsWorld({ names: ['a', 'b', 'c'], manifest });
  // Only server a has a node, so it makes the scheduled runs.
  await join(world, 'node-1');
  return world;
}

describe('a job on several servers', () => {
  it.each([1, 2])('starts no run while one is active on server %i', async (at) => {
    await using world = await threeServers();
    await world.runByHand(world.servers[at]);
    expect(await world.nextMinute()).toMatchObject([{ startedAt: null, missed: 1 }]);
    await expect(world.jobs.run('hello').next()).rejects.toMatchObject({
      code: 'MESH_ERR_FABRIC_JOB_RUNNING',
    });
    await world.exit();
    expect(await world.nextMinute()).toMatchObject([STARTED]);
  });

  it('retains the runs of a lost server, including the active run', async () => {
    await using world = await threeServers();
    await world.runByHand(world.servers[1]);
    await world.exit(3);
    await world.runByHand(world.servers[1]);
    const runs = async () => (await world.jobs.view('hello')).runs;
    const ended = { machine: 'b', exitCode: 3, failure: null };
    expect(await runs()).toMatchObject([{ machine: 'b', endedAt: null }, ended]);
    world.unreachable.add('b');
    const lost = { machine: 'b', endedAt: expect.any(String), failure: expect.any(String) };
    expect(await runs()).toMatchObject([lost, ended]);
    await world.runs.forget('hello');
    expect(await runs()).toEqual([]);
  });

  it('has a scheduled run in etcd by the time its process starts', async () => {
    await using world = await threeServers();
    await world.nextMinute();
    world.unreachable.add('a');
    expect((await world.servers[1].jobs.view('hello')).runs).toMatchObject([{ machine: 'a' }]);
  });

  it('overlaps if its manifest allows it', async () => {
    await using world = await threeServers({ overlap: true });
    await world.runByHand(world.servers[1]);
    expect(await world.nextMinute()).toMatchObject([STARTED]);
  });

  it.each([true, false])(
    'runs once per scheduled time (claims replicated: %s)',
    async (isReplicated) => {
      // Without nodes, every server believes that it is its turn.
      const names = ['a', 'b', 'c'];
      await using world = await jobsWorld({ names, manifest: { overlap: true }, isReplicated });
      await world.nextMinute();
      await world.nextMinute();
      // Stopping waits until every started run is recorded.
      await Promise.all(world.servers.map(({ stop }) => stop()));
      expect(world.history()).toHaveLength(2);
    },
  );

  it('starts only once a quorum has confirmed its claim', async () => {
    await using world = await threeServers();
    world.claims.take = noQuorum;
    await world.toNextMinute();
    for (let second = 0; second < 3; second++) await world.clock.advance(1_000);
    expect(world.history()).toEqual([]);
    delete world.claims.take;
    await world.finish(
      until(() => world.host.running.length === 1),
      100,
    );
  });

  it('starts without a quorum if its manifest allows it', async () => {
    await using world = await threeServers({ withoutMajority: 'run' });
    world.claims.take = noQuorum;
    expect(await world.nextMinute()).toMatchObject([STARTED]);
  });

  it('runs exactly once for a scheduled time that was claimed while the tree restarted', async () => {
    await using world = await threeServers({ overlap: true, withoutMajority: 'run' });
    const responses = [];
    world.claims.take = () => new Promise((_, reject) => responses.push(reject));
    await world.toNextMinute();
    await until(() => responses.length === 1);
    world.tree.send('mesh/first', { type: 'crash' });
    await world.finish(
      until(() => responses.length === 2),
      1_000,
    );
    responses[0](new Error('no majority'));
    await until(() => world.host.running.length === 1);
    responses[1](new Error('no majority'));
    await world.scheduled(world);
    expect(world.history()).toHaveLength(1);
  });
});

it('SharedRuns retains only the newest 100 runs of all servers in etcd', async () => {
  const etcd = etcdKey();
  const [a, b] = ['a', 'b'].map((server) => new SharedRuns(etcd, '/runs/', server));
  const runsFrom = (first) =>
    Array.from({ length: 100 }, (_, at) => ({
      instance: `run-${first + at}`,
      due: `${first + at}`,
    }));
  await a.store('hello', () => runsFrom(100));
  await b.store('hello', () => runsFrom(200).slice(0, 60));
  const kept = (await a.read('hello')).map(({ due }) => Number(due));
  expect([kept.length, Math.min(...kept), Math.max(...kept)]).toEqual([100, 160, 259]);
});

describe('JobClaims', () => {
  it('grants a scheduled time to only one of two racing servers', async () => {
    const claims = new JobClaims(etcdKey(), '/mesh', { records: new Map() });
    const take = (server, dueMs) =>
      claims.take('hello', { dueMs, machine: server, instance: server });
    expect(await Promise.all([take('a', 1), take('b', 1)])).toEqual([true, false]);
    expect([await take('b', 1), await take('b', 2)]).toEqual([false, true]);
  });
});
