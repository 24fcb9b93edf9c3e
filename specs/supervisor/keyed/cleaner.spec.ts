import { describe, expect, it } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import { add, itemsOf, shopOf } from '../../support/keyed/shop.ts';

const DAY = 24 * 3_600_000;

/** Makes one failed event and three events for a finished actor, and cleans up after `ms`. */
async function cleanUp(keyed, ms) {
  const reports = [];
  await using tree = await startTestTree(shopOf({ keyed }), {
    onReport: (one) => reports.push(one),
  });
  tree.send('shop/order/1', { type: 'crash' });
  tree.send('shop/order/2', { type: 'close' });
  await tree.settle();
  for (const item of [1, 2, 3]) tree.send('shop/order/2', add(item));
  await tree.advance(ms);
  tree.send('shop/order/3', add(1));
  await tree.settle();
  const counters = /dropped_total\{supervisor="shop\/order",reason="(\w+)"\} (\d+)/g;
  return {
    kept: (await tree.cluster.deadLetters('shop/order')).map(
      ({ event }) => event.item ?? event.type,
    ),
    logged: reports
      .filter(({ cause }) => cause?.code === 'MESH_ERR_CLUSTER_DEAD_LETTERS_DROPPED')
      .map(({ cause }) => cause.details.count),
    counted: Array.from(
      (await tree.metrics()).matchAll(counters),
      ([, why, count]) => `${why} ${count}`,
    ),
  };
}

describe('Cleaner', () => {
  it('does not let events for a finished actor displace a failed event', async () => {
    expect(await cleanUp({ deadLettersMax: 1 }, DAY)).toEqual({
      kept: ['crash', 3],
      logged: [2],
      counted: ['failed 0', 'gone 2'],
    });
  });

  it('deletes dead letters by age, and logs and counts them', async () => {
    expect((await cleanUp({ keepDeadLettersMs: DAY }, DAY - 1)).logged).toEqual([]);
    expect(await cleanUp({ keepDeadLettersMs: DAY }, DAY + 1)).toEqual({
      kept: [],
      logged: [1, 3],
      counted: ['failed 1', 'gone 3'],
    });
  });

  it.each([{}, { keepDeadLettersMs: Infinity, deadLettersMax: Infinity }])(
    'keeps a few dead letters at any age with %o',
    async (keyed) => {
      expect((await cleanUp(keyed, 400 * DAY)).kept).toEqual(['crash', 1, 2, 3]);
    },
  );
});

describe('an actor that expires in a quiet tree', () => {
  const ORDER = 'shop/order/1';

  async function expired() {
    const tree = await startTestTree(
      shopOf({ keyed: { keepFinishedMs: DAY, log: { keepMs: 9 * DAY } } }),
    );
    await tree.sendDurably(ORDER, { type: 'close' }, { id: 'one' });
    await tree.advance(2 * DAY);
    return tree;
  }

  it('is replaced by the first message', async () => {
    await using tree = await expired();
    expect(await itemsOf(tree, ORDER)).toEqual([]);
  });

  it('cannot be read, but keeps its log', async () => {
    await using tree = await expired();
    expect(await tree.read(ORDER)).toBeUndefined();
    expect(await tree.cluster.events(ORDER)).not.toEqual([]);
  });
});

it.each([
  ['by default', {}],
  ['if it was stored with the 30 days that 0.6.0 gave it', { keepFinishedMs: 30 * DAY }],
])('a finished actor is kept for ever %s', async (_, keyed) => {
  const order = 'shop/order/1';
  const journal = openJournal({ path: ':memory:', clock: new VirtualClock() });
  using _journal = { [Symbol.dispose]: () => journal.close() };
  await using first = await startTestTree(shopOf({ keyed }), { journal });
  await first.sendDurably(order, { type: 'close' }, { id: 'one' });
  await first.stop();

  await using tree = await startTestTree(shopOf(), { journal, logger: () => {} });
  await tree.advance(4000 * DAY);
  tree.send(order, add(1));
  await tree.settle();
  expect(await tree.read(order)).toMatchObject({ status: 'done' });
});

it('a finished actor that is paused expires only once it is resumed', async () => {
  const order = 'shop/order/1';
  await using tree = await startTestTree(shopOf({ keyed: { keepFinishedMs: DAY } }));
  async function countsAfter(ms: number) {
    await tree.advance(ms);
    await tree.read(order);
    return tree.cluster.count('shop/order');
  }
  await tree.sendDurably(order, { type: 'close' }, { id: 'one' });
  await tree.cluster.pause(order);
  expect(await countsAfter(2 * DAY)).toMatchObject([{ state: 'closed', suspended: 1 }]);

  await tree.cluster.resume(order);
  expect(await countsAfter(DAY / 24)).toEqual([]);
});
