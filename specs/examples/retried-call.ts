import { callOf, keyed, startTree } from 'mycelium-actors';
import { fromPromise, setup, waitFor } from 'xstate';

const charged = new Set<string>();

const charge = fromPromise(async ({ self }) => {
  // Send the key to the service, for example in an Idempotency-Key header.
  const { key, attempt } = callOf(self);
  charged.add(key);
  if (attempt < 3) throw Object.assign(new Error('Gateway timeout'), { status: 504 });
  console.log(`${charged.size} charge in ${attempt} attempts`);
});

const orderMachine = setup({ actors: { charge } }).createMachine({
  id: 'order',
  initial: 'open',
  states: {
    open: { on: { pay: 'charging' } },
    charging: { invoke: { src: 'charge', onDone: 'paid' } },
    paid: {},
  },
});

const orders = keyed({
  id: 'order',
  logic: orderMachine,
  calls: {
    charge: { backoff: { minMs: 100 }, concurrency: 20, isFinal: (error) => error.status === 402 },
  },
});

const tree = await startTree(orders, { journal: 'orders.sqlite' });
await tree.sendDurably('order/42', { type: 'pay' });
await waitFor(tree.actor('order/42'), (order) => order.matches('paid'));
await tree.stop();
