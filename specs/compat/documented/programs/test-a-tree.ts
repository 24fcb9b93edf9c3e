import assert from 'node:assert/strict';
import { createProbe, startTestTree } from 'mycelium-actors/testing';
import { sendTo, setup } from 'xstate';

const charge = { type: 'charge', cents: 500 };

/** An order that is charged when it is placed, and expires after an hour without payment. */
const orderMachine = setup({
  types: {} as { events: { type: 'place' } | { type: 'paid' } },
}).createMachine({
  id: 'order',
  initial: 'open',
  states: {
    open: {
      on: {
        place: {
          target: 'placed',
          actions: sendTo(({ system }) => system.get('shop/bank'), charge),
        },
      },
    },
    placed: { on: { paid: 'done' }, after: { 3_600_000: 'expired' } },
    expired: {},
    done: {},
  },
});

const bank = createProbe<{ type: 'charge'; cents: number }>();
await using tree = await startTestTree({
  id: 'shop',
  children: [
    { id: 'bank', logic: bank.logic },
    { id: 'order', logic: orderMachine },
  ],
});

tree.send('shop/order', { type: 'place' });
assert.equal((await bank.expect('charge')).cents, 500);
await tree.advance(3_600_000);
assert.equal(tree.snapshotOf('shop/order')?.value, 'expired');
await tree.crash('shop/order');
assert.equal(tree.snapshotOf('shop/order')?.value, 'open');
console.log('an hour passed, and a crash');
