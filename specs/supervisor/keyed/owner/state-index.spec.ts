import { expect, it } from 'vitest';
import { shopOf } from '../../../support/keyed/shop.ts';
import { clusterWorld } from '../../../support/keyed/world.ts';

const ORDER = 'shop/order/1';

it('the state index is updated if a repair changes only the expiry of a finished actor', async () => {
  await using world = clusterWorld();
  const { tree } = await world.start('a', () => shopOf({ keyed: { keepFinishedMs: 60_000 } }));
  const expiryIn = (table) => world.rows(`SELECT expires_at FROM ${table}`)[0].expires_at;
  tree.send(ORDER, { type: 'close' });
  await world.run(1000);
  const before = expiryIn('mesh_state');
  const repair = async () => {
    const { rev, snapshot } = await tree.cluster.get(ORDER);
    await tree.cluster.repair(ORDER, { rev, snapshot: { ...snapshot, output: ['tea'] } });
  };
  await Promise.all([repair(), world.run(3000)]);
  expect(expiryIn('mesh_actor')).toBeGreaterThan(before);
  expect(expiryIn('mesh_state')).toBe(expiryIn('mesh_actor'));
});
