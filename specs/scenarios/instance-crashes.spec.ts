import { describe, expect, it } from 'vitest';
import { homeIdOf } from '../../runtime/system/home.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { repetitions } from '../support/repetitions.ts';
import { RUN_SEED } from '../support/run-seed.ts';
import { seeded } from '../support/seeded.ts';
import { until } from '../support/until.ts';

/** How often an instance is killed, in rounds of one to all at once. */
const KILLS = repetitions(24, 60);
/** With more of them a round, which lasts as long as its longest back-off, kills more. */
const INSTANCES = 8;
const NODES = Array.from({ length: INSTANCES }, (_, index) => `node-${index + 1}`);

describe('instances that are killed', () => {
  it('are all restarted, with no orphan, no duplicate, and a correct endpoint table', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: INSTANCES });
    await deploy(mesh, await world.spore({ version: '1.0.0' }), { min: INSTANCES, max: INSTANCES });
    const homeId = homeIdOf(world.home);
    console.log(`seed ${RUN_SEED}`);
    const random = seeded(RUN_SEED);
    for (let killed = 0; killed < KILLS;) {
      const before = (await mesh.ps()).filter(({ role }) => role === 'active');
      const victims = before.filter(() => random() < 0.5).slice(0, KILLS - killed);
      if (victims.length === 0) continue;
      for (const { pid } of victims) process.kill(pid ?? 0, 'SIGKILL');
      const gone = new Set(victims.map(({ instance }) => instance));
      await until(
        async () =>
          (await mesh.status('hello')).endpoints.every(({ instance }) => !gone.has(instance)),
        'the endpoints of the dead are removed',
      );
      killed += victims.length;
      await until(async () => {
        const { endpoints, instances } = await mesh.status('hello');
        return endpoints.length === INSTANCES && instances.length === INSTANCES;
      }, 'all instances serve again');
      const { endpoints, instances } = await mesh.status('hello');
      const active = instances.filter(({ role }) => role === 'active');
      expect(active.map(({ node }) => node).toSorted()).toEqual(NODES);
      expect(endpoints.map(({ url }) => url).toSorted()).toEqual(
        active.map(({ port }) => `http://127.0.0.1:${port}`).toSorted(),
      );
      expect(
        processesOf(homeId)
          .map(({ pid }) => pid)
          .toSorted(),
      ).toEqual(active.map(({ pid }) => pid).toSorted());
      const answered = new Set<string | undefined>();
      for (let turn = 0; turn < 2 * INSTANCES; turn++) {
        const answer = await fetch(`${mesh.edgeUrl}/hello/environment`);
        expect(answer.status).toBe(200);
        answered.add(((await answer.json()) as Record<string, string>)['MESH_INSTANCE']);
      }
      expect(answered.size).toBe(INSTANCES);
    }
    const restarts = (await mesh.ps()).reduce((sum, row) => sum + row.restarts, 0);
    expect(restarts).toBe(KILLS);
  });
});
