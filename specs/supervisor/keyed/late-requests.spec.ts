import { describe, expect, it } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { loggedOrders } from '../../compliance/fields-and-log.suite.ts';
import { add, faultyShopOf, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const failure = (code, text) => ({
  code: `MESH_ERR_SUPERVISOR_ASK_${code}`,
  message: expect.stringContaining(text),
});
const OF_ANY_ACTOR = [
  ['pay', 'TIMED_OUT', '"open": refused by isEnough'],
  ['ship', 'TIMED_OUT', 'no transition'],
  ['crash', 'UNANSWERED', 'XYZ'],
];

describe.each([true, false])('a request from a process with owns: %s', (owns) => {
  it.each([
    ...OF_ANY_ACTOR,
    ['charge', 'TIMED_OUT', 'is suspended'],
    ['renew', 'TIMED_OUT', 'GOLD'],
    ['get', 'TIMED_OUT', 'is paused'],
  ])('fails for %s with %s, and says: %s', async (type, code, text) => {
    await using world = clusterWorld();
    const specOf = () => loggedOrders({ calls: { charge: { attempts: 1 } } });
    const { tree } = await world.start('a', specOf, { owns });
    if (!owns) await world.start('b', specOf);
    tree.send('order/1', { type: 'set' });
    await world.run(500);
    if (type === 'get') void tree.cluster.pause('order/1');
    await world.run(500);

    const askedMs = world.clock.now();
    const result = tree
      .ask('order/1', { type })
      .catch((error) => [error, world.clock.now() - askedMs]);
    await world.run(5001);
    expect(await result).toMatchObject([failure(code, text), code === 'TIMED_OUT' ? 5000 : 0]);
  });
});

it.each(OF_ANY_ACTOR)(
  'a request to a plain actor fails for %s with %s, and says: %s',
  async (type, code, text) => {
    const [{ logic }] = loggedOrders().children;
    await using tree = await startTestTree({
      id: 'shop',
      type: 'supervisor',
      children: [{ id: 'order', logic }],
    });
    const result = tree.ask('shop/order', { type }).catch((error) => error);
    await tree.advance(5000);
    expect(await result).toMatchObject(failure(code, text));
  },
);

it.each([undefined, 'a'])(
  'a request with the id %s says that a non-keyed actor is suspended',
  async (id) => {
    const { children } = loggedOrders({ calls: { charge: { attempts: 1 } } });
    await using tree = await startTestTree({ id: 'shop', type: 'supervisor', children });
    tree.send('shop/order', { type: 'charge' });
    await tree.settle();
    await expect(tree.ask('shop/order', { type: 'get' }, { id })).rejects.toMatchObject(
      failure('UNREACHABLE', 'suspended'),
    );
  },
);

it('`read` and the report of a suspension have the same cause and hint', async () => {
  await using world = clusterWorld();
  const old = await world.start('a', () => shopOf());
  old.tree.send('shop/order/1', add(1));
  await world.run(500);
  old.kill();
  const { tree, reports } = await world.start('a', () => faultyShopOf());
  tree.send('shop/order/1', add(2));
  const read = tree.read('shop/order/1').catch((error) => error.toJSON());
  await world.run(500);

  const { code, cause, hint } = reports.find(({ type }) => type === 'set_aside').cause;
  expect(code).toBe('MESH_ERR_JOURNAL_SNAPSHOT_HELD');
  expect(await read).toMatchObject({ code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED', cause, hint });
});
