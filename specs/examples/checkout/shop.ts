import { treeSpec, type TreeOf } from 'mycelium-actors';
import { checkoutMachine } from './checkout.machine.ts';

export const shop = treeSpec({
  id: 'shop',
  children: [{ id: 'checkout', logic: checkoutMachine, backoff: { minMs: 1000 } }],
});

/** Accepts the program's tree and a test tree. The path and the event are type-checked. */
export const addToCart = (tree: TreeOf<typeof shop>, cents: number) =>
  tree.send('shop/checkout', { type: 'add', cents });
