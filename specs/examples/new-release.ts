import { mkdtempDisposableSync } from 'node:fs';
import { startTree } from 'mycelium-actors';
import { createMachine, waitFor } from 'xstate';

const firstRelease = createMachine({
  id: 'order',
  version: '1',
  context: { item: 'a book' },
  initial: 'new',
  states: { new: { on: { pay: 'paid' } }, paid: {} },
});

/**
 * This release renames `paid` to `packing`, adds a timer to it, and adds `parcels` to the context.
 */
const secondRelease = createMachine({
  id: 'order',
  version: '2',
  meta: { renamed: { states: { paid: 'packing' } } },
  context: { item: 'a book', parcels: 1 },
  initial: 'new',
  states: { new: { on: { pay: 'packing' } }, packing: { after: { 10: 'sent' } }, sent: {} },
});

// Each run needs a new journal, because the first release cannot read what the second one stores.
using folder = mkdtempDisposableSync('shop-');
const journal = `${folder.path}/shop.sqlite`;

const before = await startTree(
  {
    id: 'shop',
    type: 'supervisor',
    children: [{ id: 'order', logic: firstRelease, resume: 'snapshot' }],
  },
  { journal },
);
await before.sendDurably('shop/order', { type: 'pay' });
await before.stop();

const after = await startTree(
  {
    id: 'shop',
    type: 'supervisor',
    children: [{ id: 'order', logic: secondRelease, resume: 'snapshot' }],
  },
  { journal },
);
const { context } = await waitFor(after.actor('shop/order'), ({ value }) => value === 'sent');
console.log(`sent: ${context.item}, parcels: ${context.parcels}`);
await after.stop();
