import { keyed, startTree } from 'mycelium-actors';
import { assign, fromPromise, setup, waitFor } from 'xstate';

const answer = Promise.withResolvers<void>();

const paymentMachine = setup({
  types: { context: {} as { isCaptured: boolean } },
  actors: { capture: fromPromise(() => answer.promise) },
}).createMachine({
  id: 'payment',
  context: { isCaptured: false },
  // Every state accepts the webhook, and only notes that it has come.
  on: { captured: { actions: assign({ isCaptured: true }) } },
  initial: 'open',
  states: {
    open: { on: { pay: 'capturing' } },
    capturing: { invoke: { src: 'capture', onDone: 'awaiting' } },
    // This state acts on the note, whether the webhook came before it or comes now.
    awaiting: { always: { guard: ({ context }) => context.isCaptured, target: 'paid' } },
    paid: {},
  },
});

const payments = keyed({ id: 'payment', logic: paymentMachine });
const tree = await startTree(payments, { journal: ':memory:' });
await tree.sendDurably('payment/42', { type: 'pay' });

// The provider's webhook overtakes its answer.
await tree.sendDurably('payment/42', { type: 'captured' }, { id: 'evt_1', until: 'applied' });
console.log((await tree.read('payment/42'))?.value);
answer.resolve();

console.log((await waitFor(tree.actor('payment/42'), (payment) => payment.matches('paid'))).value);
await tree.stop();
