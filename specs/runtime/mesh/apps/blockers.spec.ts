import { expect, it } from 'vitest';
import { REMOVED_SERVER } from '../../../../machines/workload/plan.ts';
import { blockerOf } from '../../../../runtime/mesh/apps/blockers.ts';
import { placeVolume, volumeWorld } from '../../../support/volume-world.ts';

const fixedBy = (command) => ({ cause: expect.any(String), fix: expect.stringContaining(command) });
const PLANNED = { cause: expect.any(String), isPlanned: true };

it.each([
  [['a'], { gone: ['a'] }, undefined],
  [['b'], { unreachable: ['c'] }, undefined],
  [['b'], { unreachable: ['b'] }, fixedBy('mesh node rm b')],
  [['b'], { gone: ['b'] }, fixedBy('mesh node rm b')],
  [['b', 'c'], {}, PLANNED],
  [['b', 'c'], { unreachable: ['b'] }, fixedBy('mesh node rm b')],
  [['b', 'c'], { unreachable: ['c'] }, fixedBy('mesh data move hello b')],
  [[REMOVED_SERVER], {}, fixedBy('mesh data')],
])(
  'blockerOf explains the wait for a volume on %j with the servers %j',
  async (place, servers, blocker) => {
    await using mesh = await volumeWorld({ ...servers, plan: { max: 0 } });
    await placeVolume(mesh.fabric, 'hello-2', REMOVED_SERVER);
    await placeVolume(mesh.fabric, 'hello', ...place);
    const plan = await mesh.fabric.plan('hello');
    expect(await blockerOf(mesh, plan)).toEqual(blocker);
    expect(await blockerOf(mesh, { ...plan, intent: 'stop' })).toBeUndefined();
  },
);

it.each([
  ['stop_first', ['c'], fixedBy('mesh node rm c')],
  ['blue_green', ['c'], { cause: expect.stringContaining('on c') }],
  ['stop_first', [], undefined],
])(
  'blockerOf explains the wait of a %s app if %j are unreachable',
  async (strategy, unreachable, blocker) => {
    await using mesh = await volumeWorld({ unreachable });
    mesh.fabric.assignments = async () => [{ node: 'b-1' }, { node: 'c-1' }];
    mesh.servers.serverOf = (agent) => agent[0];
    expect(await blockerOf(mesh, { ...(await mesh.fabric.plan('hello')), strategy })).toEqual(
      blocker,
    );
  },
);
