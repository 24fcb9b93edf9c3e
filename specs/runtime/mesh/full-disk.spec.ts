/** @module-tag slow */
import { rmSync, statSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { Mesh } from '../../../runtime/mesh/mesh.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { RESERVE_BYTES } from '../../../runtime/system/space-reserve.ts';
import { deploy, meshWorld } from '../../support/mesh/world.ts';
import { needs } from '../../support/needs.ts';
import { NIGHTLY } from '../../support/repetitions.ts';
import { scratch } from '../../support/scratch.ts';
import { fillDisk, tmpfs } from '../../support/tmpfs.ts';
import { until } from '../../support/until.ts';

const LOGGER = `
  process.getBuiltinModule('http').createServer((request, response) => {
    console.log('GET', request.url, '.'.repeat(5000));
    response.end('hello');
  }).listen(process.env.PORT, '127.0.0.1');`;

const WORKER = {
  type: 'worker',
  runtime: { command: 'sh', args: ['-c', 'exec sleep 1000', '{binary}'] },
} as const;

/** A mesh on a small disk, with the app `shop`, which logs each request, and some workers. */
async function meshOnSmallDisk(workers: number) {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  const disk = stack.use(tmpfs(folder, 'size=64m'));
  const world = stack.use(await meshWorld({ parent: disk.path }));
  const binary = folder.file('logger.js');
  writeFileSync(binary, LOGGER);
  const mesh = await world.start({ nodes: 1 });
  const shop = await world.spore({ name: 'shop', version: '1.0.0', binary });
  await deploy(mesh, shop, { app: 'shop', min: 1, max: 1 });
  const worker = await world.spore({ name: 'worker', version: '1.0.0', manifest: WORKER });
  await deploy(mesh, worker, { app: 'worker', min: workers, max: workers });
  stack.defer(() => rmSync(`${disk.path}/ballast`, { force: true }));

  const reserveBytes = () => statSync(homePaths(world.home).reserve).size;
  const owned = stack.move();
  return {
    mesh,
    reserveBytes,
    /** Also takes the part of the reserve that the mesh frees. */
    async fill(): Promise<string> {
      fillDisk(disk.path);
      await until(() => reserveBytes() === RESERVE_BYTES / 2, 'half of the reserve to be freed');
      return fillDisk(disk.path);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

const callShop = async (mesh: Mesh): Promise<string> =>
  (await fetch(`${(await mesh.info()).edgeUrl}/shop/`)).text();

async function killWorkers(mesh: Mesh): Promise<void> {
  for (const { pid } of (await mesh.status('worker')).instances) process.kill(pid, 'SIGKILL');
}

describe('a mesh on a full disk', needs('mount'), () => {
  it('serves an app that only logs, and shows no stale report of one that has exited', async () => {
    await using world = await meshOnSmallDisk(1);
    const { mesh } = world;
    const [{ pid }] = (await mesh.status('shop')).instances;
    const ballast = await world.fill();
    for (let count = 0; count < 20; count++) expect(await callShop(mesh)).toBe('hello');

    await killWorkers(mesh);
    // The app may be degraded before the kill, so its state does not show that the process has ended.
    const isGone = async () => (await mesh.status('worker')).instances[0]?.state === 'gone';
    await until(isGone, 'the instance to be gone');
    expect(await mesh.status('worker')).toMatchObject({
      state: 'degraded',
      why: 'The state of its instances on node-1 is unknown, because it cannot be stored. Check whether the disk is full.',
      slots: [],
      endpoints: [],
      instances: [{ state: 'gone' }],
    });

    rmSync(ballast);
    const isRunning = async () => (await mesh.apps()).every(({ state }) => state === 'running');
    await until(isRunning, 'both apps to run');
    await until(() => world.reserveBytes() === RESERVE_BYTES, 'the reserve to be restored');
    expect((await mesh.status('shop')).instances).toMatchObject([{ pid }]);
  });

  // The spec above and the month also fill a disk.
  it('keeps its agent running while many slots cannot store their reports', NIGHTLY, async () => {
    await using world = await meshOnSmallDisk(16);
    const { mesh } = world;
    await world.fill();
    const changes: string[] = [];
    const unwatch = mesh.tree.watch('mesh/agents/node-1', ({ type }) => changes.push(type));

    await killWorkers(mesh);
    const restarts = () =>
      mesh.tree.whichChildren('mesh/agents/node-1').reduce((sum, one) => sum + one.restarts, 0);
    const isDown = () => changes.some((type) => type !== 'up');
    await until(() => isDown() || restarts() > 70, 'many restarts');
    unwatch();

    expect(isDown()).toBe(false);
    expect(await callShop(mesh)).toBe('hello');
  });
});
