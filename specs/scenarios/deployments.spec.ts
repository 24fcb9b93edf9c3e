import { describe, expect, it } from 'vitest';
import { pairPath } from '../../actors/workload/paths.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { CRASH_LOOP_FAILURES } from '../../machines/workload/agent-app.machine.ts';
import type { Mesh } from '../../runtime/mesh/mesh.ts';
import { homeIdOf } from '../../runtime/system/home.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { steadyLoad } from '../support/mesh/steady-load.ts';
import { deploy, deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { until } from '../support/until.ts';

const activeOf = async (mesh: Mesh) => (await mesh.ps()).filter(({ role }) => role === 'active');
const versionsOf = async (mesh: Mesh) => (await activeOf(mesh)).map(({ version }) => version);
const nodesOf = async (mesh: Mesh) => (await activeOf(mesh)).map(({ node }) => node);
const isQuiet = async (mesh: Mesh, count: number): Promise<boolean> => {
  const { instances, endpoints, state } = await mesh.status('hello');
  return state === 'running' && instances.length === count && endpoints.length === count;
};

describe('a deployment', () => {
  it('places one instance per agent between min and max, and more if min requires it', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    const digest = await world.spore({ version: '1.0.0' });
    await deploy(mesh, digest, { min: 1, max: 5 });
    expect(await nodesOf(mesh)).toEqual(['node-1', 'node-2', 'node-3']);

    const load = steadyLoad(`${mesh.edgeUrl}/hello/version`, 200);
    const up = await mesh.scale({ app: 'hello', min: 5, max: 5 });
    expect((await deploymentOf(mesh, 'hello', up.generation)).deployment.outcome).toBe('succeeded');
    expect(await activeOf(mesh)).toHaveLength(5);
    expect((await mesh.status('hello')).endpoints).toHaveLength(5);

    const before = new Set((await mesh.ps()).map(({ instance }) => instance));
    const down = await mesh.scale({ app: 'hello', min: 1, max: 1 });
    await deploymentOf(mesh, 'hello', down.generation);
    await until(() => isQuiet(mesh, 1), 'four of five are gone');
    // Scaling replaces nothing: the one that is left is one of those that were there.
    expect((await mesh.ps()).every(({ instance }) => before.has(instance))).toBe(true);
    expect((await load.stop()).failures).toEqual([]);
  });

  it('supports rollback and restart, and records both in its history', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    await deploy(mesh, await world.spore({ version: '1.0.0' }));
    await deploy(mesh, await world.spore({ version: '2.0.0' }));
    const back = await mesh.rollback('hello');
    await deploymentOf(mesh, 'hello', back.generation);
    expect(await versionsOf(mesh)).toEqual(['1.0.0', '1.0.0', '1.0.0']);

    await until(() => isQuiet(mesh, 3), 'the old ones are gone');
    const before = new Set((await mesh.ps()).map(({ instance }) => instance));
    const again = await mesh.restart('hello');
    await deploymentOf(mesh, 'hello', again.generation);
    expect((await activeOf(mesh)).some(({ instance }) => before.has(instance))).toBe(false);
    expect((await mesh.history('hello')).map((one) => [one.version, one.outcome])).toEqual([
      ['1.0.0', 'succeeded'],
      ['1.0.0', 'succeeded'],
      ['2.0.0', 'succeeded'],
      ['1.0.0', 'succeeded'],
    ]);
  });

  it('is superseded by a newer one, and the newer one wins', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    await deploy(mesh, await world.spore({ version: '1.0.0' }));
    const slow = await world.spore({ version: '2.0.0', mode: 'healthy_after:1500' });
    const quick = await world.spore({ version: '3.0.0' });
    const first = await mesh.run({ app: 'hello', digest: slow, min: 3, max: 3 });
    const second = await deploy(mesh, quick);
    expect(second.deployment.outcome).toBe('succeeded');
    expect(await versionsOf(mesh)).toEqual(['3.0.0', '3.0.0', '3.0.0']);
    const history = await mesh.history('hello');
    expect(history.find(({ generation }) => generation === first.generation)?.outcome).toBe(
      'superseded',
    );
    await until(() => isQuiet(mesh, 3), 'nothing of the slower one is left');
  });

  it('launches nothing twice when the same plan is published again', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    const digest = await world.spore({ version: '1.0.0' });
    await deploy(mesh, digest);
    const before = (await mesh.ps()).map(({ instance }) => instance).toSorted();
    await deploy(mesh, digest);
    expect((await mesh.ps()).map(({ instance }) => instance).toSorted()).toEqual(before);
  });

  it('stops a singleton before it starts the next, one slot after the other', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    await deploy(mesh, await world.spore({ version: '1.0.0' }), { strategy: 'stop_first' });
    let most = 0;
    const timer = setInterval(() => {
      const alive = processesOf(homeIdOf(world.home)).length;
      most = Math.max(most, alive);
    }, 5);
    const next = await world.spore({ version: '2.0.0' });
    const { deployment } = await deploy(mesh, next, { strategy: 'stop_first' });
    clearInterval(timer);
    expect(deployment.outcome).toBe('succeeded');
    expect(await versionsOf(mesh)).toEqual(['2.0.0', '2.0.0', '2.0.0']);
    expect(most).toBe(3);

    const broken = await world.spore({ version: '3.0.0', mode: 'exit:9' });
    const reverted = await deploy(mesh, broken, { strategy: 'stop_first' });
    expect(reverted.deployment.outcome).toBe('reverted');
    await until(() => isQuiet(mesh, 3), 'the old revision serves again');
    expect(await versionsOf(mesh)).toEqual(['2.0.0', '2.0.0', '2.0.0']);
  });

  it('can be stopped, run again, and removed', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    const digest = await world.spore({ version: '1.0.0' });
    await deploy(mesh, digest);
    await mesh.stopApp('hello');
    await until(async () => (await mesh.ps()).length === 0, 'nothing runs');
    expect(processesOf(homeIdOf(world.home))).toEqual([]);
    expect((await mesh.status('hello')).state).toBe('stopped');
    expect((await fetch(`${mesh.edgeUrl}/hello/`)).status).toBe(503);

    expect((await deploy(mesh, digest)).deployment.outcome).toBe('succeeded');
    await mesh.remove('hello');
    expect(await mesh.apps()).toEqual([]);
    expect((await fetch(`${mesh.edgeUrl}/hello/`)).status).toBe(404);
    const asked = await mesh.status('hello').catch(codeOf);
    expect(asked).toBe('MESH_ERR_FABRIC_UNKNOWN_APP');
  });

  it('is refused if min exceeds the budget, and is capped by the budget below max', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    const digest = await world.spore({ version: '1.0.0' });
    const budget = { maxInstances: 2 };
    const refused = mesh.run({ app: 'hello', digest, min: 3, max: 3, budget }).catch(codeOf);
    expect(await refused).toBe('MESH_ERR_FABRIC_BUDGET_EXCEEDED');
    expect(await mesh.ps()).toEqual([]);
    const plan = await mesh.run({ app: 'hello', digest, min: 1, max: 3, budget });
    await deploymentOf(mesh, 'hello', plan.generation);
    expect(await activeOf(mesh)).toHaveLength(2);
  });

  it('refuses an older spore if only newer ones are allowed', async () => {
    await using at = await meshWorld();
    const [first, second] = [
      await at.spore({ version: '1.9.0' }),
      await at.spore({ version: '1.10.0' }),
    ];
    const mesh = await at.start({ nodes: 1 });
    const run = (digest: string) => mesh.run({ app: 'hello', digest, newerOnly: true });
    const ended = async ({ generation }: { readonly generation: number }) =>
      (await deploymentOf(mesh, 'hello', generation)).deployment.outcome;
    expect(await ended(await run(second))).toBe('succeeded');
    await expect(run(first)).rejects.toMatchObject({ code: 'MESH_ERR_FABRIC_OLDER' });
    expect(await ended(await mesh.run({ app: 'hello', digest: first }))).toBe('succeeded');
    // What was gone back to on purpose is what the next one is compared with.
    expect(await ended(await run(second))).toBe('succeeded');
  });

  it('is refused if the spore has a different name, unless that is allowed', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    const digest = await world.spore({ version: '1.0.0' });
    const refused = mesh.run({ app: 'hello-staging', digest }).catch(codeOf);
    expect(await refused).toBe('MESH_ERR_FABRIC_NAME_MISMATCH');
    expect(await mesh.apps()).toEqual([]);
    const plan = await mesh.run({ app: 'hello-staging', digest, anyName: true });
    const { deployment } = await deploymentOf(mesh, 'hello-staging', plan.generation);
    expect(deployment.outcome).toBe('succeeded');
  });

  it('survives the crash of its actors: a pair, an agent, an instance, the edge', async () => {
    await using world = await meshWorld();
    const mesh = await world.start();
    await deploy(mesh, await world.spore({ version: '1.0.0' }));
    const before = (await mesh.ps()).map(({ pid }) => pid).toSorted();
    const slot = { app: 'hello', node: 'node-1', ordinal: 0 };
    const [first] = await mesh.ps();
    const crashes: [string, { type: string; [key: string]: unknown }][] = [
      [pairPath(slot), { type: 'report.failed', message: 'as told' }],
      [pairPath(slot), { type: 'instance.lost', instance: first?.instance }],
      ['mesh/agents/node-1/@agent', { type: 'heartbeat.failed', message: 'as told' }],
      ['mesh/edge/listener', { type: 'routes.failed', message: 'as told' }],
    ];
    for (const [path, event] of crashes) {
      const restarted = new Promise<void>((resolve) => {
        const stop = mesh.tree.onReport((report) => {
          if (report.type !== 'restart' || report.path !== path) return;
          stop();
          resolve();
        });
      });
      mesh.tree.send(path, event);
      await restarted;
      await until(() => isQuiet(mesh, 3), `all is well after ${path}`);
      await until(async () => {
        // Refused while the listener restarts, which is what is waited for.
        const answer = await fetch(`${mesh.edgeUrl}/hello/version`).catch(() => undefined);
        return answer?.status === 200;
      }, 'the edge serves');
    }
    expect((await mesh.ps()).map(({ pid }) => pid).toSorted()).toEqual(before);
  });

  it('reports a crash loop, which the next good version ends', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const dying = await world.spore({ version: '1.0.0', mode: 'exit_after:1000:4' });
    await deploy(mesh, dying, { min: 1, max: 1 });
    await until(async () => {
      const { state } = await mesh.status('hello');
      return state === 'crash_looping';
    }, 'the loop is seen');
    const { why, slots } = await mesh.status('hello');
    expect(why).toContain('exited with code 4');
    expect(slots[0]?.restarts).toBeGreaterThanOrEqual(CRASH_LOOP_FAILURES);
    const good = await deploy(mesh, await world.spore({ version: '2.0.0' }), { min: 1, max: 1 });
    expect(good.deployment.outcome).toBe('succeeded');
    await until(() => isQuiet(mesh, 1), 'it runs');
  });
});

it('rolls back only the code, or the settings too, and records the earlier settings', async () => {
  await using world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  const [one, two] = [
    await world.spore({ version: '1.0.0' }),
    await world.spore({ version: '2.0.0' }),
  ];
  const ends = async (plan) => {
    const { deployment } = await deploymentOf(mesh, 'hello', plan.generation);
    expect(deployment.outcome).toBe('succeeded');
    return deployment;
  };
  const single = { min: 1, max: 1 };
  await deploy(mesh, one, single);
  const by = { origin: { by: 'alice' } };
  await ends(await mesh.configure({ app: 'hello', env: { MODE: 'good' }, ...by }));
  await deploy(mesh, two, single);
  await ends(
    await mesh.configure({ app: 'hello', env: { MODE: 'bad' }, secrets: { KEY: 'x' }, ...by }),
  );

  const withSettings = await ends(await mesh.rollback('hello', undefined, true, { by: 'bob' }));
  expect(withSettings).toMatchObject({
    digest: two,
    origin: { by: 'bob' },
    changes: [
      { kind: 'rollback', generation: 3, kept: [] },
      { kind: 'variables', set: ['MODE'] },
      { kind: 'secrets', removed: ['KEY'] },
    ],
  });
  expect(await mesh.settings('hello')).toEqual({ env: { MODE: 'good' }, secrets: [] });
  expect(await mesh.settings('hello', 4)).toEqual({ env: { MODE: 'bad' }, secrets: ['KEY'] });

  const codeAlone = await ends(await mesh.rollback('hello', 1));
  expect(codeAlone).toMatchObject({
    digest: one,
    changes: [{ kind: 'rollback', generation: 1, kept: ['MODE'] }],
  });
  expect(await mesh.settings('hello')).toMatchObject({ env: { MODE: 'good' } });
  await expect(mesh.settings('hello', 99)).rejects.toMatchObject({
    code: 'MESH_ERR_FABRIC_NO_ROLLBACK',
  });
});
