/**
 * A shop that sets no option but its journal. Run it with the URLs of the database and the bank, and with
 * `refunds` for the release that adds them. It runs the requests that its parent process sends.
 */
import { assign, fromPromise, setup } from 'xstate';
import { callOf, keyed, postgresJournal, startTree } from '../../../runtime/actors.ts';

const [url, bank, release] = process.argv.slice(2);

const transfer = fromPromise(async ({ input, self, signal }) => {
  const headers = { 'idempotency-key': callOf(self).key };
  await fetch(bank, { method: 'POST', headers, body: input, signal });
});
const transferring = (kind, onDone) => ({
  invoke: { src: 'transfer', input: ({ self }) => `${kind} ${self.id}`, onDone },
});

const logic = setup({ actors: { transfer } }).createMachine({
  id: 'order',
  context: { note: '' },
  initial: 'open',
  on: { note: { actions: assign({ note: ({ event }) => event.text.trim() }) } },
  states: {
    open: { on: { pay: 'charging' } },
    charging: transferring('charge', 'paid'),
    paid: {},
    ...(release === 'refunds' && {
      paid: { on: { refund: 'refunding' } },
      refunding: transferring('refund', 'refunded'),
      refunded: {},
    }),
  },
});

const tree = await startTree(keyed({ id: 'order', logic }), { journal: postgresJournal({ url }) });

const REQUESTS = {
  apply: (key, type) =>
    tree.sendDurably(`order/${key}`, { type }, { until: 'applied', timeoutMs: 600_000 }),
  state: async (key) => (await tree.read(`order/${key}`))?.value,
  isStopping: async () => tree.snapshotOf('order')?.value === 'stopping',
};

async function answer([id, name, ...args]) {
  process.send([id, await REQUESTS[name](...args).catch(({ code }) => ({ error: code }))]);
}
process.on('message', (request) => void answer(request));
process.send(['ready']);
