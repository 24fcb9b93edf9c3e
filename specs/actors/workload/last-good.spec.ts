import { describe, expect, it } from 'vitest';
import type { PlanRequest } from '../../../machines/workload/plan.ts';
import { retireAgents } from '../../../runtime/mesh/apps/retire-agents.ts';
import { playedFiles, playedWorkload, workloadTree } from '../../support/workload-tree.ts';

const AGENTS = ['node-1', 'node-2'];
const SLOW = 'healthy_after:10000';

const budgetOf = (maxInstances: number) => ({ maxInstances, cpuMilli: 0, memoryMb: 0 });

/** `shutdown` stops the instances, `reboot` loses them, and `kill` leaves them running. */
type Restart = 'shutdown' | 'reboot' | 'kill';

/** A mesh on virtual time. Version N behaves as `modes[N]` says when an instance starts. */
async function restartable(modes: Record<string, string>, settings = {}) {
  const files = playedFiles({ stableMs: 5_000, ...settings });
  const started: string[] = [];
  const prepare = async (record) => {
    started.push(`${record.app} ${record.version}/${record.restart}`);
    return { ...(await files.prepare(record)), env: { SAMPLE_MODE: modes[record.version] ?? '' } };
  };
  const first = await playedWorkload(AGENTS, { files: { ...files, prepare } });
  const { clock, machine: host, ports } = first;
  const { fabric } = ports;
  let { tree } = first;
  const pass = async (ms: number) => {
    for (let left = ms; left > 0; left -= 250) await clock.advance(250);
  };
  const finish = async (work: Promise<unknown>) => {
    let isDone = false;
    const done = work.finally(() => (isDone = true));
    while (!isDone) await clock.advance(10);
    await done;
  };
  return {
    fabric,
    pass,
    /** The instances that were launched since the last restart. */
    started,
    async deploy(version: string, ms: number, more: Partial<PlanRequest> = {}) {
      const nutrients = { cpuMilli: 0, memoryMb: 0 };
      const plan = { app: 'shop', min: 1, max: 1, strategy: 'blue_green', nutrients, version };
      await fabric.publishPlan({ ...plan, digest: version.repeat(64), ...more });
      await pass(ms);
    },
    async restart(how: Restart) {
      if (how === 'shutdown') await finish(retireAgents({ agents: AGENTS, tree, clock }));
      await finish(tree.stop());
      if (how === 'reboot') for (const { identity } of host.running) host.end(identity.pid);
      await pass(250);
      started.length = 0;
      tree = workloadTree({ ...ports, processes: host.processes() }, AGENTS);
      await finish(tree.start());
      await pass(2_000);
    },
    async serving(app = 'shop') {
      const endpoints = new Set((await fabric.endpoints(app)).map(({ instance }) => instance));
      const records = await fabric.instances({ app });
      return records.filter(({ instance }) => endpoints.has(instance)).map((one) => one.version);
    },
    outcome: async (app = 'shop') => (await fabric.history(app))[0]?.outcome,
    async [Symbol.asyncDispose]() {
      await finish(tree.stop());
      await first[Symbol.asyncDispose]();
    },
  };
}

describe.each<Restart>(['shutdown', 'reboot'])('a %s during a deployment', (how) => {
  it('serves the last good version until the new one is healthy', async () => {
    await using mesh = await restartable({ 2: SLOW });
    await mesh.deploy('1', 7_000, { min: 2, max: 2 });
    await mesh.deploy('2', 1_000, { min: 2, max: 2 });
    await mesh.restart(how);
    expect(await mesh.serving()).toEqual(['1', '1']);
    const permissions = (await mesh.fabric.assignments('shop')).map((one) => one.permission);
    expect(permissions).toEqual(['launch', 'launch']);

    await mesh.pass(20_000);
    expect([await mesh.serving(), await mesh.outcome()]).toEqual([['2', '2'], 'succeeded']);
  });

  it('keeps that instance if the new version fails', async () => {
    await using mesh = await restartable({ 2: 'never_healthy' });
    await mesh.deploy('1', 7_000);
    await mesh.deploy('2', 1_000);
    await mesh.restart(how);
    expect(await mesh.fabric.assignments('shop')).toMatchObject([{ permission: 'launch' }]);
    await mesh.pass(40_000);
    expect([await mesh.serving(), await mesh.outcome()]).toEqual([['1'], 'reverted']);
    expect(mesh.started).toEqual(['shop 1/0', 'shop 2/0']);
  });

  it('passes over superseded and reverted versions, and their settings', async () => {
    await using mesh = await restartable({ 2: 'exit:1', 3: SLOW, 4: SLOW });
    await mesh.deploy('1', 7_000, { restart: true });
    await mesh.deploy('2', 2_000, { restart: true });
    await mesh.deploy('3', 1_000, { restart: true });
    await mesh.deploy('4', 1_000);
    await mesh.restart(how);
    expect(mesh.started).toEqual(['shop 1/1', 'shop 4/3']);
  });

  it('starts the stable time again if the traffic had already switched', async () => {
    await using mesh = await restartable({ 2: SLOW });
    await mesh.deploy('1', 7_000);
    await mesh.deploy('2', 13_000);
    expect([await mesh.serving(), await mesh.outcome()]).toEqual([['2'], 'pending']);
    await mesh.restart(how);
    expect(await mesh.serving()).toEqual(['1']);
    await mesh.pass(11_000);
    expect([await mesh.serving(), await mesh.outcome()]).toEqual([['2'], 'pending']);
    await mesh.pass(6_000);
    expect(await mesh.outcome()).toBe('succeeded');
  });

  it.each(['exit:1', 'never_healthy'])(
    'deploys the new version if the last good one now behaves as %s',
    async (mode) => {
      const modes = { 1: '', 2: SLOW };
      await using mesh = await restartable(modes, { startTimeoutMs: 900_000 });
      await mesh.deploy('1', 7_000);
      await mesh.deploy('2', 1_000);
      modes[1] = mode;
      await mesh.restart(how);
      await mesh.pass(mode === 'exit:1' ? 20_000 : 200_000);
      expect([await mesh.serving(), await mesh.outcome()]).toEqual([['2'], 'succeeded']);
      expect(mesh.started).toEqual(['shop 1/0', 'shop 2/0']);
    },
  );

  it('gives the old version none of the slots that the deployment adds', async () => {
    await using mesh = await restartable({ 2: SLOW });
    await mesh.deploy('1', 7_000);
    await mesh.deploy('2', 1_000, { min: 4, max: 4 });
    await mesh.restart(how);
    expect(await mesh.serving()).toEqual(['1']);
  });

  it('restores the Procfile processes that the last good version had', async () => {
    const processes = (...names: string[]) => ({
      processes: names.map((app) => ({ app, min: 1, max: 1, strategy: 'blue_green' as const })),
    });
    await using mesh = await restartable({ 2: SLOW });
    await mesh.deploy('1', 7_000, processes('shop-mail'));
    await mesh.deploy('2', 1_000, processes('shop-mail', 'shop-new'));
    await mesh.restart(how);
    const serving = () => Promise.all(['shop', 'shop-mail', 'shop-new'].map(mesh.serving));
    expect(await serving()).toEqual([['1'], ['1'], []]);
    await mesh.pass(20_000);
    expect(await serving()).toEqual([['2'], ['2'], ['2']]);
  });

  it.each([
    ['a first deployment', async () => {}, {}],
    ['a stop_first deployment', (mesh) => mesh.deploy('1', 7_000), { strategy: 'stop_first' }],
    ['an app that was scaled to zero', (mesh) => mesh.deploy('1', 7_000, { min: 0, max: 0 }), {}],
    [
      'an app that was stopped',
      async (mesh) => {
        await mesh.deploy('1', 7_000);
        await mesh.fabric.stopApp('shop');
        await mesh.pass(1_000);
      },
      {},
    ],
  ])('starts only the new version for %s', async (_, before, more) => {
    await using mesh = await restartable({ 2: SLOW });
    await before(mesh);
    await mesh.deploy('2', 1_000, more);
    await mesh.restart(how);
    await mesh.pass(20_000);
    expect([mesh.started, await mesh.outcome()]).toEqual([['shop 2/0'], 'succeeded']);
  });
});

describe('a deployment whose old instances are running', () => {
  it.each([
    ['before the switch', 1_000, ['1'], ['shop 2/0', 'shop 2/0']],
    ['after the switch', 13_000, ['2', '2'], []],
  ])('adopts them if the runtime is killed %s', async (_, ms, serving, started) => {
    await using mesh = await restartable({ 2: SLOW });
    await mesh.deploy('1', 7_000);
    await mesh.deploy('2', ms, { min: 2, max: 2 });
    await mesh.restart('kill');
    expect([await mesh.serving(), mesh.started]).toEqual([serving, started]);
  });

  it('starts only the new version in a slot that it adds, even if the old one is down', async () => {
    const modes = { 1: '', 2: SLOW };
    await using mesh = await restartable(modes);
    await mesh.deploy('1', 7_000, { min: 1, max: 4, budget: budgetOf(1) });
    modes[1] = 'never_healthy';
    await mesh.restart('shutdown');
    await mesh.deploy('2', 1_000, { min: 2, max: 2, budget: budgetOf(0) });
    expect(mesh.started).toEqual(['shop 1/0', 'shop 2/0', 'shop 2/0']);
  });
});
