import { describe, expect, it } from 'vitest';
import { limitedControl } from '../../../../runtime/mesh/access/limited-control.ts';
import { homeIdOf } from '../../../../runtime/system/home.ts';
import { processesOf } from '../../../support/mesh/processes-of.ts';
import { deploy, meshWorld } from '../../../support/mesh/world.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

describe('run', () => {
  it('replaces the processes of a stop_first app one at a time, and stops them before the proxy', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 2 });
    const options = { strategy: 'stop_first', min: 2, max: 2 };
    await deploy(mesh, await world.spore({ version: '1.0.0' }), options);
    const digest = await world.spore({ version: '2.0.0' });

    const { generation } = await mesh.run({ app: 'hello', digest, ...options });
    for await (const _ of mesh.follow('hello', generation)) {
      const { endpoints, instances } = await mesh.status('hello');
      expect(endpoints.length).toBeGreaterThanOrEqual(1);
      expect(instances.length).toBeLessThanOrEqual(2);
    }
    expect((await mesh.ps()).map(({ version }) => version)).toEqual(['2.0.0', '2.0.0']);

    const leftWithoutProxy = [];
    mesh.tree.onReport(({ path }) => {
      if (path === 'mesh/edge') leftWithoutProxy.push(processesOf(homeIdOf(world.home)));
    });
    await mesh.stop();
    expect(leftWithoutProxy).toEqual([[]]);
  });

  it("refuses a limited user another app's package and data", async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const alice = limitedControl(mesh, { name: 'alice', apps: ['site'], may: 'deploy' });
    const spore = (name, manifest) => world.spore({ name, version: '1.0.0', manifest });
    const run = (digest, more) => alice.run({ app: 'site', digest, min: 0, max: 0, ...more });
    const [site, shop] = [await spore('site'), await spore('shop')];
    const withShopData = await spore('site', { data: true, dataName: 'shop' });

    await expectRefusal(run(shop), 'MESH_ERR_FABRIC_NAME_MISMATCH');
    await run(site);
    await expectRefusal(run(shop, { anyName: false }), 'MESH_ERR_FABRIC_NAME_MISMATCH');
    await expectRefusal(run(shop, { anyName: true }), 'MESH_ERR_ACCESS_REFUSED');
    await expectRefusal(run(shop, { app: 'shop' }), 'MESH_ERR_ACCESS_REFUSED');
    await expectRefusal(run(withShopData, { onlyData: ['shop'] }), 'MESH_ERR_ACCESS_REFUSED');
    expect(await mesh.apps()).toMatchObject([{ plan: { app: 'site', digest: site } }]);
  });
});
