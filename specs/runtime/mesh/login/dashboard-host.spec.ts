/**
 * Whose the host of the page is, in a real mesh.
 * @module-tag slow
 */
import { describe, expect, it } from 'vitest';
import { deploymentOf, meshWorld } from '../../../support/mesh/world.ts';

const taken = { code: 'MESH_ERR_INSPECT_HOST_TAKEN' };
const at = (host) => [{ host, path: '/' }];

describe('the dashboard host', () => {
  it('cannot be shared with an app, whichever claimed it first', async () => {
    await using world = await meshWorld();
    const digest = await world.spore({ version: '1.0.0' });
    const start = (pageHost) => world.start({ nodes: 1, edge: pageHost ? { pageHost } : {} });
    const plain = await start();
    await expect(plain.pageLink({})).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_NO_HOST' });
    await expect(plain.pageLogOut({})).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_NO_HOST' });
    const { generation } = await plain.run({ app: 'hello', digest, hosts: at('shop.test') });
    await deploymentOf(plain, 'hello', generation);
    await plain.stop();

    await expect(start('shop.test')).rejects.toMatchObject(taken);
    const mesh = await start('mesh.test');
    await expect(mesh.run({ app: 'hello', digest, hosts: at('mesh.test') })).rejects.toMatchObject(
      taken,
    );
    await expect(mesh.pageLink({ person: 'nobody' })).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_LOGIN',
    });
  });
});
