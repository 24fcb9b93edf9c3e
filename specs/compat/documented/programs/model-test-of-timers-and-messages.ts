import assert from 'node:assert/strict';
import { createProbe, modelTests, startTestTree } from 'mycelium-actors/testing';
import { createMachine, sendTo } from 'xstate';

/** An order that releases its stock if it is not paid in time. */
const orderMachine = (timeoutMs: number) =>
  createMachine({
    id: 'order',
    initial: 'unpaid',
    states: {
      unpaid: { on: { pay: 'paid' }, after: { [timeoutMs]: 'expired' } },
      paid: {},
      expired: {
        entry: sendTo(
          ({ system }) => system.get('shop/stock'),
          ({ self }) => ({ type: 'release', order: self.id }),
        ),
      },
    },
  });

const tests = modelTests(orderMachine(900_000), {
  id: '42',
  events: [{ type: 'pay' }],
  checkTimers: true,
  sut: async () => {
    const stock = createProbe();
    const tree = await startTestTree({
      id: 'shop',
      type: 'supervisor',
      children: [
        { id: 'stock', logic: stock.logic },
        // Change this timeout to 899_999, and a case fails with "must not fire early".
        { id: '42', logic: orderMachine(900_000) },
      ],
    });
    return {
      apply: async (event) => {
        tree.send('shop/42', event);
        await tree.settle();
      },
      advanceTime: (ms) => tree.advance(ms),
      check: ({ value }) => assert.equal(tree.snapshotOf('shop/42')?.value, value),
      checkSent: async (expected) => {
        for (const { event } of expected) assert.deepEqual(await stock.expect(event.type), event);
        await stock.expectNothing();
      },
      dispose: async () => void (await tree.stop()),
    };
  },
});

for (const { name, run } of tests.cases) {
  await run();
  console.log(`ok  ${name}`);
}
