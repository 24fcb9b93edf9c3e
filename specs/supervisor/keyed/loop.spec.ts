import { describe, expect, it } from 'vitest';
import { add, itemsOf, shopOf, problemsOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const ORDER = 'shop/order/42';
const CRASHED = 'MESH_ERR_CLUSTER_LOOP_CRASHED';

/** While `fault.left` is positive, the method returns a result that its caller cannot use. */
const breaking = (method, fault) => (store) => ({
  ...store,
  [method]: async (...args) => (fault.left-- > 0 ? [null] : store[method](...args)),
});

describe('Loop', () => {
  it.each([
    ['delivery', 'messages'],
    ['heartbeat', 'heartbeat'],
    ['outbox', 'backlog'],
    ['reply', 'replies'],
  ])('restarts the %s loop after an exception, and no event is lost', async (name, method) => {
    const fault = { left: 0 };
    await using world = clusterWorld({ plant: breaking(method, fault) });
    const processes = [
      await world.start('a', () => shopOf()),
      await world.start('web', () => shopOf(), { owns: false }),
    ];
    const { tree } = processes[1];
    await world.run(100);
    fault.left = 2;
    for (const item of [1, 2]) tree.send(ORDER, add(item));
    const items = itemsOf(tree, ORDER);
    await world.run(3000);
    expect(await items).toEqual([1, 2]);
    const crash = { code: CRASHED, details: { name } };
    const reports = processes.flatMap((one) => one.reports);
    expect(reports.filter(({ type }) => type === 'cluster_error')).toMatchObject([
      { cause: crash },
      { cause: crash },
    ]);
  });

  it.each(['messages', 'backlog'])(
    'backs off while `%s` keeps crashing its loop',
    async (method) => {
      const fault = { left: Infinity };
      await using world = clusterWorld({ plant: breaking(method, fault) });
      const { tree, reports } = await world.start('a', () => shopOf());
      const items = itemsOf(tree, ORDER);
      await world.run(6000);
      // The crashes are at 0, 50, 150, 350, 750, 1550 and 3150 ms.
      expect(problemsOf(reports)).toEqual(Array(7).fill(CRASHED));
      fault.left = 0;
      await world.run(1000);
      expect(await items).toEqual([]);
    },
  );
});
