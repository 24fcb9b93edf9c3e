import { describe, expect, it } from 'vitest';
import { ONLY_SERVER } from '../../../../machines/workload/plan.ts';
import { createFabric } from '../../../../runtime/workload/fabric/fabric.sqlite.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { removeOrphans } from '../../../../runtime/mesh/apps/orphans.ts';
import type { MeshParts } from '../../../../runtime/mesh/compose.ts';
import { inMemory, join, planRequest } from '../../../support/fabric-world.ts';
import { scratch } from '../../../support/scratch.ts';

describe('removeOrphans', () => {
  it('removes the obsolete agents of this server, but no agent of another server', async () => {
    using folder = scratch();
    const path = folder.file('fabric.sqlite');
    await using world = inMemory({ path });
    const other = createFabric({ path, clock: world.clock, server: 'beta' });
    await join({ ...world, fabric: other }, 'beta');
    await other.close();
    await join(world, 'node-1', 'node-2');
    await world.fabric.publishPlan(planRequest({ min: 3 }));
    const parts = {
      fabric: world.fabric,
      server: ONLY_SERVER,
      agents: ['node-1'],
      ports: { processes: { strays: async () => [] }, warn: () => {} },
      // A folder that cannot be removed does not fail the start.
      files: { sweep: async () => {}, prune: () => Promise.reject(new Error('busy')) },
    } as unknown as MeshParts;
    const guardedFiles = { holdLeftovers: async () => {} };
    await removeOrphans({ ...parts, guardedFiles, paths: homePaths(folder.path) });
    expect((await world.fabric.agents()).map(({ node: agent }) => agent)).toEqual([
      'beta',
      'node-1',
    ]);
    const places = (await world.fabric.assignments('hello')).map(({ node: agent }) => agent);
    expect(places).toContain('beta');
    expect(places).toHaveLength(3);
  });
});
