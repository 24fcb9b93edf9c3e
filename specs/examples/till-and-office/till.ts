// node till.ts RELAY_URL records one sale for each line of input, such as "receipt-17 450".
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import { startPeer, startTree } from 'mycelium-mesh';
import { assign, setup } from 'xstate';

// A restored till uses its numbers again, so a sale also names the run of the program that made it.
type Sale = { number: number; run: string; previousRun: string; cents: number };
const RUN = randomUUID();
const HOUR_MS = 60 * 60_000;
const RESEND_MS = 72 * HOUR_MS;

await using peer = await startPeer({ home: 'till', relay: process.argv[2] ?? '' });

const tillMachine = setup({
  types: {
    context: {} as { count: number; run: string; unbooked: Sale[] },
    events: {} as { type: 'sell'; cents: number } | { type: 'booked'; run: string; upTo: number },
  },
}).createMachine({
  id: 'till',
  context: { count: 0, run: '', unbooked: [] },
  on: {
    sell: {
      actions: assign(({ context: { count, run, unbooked }, event: { cents } }) => ({
        count: count + 1,
        run: RUN,
        unbooked: [...unbooked, { number: count + 1, run: RUN, previousRun: run, cents }],
      })),
    },
    booked: {
      actions: assign(({ context, event: { run, upTo } }) => ({
        unbooked: context.unbooked.filter((sale) => sale.run !== run || sale.number > upTo),
      })),
    },
  },
});

const tree = await startTree(
  {
    id: 'shop',
    type: 'supervisor',
    children: [{ id: 'till', logic: tillMachine, resume: 'snapshot' }],
  },
  { journal: 'till.sqlite' },
);
const unbooked = () => tree.snapshotOf('shop/till')?.context.unbooked ?? [];
const round = () => Math.floor(Date.now() / RESEND_MS);
let reportedUpTo = 0;
let lastRound = -1;

// A repeated id sends nothing. `isOldest` tells the office that it has confirmed all earlier sales.
async function report(sales: Sale[]): Promise<void> {
  const sends = sales.map((sale) => {
    const isOldest = sale.number === unbooked()[0]?.number;
    const attempt = isOldest ? `${RUN}-${Math.floor(Date.now() / HOUR_MS)}` : round();
    const id = `${sale.run}-${sale.number}-${attempt}`;
    reportedUpTo = Math.max(reportedUpTo, sale.number);
    return peer.send({ to: 'office', text: JSON.stringify({ ...sale, isOldest }), id });
  });
  await Promise.all(sends).catch(console.error);
}

// Messages expire, so each round repeats all unbooked sales.
async function repeatSales(): Promise<void> {
  const sales = round() === lastRound ? unbooked().slice(0, 1) : unbooked();
  lastRound = round();
  await report(sales);
}

async function readSales(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const [, id, cents] = /^(\S+) (\d+)$/.exec(line) ?? [];
    if (id === undefined) {
      console.error(`Expected a receipt and whole cents, not "${line}".`);
      continue;
    }
    await tree.sendDurably('shop/till', { type: 'sell', cents: Number(cents) }, { id });
    await report(unbooked().filter(({ number }) => number > reportedUpTo));
    console.log(`sold ${id}`);
  }
}

async function readConfirmations(): Promise<void> {
  // A confirmation can be applied twice, so the till needs no saved position.
  for await (const { authorName, text } of peer.tail(0)) {
    const [, run, upTo] = /^booked (\S+) (\d+)$/.exec(text ?? '') ?? [];
    if (authorName === 'office' && run !== undefined)
      await tree.sendDurably('shop/till', { type: 'booked', run, upTo: Number(upTo) });
  }
}

setInterval(() => void repeatSales(), 10_000);
await Promise.all([repeatSales(), readSales(), readConfirmations()]);
