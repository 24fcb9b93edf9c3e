import { expect, it } from 'vitest';
import { IdLocked } from '../../../supervisor/keyed/store.ts';
import { add, ordersOf, problemsOf, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const [LOCKED, OTHER] = ordersOf(2);
const itemsAt = (world, path) =>
  world
    .rows(`SELECT event FROM mesh_mail WHERE path = '${path}' ORDER BY seq`)
    .map(({ event }) => JSON.parse(event).item);

it('holds back only the locked recipient, reports it, and never stores a refused message', async () => {
  let isLocked = true;
  const plant = (store) => ({
    ...store,
    async post(sender, batch, messages) {
      if (isLocked && messages.some(({ id }) => id)) throw new IdLocked();
      return store.post(sender, batch, messages);
    },
  });
  await using world = clusterWorld({ plant });
  const spec = shopOf({ child: { mailbox: { capacity: 2 } } });
  const { tree, reports } = await world.start('a', () => spec, { owns: false });

  for (const item of [1, 2]) tree.send(LOCKED, add(item));
  await world.run(10);
  world.sql('DELETE FROM mesh_mail WHERE seq = 1');
  void tree.sendDurably(LOCKED, add(3), { id: 'a', timeoutMs: 60_000 });
  const refusal = tree.sendDurably(LOCKED, add(4)).catch(({ code }) => code);
  await world.run(10);
  expect(await refusal).toBe('MESH_ERR_CLUSTER_MAILBOX_FULL');

  world.sql('DELETE FROM mesh_mail');
  for (const path of [LOCKED, OTHER]) tree.send(path, add(5));
  await world.run(10);
  expect([itemsAt(world, LOCKED), itemsAt(world, OTHER)]).toEqual([[], [5]]);
  await world.run(4000);
  expect(problemsOf(reports)).toEqual(['MESH_ERR_CLUSTER_UNAVAILABLE']);

  isLocked = false;
  await world.run(500);
  expect(itemsAt(world, LOCKED)).toEqual([3, 5]);
});

it('does not split a batch that an earlier attempt may still store', async () => {
  let attempts = 0;
  const plant = (store) => ({
    ...store,
    async post(...batch) {
      if (++attempts === 1) throw new Error('connection lost');
      const known = await store.post(...batch);
      // The first attempt has arrived just after the second one gave up.
      if (attempts === 2) throw new IdLocked();
      return known;
    },
  });
  await using world = clusterWorld({ plant });
  const { tree } = await world.start('a', () => shopOf(), { owns: false });

  void tree.sendDurably(LOCKED, add(1), { id: 'a' });
  tree.send(OTHER, add(2));
  await world.run(1000);
  expect([itemsAt(world, LOCKED), itemsAt(world, OTHER)]).toEqual([[1], [2]]);
});
