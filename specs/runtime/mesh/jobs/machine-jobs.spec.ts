import { describe, expect, it } from 'vitest';
import { Jobs } from '../../../../runtime/mesh/jobs/jobs.ts';
import { JobClaims } from '../../../../runtime/mesh/servers/job-claims.ts';
import { etcdKey } from '../../../support/etcd-key.ts';
import { inMemory, join, planRequest } from '../../../support/fabric-world.ts';
import { FakeMachine } from '../../../support/fake-processes.ts';
import { scratch } from '../../../support/scratch.ts';
import { seededRandom } from '../../../support/supervised.ts';
import { until } from '../../../support/until.ts';
import { settle } from '../../../support/virtual-clock.ts';
import { playedFiles } from '../../../support/workload-tree.ts';

const MINUTE_MS = 60_000;
const SERVERS = ['a', 'b', 'c'];

/** Three servers with a job that is due every minute and runs until it is killed. */
async function threeServers(manifest = {}, isReplicated = true) {
  const folder = scratch();
  const store = inMemory({ machine: 'a' });
  const { fabric, clock } = store;
  const host = new FakeMachine(clock);
  const ports = {
    clock,
    random: seededRandom(1),
    ports: host.portPicker(),
    processes: host.processes(),
    files: playedFiles(),
    logs: { prepare: async () => '/log', limit: () => () => {} },
    variables: { of: async () => ({}) },
    warn: (_, error) => expect.fail(error),
  };
  const repo = { manifest: async () => ({ schedule: '* * * * *', ...manifest }) };
  const etcd = etcdKey();
  const routes = new Map();
  const json = (server, path) =>
    routes.get(`${server} ${path.split('/')[1]}`)({ url: new URL(path, 'https://server') });
  const jobsOf = (machine, machines) => {
    const paths = { jobs: folder.file(machine) };
    return new Jobs({ fabric, clock, ports, repo, paths, machine, machines, nodes: [machine] });
  };
  const servers = SERVERS.map((machine) => {
    const machines = {
      claims: new JobClaims(etcd, '/mesh', { records: isReplicated ? etcd : new Map() }),
      route: (name, handler) => routes.set(`${machine} ${name}`, handler),
      others: () => SERVERS.filter((other) => other !== machine),
      hasFullDisk: () => false,
      links: { json },
    };
    return jobsOf(machine, machines);
  });
  await fabric.publishPlan(planRequest({ min: 0, max: 0 }));
  for (const jobs of servers) jobs.start();
  await settle();
  return {
    ...store,
    servers,
    jobsOf,
    host,
    /** Advances to the next scheduled time, and returns what the servers recorded for it. */
    async nextMinute() {
      await clock.advance(MINUTE_MS - (clock.now() % MINUTE_MS));
      const due = new Date(clock.now()).toISOString();
      const runs = () => servers.flatMap((jobs) => jobs.view('hello').runs);
      const active = () => runs().filter(({ startedAt, endedAt }) => startedAt && !endedAt);
      await until(
        () => runs().some((run) => run.due === due) && active().length === host.running.length,
      );
      return runs().filter((run) => run.due === due);
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(servers.map((jobs) => jobs.stop()));
      await store[Symbol.asyncDispose]();
      folder[Symbol.dispose]();
    },
  };
}

/** Starts a run by hand on `jobs`, and returns a function that ends the run. */
async function startRun({ host, clock }, jobs) {
  const ended = Array.fromAsync(jobs.run('hello'));
  await until(() => host.running.length === 1);
  return async () => {
    host.end(host.running[0].identity.pid);
    await clock.advance(1);
    await ended;
  };
}

describe('a job on several servers', () => {
  it.each(['b', 'c'])(
    'is skipped while a run is active on %s, and not afterwards',
    async (name) => {
      await using world = await threeServers();
      // Only server a has a node, so it makes the scheduled runs.
      await join(world, 'node-1');
      const endRun = await startRun(world, world.servers[SERVERS.indexOf(name)]);
      expect(await world.nextMinute()).toMatchObject([{ startedAt: null, missed: 1 }]);
      await endRun();
      expect(await world.nextMinute()).toMatchObject([{ startedAt: expect.any(String) }]);
    },
  );

  it('overlaps if its manifest allows it', async () => {
    await using world = await threeServers({ overlap: true });
    await join(world, 'node-1');
    await startRun(world, world.servers[1]);
    expect(await world.nextMinute()).toMatchObject([{ startedAt: expect.any(String) }]);
  });

  it.each([true, false])(
    'runs once per scheduled time (claims replicated: %s)',
    async (isReplicated) => {
      // Without nodes, every server believes that it is its turn.
      await using world = await threeServers({ overlap: true }, isReplicated);
      await world.nextMinute();
      await world.nextMinute();
      // Stopping waits until every started run is recorded.
      await Promise.all(world.servers.map((jobs) => jobs.stop()));
      expect(world.servers.flatMap((jobs) => jobs.view('hello').runs)).toHaveLength(2);
    },
  );
});

describe('a job on a single server', () => {
  it('does not repeat its last run after a restart, or after a second one', async () => {
    await using world = await threeServers({ overlap: true });
    await join(world, 'node-1');
    await world.nextMinute();
    await world.servers[0].stop();
    for (let restart = 0; restart < 2; restart++) {
      // Without claims, only the server's own history says what has run.
      const jobs = world.jobsOf('a');
      jobs.start();
      await settle();
      await jobs.stop();
      expect(jobs.view('hello').runs).toHaveLength(1);
    }
  });
});

describe('JobClaims', () => {
  it('gives a time to only one of two servers that race for it', async () => {
    const claims = new JobClaims(etcdKey(), '/mesh', { records: new Map() });
    const take = (machine, dueMs) => claims.take('hello', { dueMs, machine, instance: machine });
    expect(await Promise.all([take('a', 1), take('b', 1)])).toEqual([true, false]);
    expect([await take('b', 1), await take('b', 2)]).toEqual([false, true]);
  });
});
