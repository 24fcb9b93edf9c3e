import { expect, it } from 'vitest';
import { orderOf, shopOf } from '../../../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../../../support/keyed/world.ts';

const ORDER = 'shop/order/1';
const endless = () =>
  shopOf({ logic: orderOf({ work: () => new Promise(() => {}) }), shutdown: 100 });

it.each([
  ['was killed', (process) => process.kill(), [{ path: ORDER, attempts: 1 }]],
  ['was stopped', (process) => void process.tree.stop(), []],
])(
  'a busy actor is a crash suspect for at most 30 s if its last process %s',
  async (_, end, attempts) => {
    await using world = clusterWorld();
    const first = await world.start('a', endless);
    first.tree.send(ORDER, { type: 'work' });
    await world.run(500);
    end(first);
    await world.run(10 * LEASE_MS);
    await world.start('b', endless);
    await world.run(3 * LEASE_MS);
    expect(await world.store.attempts()).toMatchObject(attempts);
    await world.run(30_000);
    expect(await world.store.attempts()).toEqual([]);
  },
);
