// node office.ts RELAY_URL books the till's sales, each once and in order.
import { startPeer, startTree } from 'mycelium-mesh';
import { assign, setup } from 'xstate';

const ledgerMachine = setup({
  types: {
    context: {} as { row: number; count: number; balance: number },
    events: {} as { type: 'sale'; row: number; number: number; cents: number },
  },
}).createMachine({
  id: 'ledger',
  context: { row: 0, count: 0, balance: 0 },
  on: {
    // The ledger ignores a sale that it has booked, and a sale after a gap. The till repeats both.
    sale: {
      guard: ({ context, event }) => event.number === context.count + 1,
      // The position is saved in the same commit as the sale.
      actions: assign(({ context, event }) => ({
        row: event.row,
        count: event.number,
        balance: context.balance + event.cents,
      })),
    },
  },
});

await using peer = await startPeer({ home: 'office', relay: process.argv[2] ?? '' });
const tree = await startTree(
  {
    id: 'office',
    type: 'supervisor',
    children: [{ id: 'ledger', logic: ledgerMachine, resume: 'snapshot' }],
  },
  { journal: 'office.sqlite' },
);
const ledger = () => tree.snapshotOf('office/ledger')?.context ?? { row: 0, count: 0, balance: 0 };

// Start with the last booked sale, because the process may have died before confirming it.
const after = Math.max(0, ledger().row - 1);
for await (const { id, row, authorName, text } of peer.tail({ after, isContact: true })) {
  if (authorName !== 'till' || !text?.startsWith('{"number":')) continue;
  const { number, cents } = JSON.parse(text) as { number: number; cents: number };
  await tree.sendDurably('office/ledger', { type: 'sale', row, number, cents });
  const { count, balance } = ledger();
  await peer.send({ to: 'till', text: `booked ${count}`, id: `booked-${count}-${id}` });
  console.log(`${count} sales, ${balance} cents`);
}
