// node till.ts RELAY_URL records one sale for each line of input, such as "receipt-17 450".
import { createInterface } from 'node:readline';
import { startPeer, startTree } from 'mycelium-mesh';
import { assign, fromPromise, setup } from 'xstate';

type Sale = { number: number; cents: number };
const RESEND_MS = 3 * 24 * 60 * 60_000;

await using peer = await startPeer({ home: 'till', relay: process.argv[2] ?? '' });

const tillMachine = setup({
  types: {
    context: {} as { count: number; unbooked: Sale[] },
    events: {} as { type: 'sell'; cents: number } | { type: 'booked'; upTo: number },
  },
  actors: {
    // Within three days, a repeated id sends nothing. After that, the sale is sent again, because
    // its message may expire before the office is online.
    report: fromPromise(async ({ input }: { input: Sale[] }) => {
      const round = Math.floor(Date.now() / RESEND_MS);
      for (const sale of input)
        await peer.send({
          to: 'office',
          text: JSON.stringify(sale),
          id: `sale-${sale.number}-${round}`,
        });
    }),
  },
}).createMachine({
  id: 'till',
  context: { count: 0, unbooked: [] },
  initial: 'reporting',
  on: {
    sell: {
      target: '.reporting',
      actions: assign(({ context: { count, unbooked }, event: { cents } }) => ({
        count: count + 1,
        unbooked: [...unbooked, { number: count + 1, cents }],
      })),
    },
    booked: {
      actions: assign(({ context, event }) => ({
        unbooked: context.unbooked.filter(({ number }) => number > event.upTo),
      })),
    },
  },
  states: {
    reporting: {
      invoke: {
        src: 'report',
        input: ({ context }) => context.unbooked,
        onDone: 'waiting',
        onError: { target: 'waiting', actions: ({ event }) => console.error(event.error) },
      },
    },
    waiting: { after: { 60_000: 'reporting' } },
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

async function readSales(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const [, id, cents] = /^(\S+) (\d+)$/.exec(line) ?? [];
    if (id === undefined) {
      console.error(`Expected a receipt and whole cents, not "${line}".`);
      continue;
    }
    await tree.sendDurably('shop/till', { type: 'sell', cents: Number(cents) }, { id });
    console.log(`sold ${id}`);
  }
}

async function readConfirmations(): Promise<void> {
  // A confirmation can be applied twice, so the till needs no saved position.
  for await (const { authorName, text } of peer.tail({ after: 0, isContact: true }))
    if (authorName === 'office' && text?.startsWith('booked '))
      await tree.sendDurably('shop/till', { type: 'booked', upTo: Number(text.slice(7)) });
}

await Promise.all([readSales(), readConfirmations()]);
