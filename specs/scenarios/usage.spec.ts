/** What a real mesh knows of the past and the disk of its apps, and what it forgets. */
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { deploy, deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { eventually } from '../support/until.ts';

const SHOP = `process.getBuiltinModule('node:http').createServer((_, answer) => answer.end()).listen(process.env.PORT, '127.0.0.1');`;
const ONE = { min: 1, max: 1 };
const totalOf = async (mesh) => (await mesh.traffic({ app: 'hello', startsMs: [0] })).total;

describe('a mesh', () => {
  it("keeps an app's traffic statistics across a restart, and resets them for a recreated app", async () => {
    await using world = await meshWorld();
    const binary = world.file('shop.cjs');
    writeFileSync(binary, SHOP);
    const digest = await world.spore({ version: '1.0.0', binary });
    const before = await world.start({ nodes: 1 });
    await deploy(before, digest, ONE);
    for (const agent of ['Firefox', 'Safari'])
      for (const path of ['/', '/cart', '/logo.png'])
        await (
          await fetch(`${before.edgeUrl}/hello${path}`, { headers: { 'user-agent': agent } })
        ).text();
    await before.stop();
    const mesh = await world.start({ nodes: 1 });
    expect(await totalOf(mesh)).toMatchObject({ visitors: 2, pages: 4, requests: 6, errors: 0 });
    await eventually(async () => expect(await mesh.ps()).toMatchObject([{ state: 'healthy' }]));
    process.kill((await mesh.ps())[0].pid, 'SIGKILL');
    await eventually(async () => expect((await totalOf(mesh)).restarts).toBe(1));
    expect((await mesh.status('hello')).lastEnd).not.toBeNull();
    await mesh.remove('hello');
    await deploy(mesh, digest, ONE);
    expect(await totalOf(mesh)).toMatchObject({ visitors: 0, requests: 0, restarts: 0 });
    expect(await mesh.status('hello')).toMatchObject({ lastEnd: null, lastFailure: null });
  });

  it('reports the disk usage of versions and data, and frees the space', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    for (const version of ['1.0.0', '2.0.0']) {
      const digest = await world.spore({ version, manifest: { data: true } });
      await deploy(mesh, digest, { ...ONE, strategy: 'stop_first' });
    }
    writeFileSync(
      join(world.home, 'data/hello/orders'),
      crypto.getRandomValues(new Uint8Array(65_536)),
    );
    await eventually(async () => {
      const [{ dataBytes, versions }] = (await mesh.diskUsage()).apps;
      expect(dataBytes).toBeGreaterThanOrEqual(65_536);
      expect(
        versions.map((one) => [one.version, one.packageBytes > 0, one.filesBytes > 0]),
      ).toEqual([
        ['2.0.0', true, true],
        ['1.0.0', true, false],
      ]);
    });
    await mesh.remove('hello', true);
    expect(readdirSync(join(world.home, 'repo'))).toEqual([]);
  });

  it('reports a job as failed from a failed run until a run succeeds', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const stateAfter = async (exitCode) => {
      const binary = world.file('job.mjs');
      writeFileSync(binary, `process.exit(${exitCode});`);
      const digest = await world.spore({
        version: '1.0.0',
        binary,
        manifest: { schedule: '0 0 29 2 *' },
      });
      await deploymentOf(mesh, 'hello', (await mesh.run({ app: 'hello', digest })).generation);
      await eventually(async () => {
        const [last] = (await Array.fromAsync(mesh.runJob('hello'))).toReversed();
        expect(last.exitCode).toBe(exitCode);
      });
      const [{ state, why }] = await mesh.apps();
      return `${state}: ${why}`;
    };
    expect(await stateAfter(2)).toMatch(/^failed: .* exited with code 2\. The next run is/);
    const { children } = (await mesh.describe()).children.find(({ id }) => id === 'background');
    expect(children.find(({ id }) => id === 'jobs').children[1]).toMatchObject({
      id: 'hello',
      lastError: { message: expect.stringContaining('code 2') },
    });
    expect(await stateAfter(0)).toMatch(/^scheduled/);
  });
});
