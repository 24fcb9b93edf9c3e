import { expect, it, vi } from 'vitest';
import { add, orderOf, ordersOf, problemsOf, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const specOf = () => shopOf({ logic: orderOf({ waitMs: 600_000 }), keyed: { sleepAfterMs: 100 } });
const spied = (store) => ({
  ...store,
  messages: vi.fn(store.messages),
  isListening: async () => true,
});

it('a quiet process polls once a second, and ten times again after a commit', async () => {
  await using world = clusterWorld({ plant: spied });
  const { tree } = await world.start('a', specOf);
  const pollsIn = async (ms) => {
    world.store.messages.mockClear();
    await world.run(ms);
    return world.store.messages.mock.calls.length;
  };
  await world.run(11_500);
  expect(await pollsIn(5000)).toBe(5);
  tree.send('shop/order/1', add(1));
  expect(await pollsIn(5000)).toBeGreaterThan(45);

  const sender = await world.start('web', specOf, { owns: false, idleMs: 1000 });
  await world.run(20_300);
  const asked = sender.tree.ask('shop/order/1', { type: 'get' }, { timeoutMs: 150 });
  expect((await Promise.all([asked, world.run(150)]))[0]).toMatchObject({ items: [1] });
});

it('idle processes leave, and come back for the timers of a dead one, an event and a command', async () => {
  await using world = clusterWorld({ plant: spied });
  const { tree, reports } = await world.start('a', specOf, { idleMs: 1000 });
  const other = await world.start('b', specOf, { idleMs: 1000 });
  const count = (rows) => world.rows(`SELECT 1 FROM ${rows}`).length;
  for (const path of ordersOf(10)) tree.send(path, { type: 'wait' });
  await world.run(5000);
  other.kill();

  world.store.messages.mockClear();
  await world.run(590_000);
  expect([count('mesh_node'), world.store.messages.mock.calls.length]).toEqual([0, 0]);
  await world.run(10_000);
  expect([count('mesh_node'), count(`mesh_state WHERE state = 'reminded'`)]).toEqual([0, 10]);

  for (const [call, result] of [
    [() => tree.ask('shop/order/1', { type: 'get' }, { timeoutMs: 50 }), { items: [] }],
    [() => tree.sendDurably('shop/order/1', add(1), { until: 'applied' }), { isHandled: true }],
    [() => tree.cluster.pause('shop/order/1'), { applied: 1 }],
  ]) {
    const [outcome] = await Promise.all([call(), world.run(40_000)]);
    expect([outcome, count('mesh_node')]).toMatchObject([result, 0]);
  }
  expect(problemsOf(reports)).toEqual([]);
});
