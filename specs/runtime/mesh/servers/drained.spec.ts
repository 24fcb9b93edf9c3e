import { expect, it } from 'vitest';
import { refuseDrained, serverForVolume } from '../../../../runtime/mesh/servers/drained.ts';
import { outcomeOf } from '../../../support/durable-world.ts';
import { volumeWorld } from '../../../support/volume-world.ts';

it.each([
  [{ drained: ['b', 'aa'] }, 'a'],
  [{ drained: ['a'] }, 'b'],
  [{ drained: ['a', 'b'] }, 'c'],
  [{ drained: ['a'], unreachable: ['b'] }, 'c'],
  [{ drained: ['a', 'b'], unreachable: ['c'] }, 'a'],
])('with %j, serverForVolume puts a new volume on server %s', async (servers, chosen) => {
  await using mesh = await volumeWorld(servers);
  expect(await serverForVolume(mesh)).toBe(chosen);
  expect(await outcomeOf(refuseDrained(mesh, 'a', 'hello'))).toBe(
    servers.drained.includes('a') ? 'MESH_ERR_MACHINE_DATA' : 'resolved',
  );
});
