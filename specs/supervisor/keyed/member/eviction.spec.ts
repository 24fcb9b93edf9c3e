import { expect, it } from 'vitest';
import { shopOf, problemsOf } from '../../../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../../../support/keyed/world.ts';

it('no process is evicted after an outage that began between a heartbeat and the eviction check', async () => {
  let afterBeat;
  await using world = clusterWorld({
    plant: (store) => ({
      ...store,
      heartbeat: (...all) => store.heartbeat(...all).finally(afterBeat),
    }),
  });
  const both = [await world.start('a', () => shopOf()), await world.start('b', () => shopOf())];
  await world.run(2 * LEASE_MS);
  afterBeat = () => {
    afterBeat = undefined;
    for (const process of both) process.cut(1.5 * LEASE_MS);
  };
  await world.run(6 * LEASE_MS);
  expect(afterBeat).toBeUndefined();
  const troubles = both.flatMap(({ reports }) => problemsOf(reports));
  expect(troubles).not.toContain('MESH_ERR_CLUSTER_LEASE_LOST');
});
