import { describe, expect, it } from 'vitest';
import { assign, createMachine, forwardTo, sendParent, sendTo, setup } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';
import { afterCrash, contextOf, program } from '../../support/durable-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';

const log = assign({ log: ({ context, event }) => [...context.log, event.text] });
const child = createMachine({
  after: { 500: { actions: sendParent({ type: 'log', text: 'child timer' }) } },
  on: {
    echo: { actions: sendParent(({ event }) => ({ ...event, type: 'again' })) },
    again: { actions: sendParent(({ event }) => ({ ...event, type: 'log' })) },
  },
});
const logic = setup({ actors: { child } }).createMachine({
  id: 'parent',
  context: { log: [] },
  invoke: { id: 'child', src: 'child' },
  after: { 300: { actions: assign({ log: ({ context }) => [...context.log, 'own timer'] }) } },
  on: {
    log: { actions: log },
    echo: { actions: forwardTo('child') },
    again: { actions: forwardTo('child') },
  },
});

/** One message every 200 ms. The child machine answers the first after two round trips. */
const MESSAGES = [
  { type: 'echo', text: 'at 200' },
  { type: 'log', text: 'at 400' },
  { type: 'log', text: 'at 600' },
];
const IN_ORDER = ['at 200', 'own timer', 'at 400', 'child timer', 'at 600'];

describe('after an outage, messages and the timers of child machines keep their order', () => {
  it('in a durable actor', async () => {
    const sender = createMachine({
      on: {
        post: {
          actions: sendTo(
            ({ system }) => system.get('root/a'),
            ({ event }) => event.message,
          ),
        },
      },
    });
    const children = [
      { id: 'a', logic, resume: 'snapshot' },
      { id: 'sender', logic: sender, resume: 'snapshot' },
    ];
    const journal = new MemoryJournal();
    const first = await program(journal, children);
    await first.tree.terminateChild('root', 'a');
    for (const message of MESSAGES) {
      await first.clock.advance(200);
      first.tree.send('root/sender', { type: 'post', message });
      await settle();
    }
    const clock = new VirtualClock(first.clock.now() + 1000);
    const next = await program(afterCrash(journal), children, { clock });
    await settle();
    expect(contextOf(next, 'a').log).toEqual(IN_ORDER);
  });

  it('in a keyed actor', async () => {
    await using world = clusterWorld();
    const specOf = () => shopOf({ logic });
    const worker = await world.start('worker', specOf);
    const { tree } = await world.start('web', specOf, { owns: false });
    tree.send('shop/order/42', { type: 'start' });
    await world.run(1);
    void worker.tree.stop();
    for (const message of MESSAGES) {
      await world.run(200);
      tree.send('shop/order/42', message);
    }
    await world.run(200);
    await world.start('worker', specOf);
    await world.run(400);
    const [{ record }] = await world.store.find('shop/order/42', 1);
    expect(JSON.parse(record).snapshot.context.log).toEqual(IN_ORDER);
  });
});

it('a delayed event keeps `self` while its keyed sender sleeps', async () => {
  const caller = createMachine({
    on: {
      call: {
        actions: sendTo(
          ({ system }) => system.get('shop/order/stock'),
          ({ self }) => ({ type: 'ping', by: { ref: self } }),
          { delay: 5000 },
        ),
      },
      ping: { actions: sendTo(({ event }) => event.by.ref, { type: 'pong' }) },
      pong: { actions: assign({ isAnswered: true }) },
    },
  });
  await using tree = await startTestTree(shopOf({ logic: caller, keyed: { sleepAfterMs: 0 } }));
  tree.send('shop/order/42', { type: 'call' });
  await tree.advance(6000);
  await tree.settle();
  expect((await tree.read('shop/order/42')).context).toEqual({ isAnswered: true });
});
