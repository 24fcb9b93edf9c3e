import { expect, it } from 'vitest';
import { PAGE_BYTES_MAX } from '../../../supervisor/keyed/store.ts';
import { add, itemsOf, ordersOf, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

it('actors whose records fill several pages can be indexed, woken, read, found and deleted', async () => {
  await using world = clusterWorld();
  const finished = async (promise) => (await Promise.all([promise, world.run(10)]))[0];
  const orders = ordersOf(9);
  const first = await world.start('a', () => shopOf());
  for (const path of orders) first.tree.send(path, add('x'.repeat(PAGE_BYTES_MAX / 4 - 100)));
  await world.run(10);
  await finished(first.tree.stop());
  world.sql('DELETE FROM mesh_indexed; DELETE FROM mesh_state');

  const { tree } = await world.start('a', () => shopOf());
  await world.run(10);
  expect(await finished(tree.cluster.count('shop/order'))).toMatchObject([
    { state: 'open', actors: 9 },
  ]);
  expect(await finished(tree.cluster.find(''))).toHaveLength(9);
  for (const path of orders) tree.send(path, add('tea'));
  await world.run(10);
  const read = await finished(Promise.all(orders.map((path) => tree.read(path))));
  expect(read.map(({ context }) => context.items.length)).toEqual(orders.map(() => 2));
  const deleted = tree.cluster.delete({ supervisor: 'shop/order', state: 'open' });
  expect((await finished(deleted)).applied).toBe(9);
  expect(await finished(itemsOf(tree, orders[8]))).toEqual([]);
});
