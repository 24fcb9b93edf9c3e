import { expect, it } from 'vitest';
import { BATCH_MAX } from '../../../supervisor/keyed/store.ts';
import { add, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

it.each([
  ['move', 0, 'No process'],
  ['messages', BATCH_MAX, 'queued'],
])('a request that times out says why, if `%s` hangs', async (method, queued, cause) => {
  const plant = (store) => ({ ...store, [method]: () => new Promise(() => {}) });
  await using world = clusterWorld({ plant });
  const { tree } = await world.start('a', () => shopOf());
  for (let n = 0; n < queued; n++) tree.send('shop/order/1', add(n));
  await world.run(500);

  const failure = tree.ask('shop/order/2', { type: 'get' }).catch((error) => error);
  await world.run(6000);
  expect((await failure).message).toContain(cause);
});
