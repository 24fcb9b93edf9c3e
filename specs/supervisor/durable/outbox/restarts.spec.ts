import { describe, expect, it } from 'vitest';
import { createMachine, enqueueActions, fromCallback, fromTransition } from 'xstate';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import { openJournal } from '../../../../runtime/library/storage/journal/journal.sqlite.ts';
import { add, orderOf, shopOf } from '../../../support/keyed/shop.ts';
import {
  afterCrash,
  contextOf,
  durable,
  outcomeOf,
  program,
} from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import { SupervisedWorld } from '../../../support/supervised.ts';
import { VirtualClock, settle } from '../../../support/virtual-clock.ts';

const sender = durable(orderOf());

describe('message ids across two restarts', () => {
  it('are not duplicates to a keyed actor, even if the journal has no messages left', async () => {
    const journal = openJournal({ path: ':memory:', clock: new VirtualClock() });
    const spec = shopOf({ others: [sender] });
    for (const run of [1, 2, 3]) {
      await using tree = await startTestTree(spec, { journal });
      for (const item of [run, -run])
        tree.send('shop/a', { type: 'tell', to: 'shop/order/1', item });
      tree.send('shop/order/2', add(run));
      await tree.advance(1_000);
      const itemsOf = async (key) => (await tree.read(`shop/order/${key}`)).context.items;
      expect(await itemsOf(1)).toEqual([1, -1, 2, -2, 3, -3].slice(0, 2 * run));
      expect(await itemsOf(2)).toEqual([1, 2, 3].slice(0, run));
    }
    journal.close();
  });

  it('do not overwrite undelivered messages, even if every run has the same random source', async () => {
    const receiver = { ...sender, id: 'b' };
    let journal = new MemoryJournal();
    for (const run of [1, 2, 3]) {
      // The sender is ready at once; the receiver is behind a child that never is.
      const blocker = { id: 'blocker', logic: orderOf(), ready: () => false };
      const world = new SupervisedWorld([sender, blocker, receiver], {}, { journal });
      await world.begin();
      for (const item of [run, -run])
        world.tree.send('root/a', { type: 'tell', to: 'root/b', item });
      await settle();
      journal = afterCrash(journal);
    }
    await using world = await program(journal, [sender, receiver]);
    expect(contextOf(world, 'b').items).toEqual([1, -1, 2, -2, 3, -3]);
  });

  it('give each request its own reply address', async () => {
    const addresses = new Set();
    const logic = fromCallback(({ receive }) => receive(({ replyTo }) => addresses.add(replyTo)));
    for (const run of [1, 2, 3]) {
      await using world = await SupervisedWorld.up(
        [{ id: 'a', logic }],
        {},
        { clock: new VirtualClock(run) },
      );
      void outcomeOf(world.tree.ask('root/a', { type: 'get' }));
      await settle();
    }
    expect(addresses.size).toBe(3);
  });
});

describe('the count of queued messages', () => {
  it('decreases on delivery, so a bounded mailbox accepts more than its capacity over time', async () => {
    const [rounds, perRound] = [11, 10_000];
    const burst = enqueueActions(({ enqueue, system }) => {
      for (let sent = 0; sent < perRound; sent++)
        enqueue.sendTo(system.get('root/b'), { type: 'count' });
    });
    const counter = fromTransition((count) => count + 1, 0);
    await using world = await program(new MemoryJournal(), [
      durable(createMachine({ on: { burst: { actions: burst } } })),
      durable(counter, 'snapshot', {
        id: 'b',
        mailbox: { capacity: perRound, overflow: 'refuse' },
      }),
    ]);
    for (let round = 0; round < rounds; round++) await world.notify('a', 'burst');
    expect(contextOf(world, 'b')).toBe(rounds * perRound);
  });
});
