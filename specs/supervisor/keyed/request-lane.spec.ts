import { expect, it } from 'vitest';
import { MESSAGES_MAX } from '../../../supervisor/keyed/store.ts';
import { add, itemsOf, orderOf, ordersOf, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const [BUSY, ASKED, CONFIRMED, TIMED] = ordersOf(4);

it('requests skip a backlog, but neither they nor timers overtake messages for their own actor', async () => {
  const plant = (store) => ({
    ...store,
    async commit(node, number, changes) {
      const delayMs = (600 * changes.consumed.length) / MESSAGES_MAX;
      if (delayMs > 0) await new Promise((resolve) => world.clock.setTimeout(resolve, delayMs));
      return store.commit(node, number, changes);
    },
  });
  await using world = clusterWorld({ plant });
  const { tree } = await world.start('a', () => shopOf({ logic: orderOf({ waitMs: 400 }) }));
  const states = [];
  const isBehind = () =>
    world.rows(`SELECT 1 FROM mesh_mail WHERE path = '${BUSY}' LIMIT 1 OFFSET ${MESSAGES_MAX}`)
      .length > 0;
  tree.send(TIMED, { type: 'wait' });
  await world.run(200);

  for (let n = 0; n < 5 * MESSAGES_MAX; n++) tree.send(BUSY, { type: 'view' });
  tree.send(TIMED, { type: 'close' });
  tree.send(ASKED, add(1));
  const requests = [
    itemsOf(tree, BUSY),
    itemsOf(tree, ASKED),
    tree.sendDurably(CONFIRMED, add(2), { until: 'applied', timeoutMs: 60_000 }),
  ].map(async (request) => [await request, isBehind()]);
  for (let n = 0; n < 60; n++) {
    await world.run(100);
    states.push(world.rows(`SELECT state FROM mesh_state WHERE path = '${TIMED}'`)[0]?.state);
  }

  expect(await Promise.all(requests)).toMatchObject([
    [[], false],
    [[1], true],
    [{ isHandled: true }, true],
  ]);
  expect([...new Set(states)]).toEqual(['waiting', 'closed']);
});
