import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { createMachine, forwardTo, fromCallback } from 'xstate';
import { keyed, openJournal, startTree } from '../../../runtime/actors.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { HOUR, billing, fail, hang, startBilling } from '../../support/billing.ts';
import { until } from '../../support/until.ts';

async function replyFrom(tree, key) {
  let reply;
  tree.ask(`shop/order/${key}`, { type: 'get' }).then(
    ({ type }) => (reply = type),
    ({ code }) => (reply = code),
  );
  await tree.advance(1);
  return reply;
}

describe('background work', () => {
  it.each([
    ['sleeping', 0],
    ['awake', 2 * HOUR],
  ])(
    'takes all places when the timers of %s actors fire, and a request still gets one',
    async (_, sleepAfterMs) => {
      const provider = Promise.withResolvers();
      const { attempts, logic } = billing(() => provider.promise);
      await using tree = await startBilling('keyed', { logic, sleepAfterMs, maxChildren: 8 });
      await tree.tell('subscribe', 20);
      await tree.advance(HOUR);
      expect([attempts.length, await replyFrom(tree, 'customer')]).toEqual([8, 'items']);

      provider.resolve();
      await tree.advance(1);
      expect(attempts).toHaveLength(20);
    },
  );

  it.each([
    [20, 18, 5],
    [20, 20, 5],
    [20, 10, 10],
    [5, 5, 2],
    [1, 1, 1],
  ])(
    'with maxChildren %i, resumes %i busy actors and leaves %i places to messages',
    async (maxChildren, busy, places) => {
      const connected = new Set();
      const src = fromCallback(
        ({ input }) => (connected.add(input), () => connected.delete(input)),
      );
      const logic = createMachine({
        initial: 'off',
        states: {
          off: { on: { connect: 'on' } },
          on: { invoke: { src, input: ({ self }) => self.id } },
        },
      });
      const spec = { ...keyed({ id: 'device', logic }), maxChildren };
      const journal = openJournal({ path: ':memory:', clock: systemClock });
      async function connect(tree, prefix, count) {
        for (let key = 0; key < count; key++) {
          tree.send(`device/${prefix}${key}`, { type: 'connect' });
          await tree.advance(1);
        }
      }
      {
        await using first = await startTestTree(spec, { journal });
        await connect(first, 'old', busy);
      }

      await using tree = await startTestTree(spec, { journal });
      await tree.advance(1000);
      expect(connected.size).toBe(busy);
      await connect(tree, 'new', maxChildren + 1);
      expect(connected.size).toBe(busy + places);
    },
  );

  it('fires a postponed timer before a later message', async () => {
    const { attempts, logic } = billing(hang);
    await using tree = await startBilling('keyed', { logic, maxChildren: 4 });
    await tree.tell('subscribe', 5);
    await tree.advance(2 * HOUR);
    const last = ['1', '2', '3', '4', '5'].find((key) =>
      attempts.every(({ order }) => order !== key),
    );

    tree.send(`shop/order/${last}`, { type: 'cancel' });
    await tree.advance(1);
    expect([attempts.at(-1).order, await tree.state(last)]).toEqual([last, 'open']);
  });

  it('takes no place during a backoff, which still grows and holds messages back', async () => {
    let isUp = false;
    const { attempts, logic } = billing(() => isUp || fail());
    const backoff = { minMs: 1000, jitter: 0 };
    await using tree = await startBilling('keyed', { logic, backoff, maxChildren: 4 });
    await tree.tell('pay', 10);
    expect([attempts.length, await replyFrom(tree, 'customer')]).toEqual([10, 'items']);

    // They restart after 1, 3, 7 and 15 seconds.
    await tree.advance(10_000);
    await tree.tell('add', 10);
    expect(attempts).toHaveLength(40);

    isUp = true;
    await tree.advance(6000);
    for (let key = 1; key <= 10; key++)
      expect(await tree.read(`shop/order/${key}`)).toMatchObject({
        value: 'paid',
        context: { items: 1 },
      });
  });

  it('leaves places for requests and timers while calls hang', async () => {
    const { attempts, logic } = billing(hang);
    const calls = { charge: { timeoutMs: Infinity } };
    await using tree = await startBilling('keyed', { logic, calls, maxChildren: 16 });
    await tree.tell('pay', 40);
    tree.send('shop/order/timed', { type: 'subscribe' });
    await tree.advance(HOUR + 1);

    expect([attempts.length, await replyFrom(tree, 40)]).toEqual([8, 'items']);
    expect(await tree.state('timed')).toBe('charging');
  });

  it('gives the only place of a waiting call to a request', async () => {
    const { attempts, logic } = billing(() => {});
    await using tree = await startBilling('keyed', {
      logic,
      calls: { charge: { perSecond: 1 } },
      maxChildren: 1,
    });
    await tree.tell('pay', 5);
    expect(await replyFrom(tree, 'customer')).toBe('items');
    await tree.advance(4100);
    expect(attempts).toHaveLength(5);
  });
});

describe('an actor whose actions send to itself', () => {
  const passing = (target) => ({
    entry: ({ self }) => self.send({ type: 'next' }),
    on: { next: target },
  });
  const booking = createMachine({
    initial: 'idle',
    states: {
      idle: { on: { go: 'a' } },
      a: passing('b'),
      b: passing('c'),
      c: passing('booked'),
      booked: {},
    },
  });
  const parent = createMachine(
    { invoke: { id: 'booking', src: 'booking' }, on: { go: { actions: forwardTo('booking') } } },
    { actors: { booking } },
  );

  describe.each([
    ['alone', booking, ({ value }) => value],
    ['as a child machine', parent, ({ children }) => children.booking.getSnapshot().value],
  ])('%s', (_, logic, stateOf) => {
    it.each([
      ['its idle time is over', { sleepAfterMs: 0 }, {}],
      ['its place is needed', {}, { maxChildren: 4 }],
    ])('handles those events before it sleeps, if %s', async (__, options, limit) => {
      // With a test tree's microtasks, these steps would be over before a place is needed.
      const logger = vi.fn();
      const spec = { ...keyed({ id: 'order', logic, ...options }), ...limit };
      const tree = await startTree(spec, { journal: ':memory:', logger });
      onTestFinished(() => tree.stop());
      const paths = Array.from({ length: 40 }, (___, key) => `order/${key}`);
      await Promise.all(
        paths.map((path) =>
          tree.sendDurably(path, { type: 'go' }, { until: 'applied', timeoutMs: 600_000 }),
        ),
      );

      const isBooked = async (path) => stateOf(await tree.read(path)) === 'booked';
      await until(async () => (await Promise.all(paths.map(isBooked))).every(Boolean));
      expect(tree.countChildren('order').active).toBeLessThanOrEqual(limit.maxChildren ?? Infinity);
      expect(logger).not.toHaveBeenCalled();
    });
  });
});
