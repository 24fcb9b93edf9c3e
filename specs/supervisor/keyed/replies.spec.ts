import { expect, it } from 'vitest';
import { itemsOf, shopOf } from '../../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../../support/keyed/world.ts';

const ORDER = 'shop/order/42';

it('concurrent requests to a local actor take three statements, and replies are deleted later', async () => {
  const calls = [];
  const logged = ([name, call]) => [name, (...args) => (calls.push(name), call(...args))];
  const plant = (store) => Object.fromEntries(Object.entries(store).map(logged));
  await using world = clusterWorld({ plant });
  const { tree } = await world.start('a', () => shopOf());
  await world.run(110);
  for (let round = 0; round < 3; round++) {
    calls.length = 0;
    await Promise.all([itemsOf(tree, ORDER), itemsOf(tree, ORDER), world.run(5)]);
  }
  expect(calls.slice(0, 3)).toEqual(['post', 'messages', 'commit']);
  expect(await world.store.replies('shop//')).toHaveLength(2);

  // A request that another process must answer makes this one read the stored replies.
  await world.start('b', () => shopOf());
  await world.run(500);
  const others = ['1', '2', '3', '4', '5'].map((key) => itemsOf(tree, `shop/order/${key}`));
  await Promise.all([...others, world.run(500)]);
  expect(tree.deadLetters.count).toBe(0);
});

it('a caller gets its reply even if the process never learns the outcome of the commit', async () => {
  const plant = (store) => ({
    ...store,
    async commit(node, number, changes) {
      const result = await store.commit(node, number, changes);
      if (changes.messages.length === 0) return result;
      await store.leave(node);
      return 'evicted';
    },
  });
  await using world = clusterWorld({ plant });
  const { tree } = await world.start('a', () => shopOf());
  const [items] = await Promise.all([itemsOf(tree, ORDER), world.run(LEASE_MS)]);
  expect(items).toEqual([]);
});
