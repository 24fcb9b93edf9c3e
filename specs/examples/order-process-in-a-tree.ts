import { startTree } from 'mycelium-actors';
import { toPromise, waitFor } from 'xstate';
import { orderMachine } from './machines/order.machine.ts';

const tree = await startTree({
  id: 'shop',
  children: [{ id: 'order', logic: orderMachine, input: { item: 'a book', cents: 1_200 } }],
});
const order = tree.actor('shop/order');

await waitFor(order, (snapshot) => snapshot.matches('unpaid'));
order.subscribe(({ value }) => console.log(`the order is ${value}`));
order.on('receipt', ({ cents }) => console.log(`received ${cents} cents`));
order.send({ type: 'pay', cents: 5 });
console.log(`still ${order.getSnapshot().value}`);
order.send({ type: 'pay', cents: 1_200 });
console.log(`sent: ${await toPromise(order)}`);
