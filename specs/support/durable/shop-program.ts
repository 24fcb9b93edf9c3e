/**
 * One life of the ticket shop, with a mail service that often fails. It loads, waits for a line that says
 * what its customers want and when to die, and only then opens the journal.
 */
import { readFileSync, writeSync } from 'node:fs';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fromPromise, waitFor } from 'xstate';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { createTree } from '../../../supervisor/create-tree.ts';
import { SEAT_CENTS, orderMachine, stockMachine } from '../../examples/ticket-shop/machines.ts';
import { seeded } from '../seeded.ts';

const { file, seed, customers, dieAt, isLast } = JSON.parse(readFileSync(0, 'utf8'));
const print = (...line) => writeSync(1, `${JSON.stringify(line)}\n`);
const die = () => process.kill(process.pid, 'SIGKILL');
const random = seeded(seed);

const journal = openJournal({ path: file, clock: systemClock });
print('opened', journal.paths('shop//mail/').length);
const commit = journal.commit.bind(journal);
let moments = 0;
journal.commit = (writes) => {
  if (moments === 0) print('committing');
  if (moments++ === dieAt) die();
  commit(writes);
  if (moments++ === dieAt) die();
};

const order = orderMachine.provide({
  actors: {
    sendMail: fromPromise(async ({ input }) => {
      if (random() < 0.3) throw new Error('The mail service is down.');
      print('mailed', input.key);
    }),
  },
  delays: { retry: 5, payment: ({ context }) => (context.email === 'forget' ? 100 : 86_400_000) },
});
const children = Object.entries({ stock: stockMachine, order }).map(([id, logic]) => ({
  id,
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  children: [{ id: 'one', logic, resume: 'snapshot' }],
}));
const logger = ({ message }) => print('logged', message);
const tree = createTree(
  { id: 'shop', type: 'supervisor', children },
  {
    journal,
    logger,
    clock: systemClock,
    defer: setImmediate,
    random: { fraction: random, hex: () => seed },
  },
);
await tree.start();
await tree.startChild('shop/stock', { id: 'hamlet' });

const reaches = (path, states) =>
  waitFor(tree.actor(path), ({ value }) => states.test(value), { timeout: 60_000 });

/** Repeats only what was not acknowledged. */
async function serve({ id, seats, wish: intent, isPlaced }) {
  const path = `shop/order/${id}`;
  const send = (event) => tree.sendDurably(path, event, { id: event.type, timeoutMs: 60_000 });
  if (!isPlaced) {
    await tree.startChild('shop/order', { id });
    await send({ type: 'place', show: 'hamlet', seats, email: intent });
    print('placed', id);
  }
  await reaches(path, /^(?!reserving)/);
  if (intent !== 'forget') await send({ type: intent, cents: seats * SEAT_CENTS });
  print('served', id);
}

const served = Promise.all(customers.map(serve));
if (!isLast) {
  for (let turn = 0; turn < 20; turn++) await nextTurn();
  die();
}
await served;
for (const { id, path } of tree.whichChildren('shop/order'))
  print('ended', id, (await reaches(path, /confirmed|cancelled|soldOut/)).value);
// The last order's letter to the stock is committed with this.
await tree.sendDurably('shop/stock/hamlet', { type: 'get' }, { timeoutMs: 60_000 });
print('stock', await tree.ask('shop/stock/hamlet', { type: 'get' }, { timeoutMs: 60_000 }));
await tree.stop();
