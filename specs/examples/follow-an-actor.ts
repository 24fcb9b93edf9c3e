import { startTree } from 'mycelium-actors';
import { assign, emit, setup, waitFor } from 'xstate';

/** A cart that fails when it is shaken. */
const cartMachine = setup({
  types: {} as {
    context: { items: number };
    events: { type: 'add' } | { type: 'shake' } | { type: 'buy' };
    emitted: { type: 'sold'; items: number };
  },
  actions: {
    spill: () => {
      throw new Error('Everything fell out.');
    },
  },
}).createMachine({
  id: 'cart',
  context: { items: 0 },
  on: {
    add: { actions: assign({ items: ({ context }) => context.items + 1 }) },
    shake: { actions: 'spill' },
    buy: { actions: emit(({ context }) => ({ type: 'sold', items: context.items })) },
  },
});

const tree = await startTree({
  id: 'shop',
  type: 'supervisor',
  children: [{ id: 'cart', logic: cartMachine }],
});

const cart = tree.actor('shop/cart');
cart.subscribe(({ context }) => console.log(`${context.items} in the cart`));
const sold = new Promise<number>((resolve) => {
  cart.on('sold', ({ items }) => resolve(items));
});

cart.send({ type: 'add' });
cart.send({ type: 'shake' });
await waitFor(cart, ({ context }) => context.items === 0);
cart.send({ type: 'add' });
cart.send({ type: 'add' });
cart.send({ type: 'buy' });
console.log(`sold ${await sold}`);
await tree.stop();
