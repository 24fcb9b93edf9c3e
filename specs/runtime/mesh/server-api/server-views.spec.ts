import { expect, it } from 'vitest';
import {
  refuseFullDisks,
  revertOnFullDisks,
} from '../../../../runtime/mesh/server-api/server-views.ts';
import { outcomeOf } from '../../../support/durable-world.ts';
import { placeVolume, volumeWorld } from '../../../support/volume-world.ts';

const REFUSED = 'MESH_ERR_MACHINE_REFUSED';

/** `hello` has an instance on `c`. */
async function withFullDisks({ full, volume, drained }) {
  const mesh = await volumeWorld({ drained });
  mesh.servers.hasFullDisk = (name) => full.includes(name);
  mesh.fabric.assignments = async () => [{ node: 'c-1' }];
  if (volume) await placeVolume(mesh.fabric, 'hello', volume);
  return mesh;
}

it.each([
  [{ full: ['b'] }, 'resolved'],
  [{ full: ['b', 'c'] }, REFUSED],
  [{ full: ['c'], drained: ['c'] }, 'resolved'],
  [{ full: ['c'], volume: 'b' }, 'resolved'],
  [{ full: ['c'], drained: ['c'], volume: 'c' }, REFUSED],
])('refuseFullDisks allows or refuses a deployment with %j', async (servers, outcome) => {
  await using mesh = await withFullDisks(servers);
  expect(await outcomeOf(refuseFullDisks(mesh, { app: 'hello', max: 1 }))).toBe(outcome);
});

it.each([
  [['b', 'c'], 'pending', 1],
  [['c'], 'succeeded', 0],
  [['b'], 'pending', 0],
  [['a', 'c'], 'pending', 0],
])(
  'with full disks on %j, revertOnFullDisks decides whether to revert a %s deployment',
  async (full, outcome, reverts) => {
    await using mesh = await withFullDisks({ full });
    const ended = [];
    mesh.fabric.history = async () => [{ generation: 1, outcome }];
    mesh.fabric.endDeployment = async (...all) => ended.push(all);
    await revertOnFullDisks(mesh);
    expect(ended).toHaveLength(reverts);
  },
);
