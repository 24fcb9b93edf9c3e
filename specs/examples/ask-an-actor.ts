import { reply, startTree, type Asked } from 'mycelium-actors';
import { assign, setup } from 'xstate';

/** Tracks the stock. `Asked` declares a request and the type of its reply. */
const stockMachine = setup({
  types: {} as {
    context: { apples: number };
    events:
      | { type: 'deliver'; apples: number }
      | Asked<{ type: 'count' }, { type: 'counted'; apples: number }>;
  },
}).createMachine({
  id: 'stock',
  context: { apples: 0 },
  on: {
    deliver: { actions: assign({ apples: ({ context, event }) => context.apples + event.apples }) },
    count: { actions: reply(({ context }) => ({ type: 'counted', apples: context.apples })) },
  },
});

const tree = await startTree({
  id: 'shop',
  children: [{ id: 'stock', logic: stockMachine }],
});

tree.send('shop/stock', { type: 'deliver', apples: 12 });
const { apples } = await tree.ask('shop/stock', { type: 'count' }, { timeoutMs: 1_000 });
console.log(`${apples * 2} halves of apples`);
await tree.stop();
