import { keyed, reply, startTree, type Asked } from 'mycelium-actors';
import { assign, setup } from 'xstate';

const orderMachine = setup({
  types: {
    context: {} as { cents: number },
    events: {} as
      | { type: 'pay'; cents: number }
      | Asked<{ type: 'total' }, { type: 'paid'; cents: number }>,
  },
}).createMachine({
  id: 'order',
  version: '1',
  context: { cents: 0 },
  on: {
    pay: { actions: assign({ cents: ({ context, event }) => context.cents + event.cents }) },
    total: { actions: reply(({ context }) => ({ type: 'paid', cents: context.cents })) },
  },
});

const tree = await startTree(
  { id: 'shop', children: [keyed({ id: 'order', logic: orderMachine })] },
  // Use a 'postgres://…' URL here to share the orders between processes.
  { journal: 'shop.sqlite' },
);

// The first event starts the order. The id deduplicates the repeated payment.
await tree.sendDurably('shop/order/42', { type: 'pay', cents: 1_200 }, { id: 'payment-7' });
await tree.sendDurably('shop/order/42', { type: 'pay', cents: 1_200 }, { id: 'payment-7' });
const { cents } = await tree.ask('shop/order/42', { type: 'total' });
const stored = await tree.read('shop/order/42');
console.log(`paid ${cents}, stored ${stored?.context.cents}`);
await tree.stop();
