import { createActor, toPromise, waitFor } from 'xstate';
import { orderMachine } from './machines/order.machine.ts';

const order = createActor(orderMachine, { input: { item: 'a book', cents: 1_200 } }).start();

await waitFor(order, (snapshot) => snapshot.matches('unpaid'));
order.subscribe(({ value }) => console.log(`the order is ${value}`));
order.on('receipt', ({ cents }) => console.log(`received ${cents} cents`));
order.send({ type: 'pay', cents: 5 });
console.log(`still ${order.getSnapshot().value}`);
order.send({ type: 'pay', cents: 1_200 });
console.log(`sent: ${await toPromise(order)}`);
