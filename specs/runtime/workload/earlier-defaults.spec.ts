import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { withEarlierDefaults } from '../../../runtime/workload/earlier-defaults.ts';
import { createFabric } from '../../../runtime/workload/fabric/fabric.sqlite.ts';
import { HISTORY_PER_APP_MAX } from '../../../runtime/workload/fabric/limits.ts';
import { scratch } from '../../support/scratch.ts';

const [OLD, NEW] = ['a'.repeat(64), 'b'.repeat(64)];
const SITE = { runtime: { args: ['{static_site}', '{dir}'] } };
const TODAY = { args: [], settings: { identity: 'optional' } };
const earlier = { isFrom020: () => false };

describe('an app that an earlier release deployed', () => {
  it('keeps its defaults through any number of restarts, until it gets a new package', async () => {
    using dir = scratch();
    const path = dir.file('fabric.sqlite');
    const fabric = createFabric({ path, clock: systemClock });
    await using _ = { [Symbol.asyncDispose]: () => fabric.close() };
    await fabric.registerAgent({ node: 'node-1', cpuMilli: 0, memoryMb: 0 });
    const deploy = async (digest) => {
      const nutrients = { cpuMilli: 0, memoryMb: 0 };
      const plan = { app: 'shop', digest, version: '1.0.0', min: 1, max: 1, nutrients };
      const made = await fabric.publishPlan({ ...plan, strategy: 'blue_green', restart: true });
      await fabric.endDeployment('shop', made.generation, 'succeeded', null);
    };
    const prepare = (digest, manifest = SITE, isCoordinatorBuiltIn = true) =>
      withEarlierDefaults(
        { prepare: async () => TODAY },
        { fabric, repo: { manifest: async () => manifest }, earlier, isCoordinatorBuiltIn },
      ).prepare({ app: 'shop', digest });
    await deploy(OLD);
    expect(await prepare(OLD)).toEqual(TODAY);
    {
      using database = new DatabaseSync(path);
      database.exec('UPDATE deployments SET changes = NULL, origin = NULL');
    }
    for (let nth = 0; nth <= HISTORY_PER_APP_MAX; nth++) await deploy(OLD);

    expect(await fabric.history('shop')).toHaveLength(HISTORY_PER_APP_MAX);
    expect(await prepare(OLD)).toEqual({
      args: ['--index-fallback'],
      settings: { identity: 'none' },
    });
    const app = { runtime: { args: [] } };
    expect(await prepare(OLD, { ...app, identity: 'optional' })).toEqual(TODAY);
    expect(await prepare(OLD, app, false)).toEqual(TODAY);
    await deploy(NEW);
    expect(await prepare(NEW)).toEqual(TODAY);
  });
});
