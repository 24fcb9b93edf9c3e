/** Work that finishes after `mesh.stop` runs again after the restore, but sends its messages once. */
import { describe, expect, it } from 'vitest';
import { assign, createMachine, fromPromise, sendTo } from 'xstate';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { SupervisedWorld } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const tell = (type: string, options?) =>
  sendTo(({ system }) => system.get('root/ledger'), { type }, options);
const succeed = (clock) => new Promise((resolve) => clock.setTimeout(resolve, 100));
const BATCHED = { from: 'snapshot', durability: { everyMs: 10, everyEvents: 1 } };

/** Each state sends `paid` once, after 100 ms. */
const WORK = {
  'a promise': { invoke: { src: 'slow', onDone: { target: 'paid', actions: tell('paid') } } },
  'a timer': { after: { 100: { target: 'paid', actions: tell('paid') } } },
  'a delayed message': { entry: tell('paid', { delay: 100 }), after: { 150: 'paid' } },
  'work that other work has started': {
    initial: 'first',
    states: {
      first: { after: { 40: 'second' } },
      second: { invoke: { src: 'slow', onDone: { target: '#paid', actions: tell('paid') } } },
    },
  },
};

/** Runs one process after another on the same journal. The shutdown of `shop` waits for its work. */
function shopOf(
  working,
  { ledger = 'snapshot', resume = 'snapshot', isLedgerFirst = true, src = succeed } = {},
) {
  const journal = new MemoryJournal();
  const received = [];
  let world;

  const slow = fromPromise(() => src(world.clock));
  const logic = createMachine({
    id: 'shop',
    context: { isStopping: false },
    initial: 'idle',
    on: { pay: '.working', 'mesh.stop': { actions: assign({ isStopping: true }) } },
    states: {
      idle: { on: { 'mesh.stop': 'closed' } },
      working,
      paid: {
        id: 'paid',
        always: [
          { guard: ({ context }) => context.isStopping, target: 'closed', actions: tell('bye') },
          'idle',
        ],
      },
      closed: { type: 'final' },
    },
  }).provide({ actors: { slow } });
  const recorder = createMachine({
    on: { '*': { actions: ({ event }) => received.push(event.type) } },
  });
  const children = [
    { id: 'ledger', logic: recorder, resume: ledger },
    { id: 'shop', logic, resume },
  ];
  if (!isLedgerFirst) children.reverse();

  return {
    received,
    async start() {
      const clock = world?.clock;
      world = new SupervisedWorld(children, {}, { journal, logger: () => {} });
      if (clock) await world.clock.advance(clock.now() - world.clock.now());
      await world.begin();
    },
    pay: () => world.tree.sendDurably('root/shop', { type: 'pay' }),
    send: (type: string) => world.tree.sendDurably('root/shop', { type }),
    wait: () => world.clock.advance(1000),
    async stop() {
      const stopped = world.tree.stop();
      // The grace period ends first.
      await settle(50);
      await world.clock.advance(1000);
      await stopped;
    },
  };
}

async function payDuringShutdown(shop): Promise<void> {
  await shop.start();
  await shop.pay();
  await shop.stop();
  await shop.start();
}

describe.each(Object.entries(WORK))('%s that finishes during a shutdown', (_, working) => {
  it.each([
    ['a durable recipient', {}],
    ['a plain recipient', { ledger: 'fresh' }],
    ['any recipient, with batched commits', { resume: BATCHED }],
  ])('sends its messages once to %s', async (_, options) => {
    const shop = shopOf(working, options);
    await payDuringShutdown(shop);
    await shop.wait();
    expect(shop.received).toEqual(['paid', 'bye']);

    await shop.pay();
    await shop.wait();
    await shop.stop();
    expect(shop.received).toEqual(['paid', 'bye', 'paid']);
  });

  it.each(['snapshot', 'fresh'])(
    'reaches a recipient that has stopped first: %s',
    async (ledger) => {
      const shop = shopOf(working, { ledger, isLedgerFirst: false });
      await payDuringShutdown(shop);
      await shop.wait();
      await shop.stop();
      expect(shop.received.filter((type) => type === 'paid')).toEqual(['paid']);
    },
  );
});

describe('the promise of a restored actor', () => {
  it('sends its messages once after further commits and shutdowns', async () => {
    const shop = shopOf(WORK['a promise']);
    await payDuringShutdown(shop);
    await shop.send('other');
    await shop.stop();
    await shop.start();
    await shop.wait();
    await shop.stop();
    expect(shop.received).toEqual(['paid', 'bye']);
  });

  it('sends a message of the same type after another outcome', async () => {
    const outcomes = [new Error('interrupted')];
    const src = (clock) =>
      new Promise((resolve, reject) =>
        clock.setTimeout(() => (outcomes.length > 0 ? reject(outcomes.pop()) : resolve(1)), 100),
      );
    const report = { target: 'paid', actions: tell('outcome') };
    const shop = shopOf({ invoke: { src: 'slow', onDone: report, onError: report } }, { src });
    await payDuringShutdown(shop);
    await shop.wait();
    await shop.stop();
    expect(shop.received).toEqual(['outcome', 'bye', 'outcome']);
  });

  it('does not keep a new promise with its id from sending', async () => {
    const shop = shopOf({ ...WORK['a promise'], on: { cancel: 'idle' } });
    await payDuringShutdown(shop);
    await shop.send('cancel');
    await shop.pay();
    await shop.wait();
    await shop.stop();
    expect(shop.received).toEqual(['paid', 'bye', 'paid']);
  });
});
