import { describe, expect, it } from 'vitest';
import { assign, createMachine, sendTo } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { WARNINGS_MAX } from '../../../supervisor/delivery/warnings.ts';
import { add, itemsOf, orderOf, ordersOf, shopOf } from '../../support/keyed/shop.ts';

const ORDER = 'shop/order/1';
const refuse = assign(() => {
  throw new Error('out of paper');
});
const others = [
  { id: 'durable', logic: orderOf(), resume: 'snapshot' },
  { id: 'plain', logic: orderOf() },
  { id: 'faulty', logic: createMachine({ on: { add: { actions: refuse } } }), resume: 'snapshot' },
];

async function start(options = {}) {
  const lines = [];
  const logger = ({ message }) => message.includes('dead letter') && lines.push(message);
  return Object.assign(await startTestTree(shopOf({ others }), { logger, ...options }), { lines });
}

describe('a stored dead letter', () => {
  it.each([ORDER, 'shop/durable', 'shop/plain'])(
    'keeps a message from %s to an invalid key',
    async (from) => {
      await using tree = await start();
      for (const key of ['2026/42', '', 'a\0b', 'x'.repeat(201)])
        tree.send(from, { type: 'tell', to: `shop/order/${key}`, item: 1 });
      await tree.advance(1000);

      expect(await tree.cluster.replay({ supervisor: 'shop/order' })).toMatchObject({
        applied: 0,
        skipped: 4,
      });
      expect(await tree.cluster.deadLetters('shop/order')).toMatchObject(
        Array.from({ length: 4 }, () => ({ event: add(1) })),
      );
      expect(tree.lines).toEqual(Array(4).fill(expect.stringContaining('event add ')));
    },
  );

  it.each([
    ['crashes its actor', 'crash', [{ type: 'crash' }]],
    ['follows the final state', 'add', [{ type: 'close' }, add(1)]],
    ['is too large', 'add', [{ type: 'tell', to: 'shop/order/2', chars: 2 ** 20 }]],
    ['crashes a non-keyed actor', 'add', [{ type: 'tell', to: 'shop/faulty', item: 1 }]],
  ])('is logged with its type if it %s', async (_, type, events) => {
    await using tree = await start();
    for (const event of events) tree.send(ORDER, event);
    await tree.advance(1000);

    expect((await tree.cluster.overview()).deadLetters.count).toBe(1);
    expect(tree.lines).toEqual([expect.stringContaining(`event ${type} `)]);
  });

  it('keeps the type of its id in a replay', async () => {
    await using tree = await start();
    await itemsOf(tree, ORDER);
    await tree.sendDurably(ORDER, { type: 'crash' }, { id: 'a' });
    await tree.settle();
    await tree.cluster.pause(ORDER);

    await tree.cluster.replay(ORDER);
    await expect(tree.ask(ORDER, { type: 'get' }, { id: 'a' })).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_INVALID',
    });
  });

  it.each([
    [true, WARNINGS_MAX],
    [false, 0],
  ])('follows warnsOfDeadLetters: %s and its rate limit', async (warnsOfDeadLetters, count) => {
    await using tree = await start({ warnsOfDeadLetters });
    for (const path of ordersOf(WARNINGS_MAX + 1)) tree.send(path, { type: 'crash' });
    await tree.advance(1000);
    expect(tree.lines).toHaveLength(count);
  });

  it('is not created while a non-keyed receiver is suspended', async () => {
    await using tree = await startTestTree(
      { ...shopOf({ others }), intensity: 0 },
      { logger: () => {} },
    );
    await expect(tree.sendDurably('shop/durable', { type: 'crash' })).rejects.toThrow(
      'out of paper',
    );
    await tree.sendDurably(ORDER, { type: 'tell', to: 'shop/durable', item: 1 });
    await tree.advance(60_000);
    expect(await itemsOf(tree, 'shop/durable')).toEqual([1]);
  });
});

describe('a message from a keyed actor to a non-keyed actor', () => {
  const tell = (to, item = 1) => ({ type: 'tell', to, item });
  const office = { id: 'office', type: 'supervisor', children: [others[0]] };
  const LEDGER = 'shop/office/durable';

  it('waits for a receiver that has not started yet', async () => {
    const entry = ['shop/durable', 'shop/slow'].map((to) =>
      sendTo(({ system }) => system.get(ORDER), tell(to)),
    );
    const states = { opening: { entry, on: { add: 'open' } }, open: {} };
    const logic = createMachine({ initial: 'opening', states });
    const slow = { id: 'slow', logic, ready: ({ value }) => value === 'open' };
    const shop = shopOf();
    const children = [...shop.children, slow, others[0]];
    await using tree = await startTestTree({ ...shop, children });
    await tree.advance(1000);
    expect(await itemsOf(tree, 'shop/durable')).toEqual([1]);
  });

  it.each([
    ['shop/office', 'durable'],
    ['shop', 'office'],
  ])('waits while %s has stopped its child %s', async (supervisor, id) => {
    await using tree = await startTestTree(shopOf({ others: [office] }));
    await tree.terminateChild(supervisor, id);
    for (const item of [1, 2]) tree.send(ORDER, tell(LEDGER, item));
    await tree.advance(1000);
    await tree.restartChild(supervisor, id);
    await tree.advance(1000);
    expect([await itemsOf(tree, LEDGER), tree.deadLetters.count]).toEqual([[1, 2], 0]);
  });

  it.each(['shop/ordr/1', 'shop/durable'])(
    'is a listed dead letter if %s does not exist or has finished',
    async (to) => {
      const lines = [];
      await using tree = await start({ logger: ({ message }) => lines.push(message) });
      await tree.sendDurably('shop/durable', { type: 'close' });
      tree.send(ORDER, tell(to));
      await tree.advance(1000);
      expect(await tree.cluster.deadLetters(to)).toMatchObject([{ event: add(1) }]);
      expect(lines).toContainEqual(expect.stringMatching(/\badd\b/));
    },
  );

  it('is replayed by number or by path', async () => {
    await using tree = await start();
    for (const item of [1, 2]) tree.send(ORDER, tell('shop/late', item));
    await tree.advance(1000);
    await tree.startChild('shop', { ...others[0], id: 'late' });

    const [, second] = await tree.cluster.deadLetters('shop/late');
    for (const target of [second.seq, 'shop/late']) {
      expect(await tree.cluster.replay(target)).toMatchObject({ applied: 1 });
      await tree.advance(1000);
    }
    expect(await itemsOf(tree, 'shop/late')).toEqual([2, 1]);
  });
});
