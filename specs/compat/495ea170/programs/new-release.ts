import { startTree } from 'mycelium-mesh';
import { createMachine, waitFor } from 'xstate';

const firstRelease = createMachine({
  id: 'order',
  version: '1',
  context: { item: 'a book' },
  initial: 'new',
  states: { new: { on: { pay: 'paid' } }, paid: {} },
});

/** Now `paid` is called `packing` and ends by itself, and an order knows its parcels. */
const secondRelease = createMachine({
  id: 'order',
  version: '2',
  context: { item: 'a book', parcels: 1 },
  initial: 'new',
  states: { new: { on: { pay: 'packing' } }, packing: { after: { 10: 'sent' } }, sent: {} },
});

/** Gets what a machine of another version has saved. */
const migrate = (saved: unknown): unknown => {
  const snapshot = saved as { readonly value: string };
  return snapshot.value === 'paid' ? { ...snapshot, value: 'packing' } : snapshot;
};

const before = await startTree(
  {
    id: 'shop',
    type: 'supervisor',
    children: [{ id: 'order', logic: firstRelease, resume: 'snapshot' }],
  },
  { journal: 'shop.sqlite', stopOnSignals: true },
);
await before.sendDurably('shop/order', { type: 'pay' });
await before.stop();

const after = await startTree(
  {
    id: 'shop',
    type: 'supervisor',
    children: [{ id: 'order', logic: secondRelease, resume: { from: 'snapshot', migrate } }],
  },
  { journal: 'shop.sqlite', stopOnSignals: true },
);
const { context } = await waitFor(after.actor('shop/order'), ({ value }) => value === 'sent');
console.log(`sent: ${context.item}, parcels: ${context.parcels}`);
await after.stop();
