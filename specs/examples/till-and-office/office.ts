// node office.ts RELAY_URL books the till's sales, each once and in order.
import { startPeer, startTree } from 'mycelium-mesh';
import { assign, setup } from 'xstate';

type Sale = { number: number; run: string; previousRun: string; cents: number; isOldest: boolean };
// `booked` has the last booked number of each run of the till.
const EMPTY = { row: 0, count: 0, balance: 0, booked: {} as Record<string, number> };

const ledgerMachine = setup({
  types: { context: EMPTY, events: {} as Sale & { type: 'sale'; row: number } },
}).createMachine({
  id: 'ledger',
  context: EMPTY,
  on: {
    // The ledger ignores a sale that it has booked, and a sale after a gap. The till repeats both.
    // The empty transition keeps them out of the log.
    sale: [
      {
        guard: ({ context: { booked }, event: { number, run, previousRun } }) =>
          number > (booked[run] ?? 0) && number - 1 <= (booked[previousRun] ?? 0),
        // The position is saved in the same commit as the sale.
        actions: assign(({ context, event }) => ({
          row: event.row,
          count: context.count + 1,
          balance: context.balance + event.cents,
          booked: { ...context.booked, [event.run]: event.number },
        })),
      },
      {},
    ],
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
const ledger = () => tree.snapshotOf('office/ledger')?.context ?? EMPTY;

// Start with the last booked sale, because the process may have died before confirming it.
const after = Math.max(0, ledger().row - 1);
for await (const { id, row, authorName, text } of peer.tail(after)) {
  if (authorName !== 'till' || !text?.startsWith('{"number":')) continue;
  const sale = JSON.parse(text) as Sale;
  await tree.sendDurably('office/ledger', { ...sale, type: 'sale', row });

  const { count, balance, booked } = ledger();
  const upTo = booked[sale.run] ?? 0;
  if (sale.isOldest && upTo < sale.number)
    throw new Error(
      `The ledger has lost sales before sale ${sale.number}. Restore a newer backup.`,
    );
  // The till reads all stored confirmations at each start, so they get a lifetime.
  const confirmation = { text: `booked ${sale.run} ${upTo}`, ttlSeconds: 6 * 86_400 };
  await peer.send({ ...confirmation, to: 'till', id: `booked-${upTo}-${id}` });
  console.log(`${count} sales, ${balance} cents`);
}
