/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import {
  assign,
  createMachine,
  fromPromise,
  fromTransition,
  sendTo,
  toPromise,
  waitFor,
} from 'xstate';
import { modelTests, startTestTree } from '../../../runtime/library/testing/index.ts';
import { startTree } from '../../../runtime/index.ts';
import { databaseOf } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { slotOf } from '../../../supervisor/keyed/kind.ts';
import { createTree } from '../../../supervisor/index.ts';
import {
  add,
  itemsOf,
  journalInMemory,
  orderOf,
  ordersOf,
  shopOf,
  problemsOf,
} from '../../support/keyed/shop.ts';
import { scratch } from '../../support/scratch.ts';

const ORDER = 'shop/order/42';
const HOUR = 3_600_000;
const DAY = 24 * HOUR;

const awakeIn = (tree) => tree.whichChildren('shop/order').map(({ id }) => id);
const deadOf = async (tree) => (await tree.cluster.overview()).deadLetters.newest;
const coded = (code) => expect.objectContaining({ code });

describe('a keyed actor', () => {
  it('starts with its first message, and receives all messages in the order they were sent', async () => {
    await using tree = await startTestTree(shopOf());
    expect(await tree.read(ORDER)).toBeUndefined();
    tree.send(ORDER, add(1));
    void tree.sendDurably(ORDER, add(new Date(2)));
    tree.actor(ORDER).send(add(3n));
    expect(await itemsOf(tree, ORDER)).toEqual([1, new Date(2), 3n]);
  });

  it('sleeps when idle, is read without waking, and wakes for a message', async () => {
    await using tree = await startTestTree(shopOf());
    tree.send(ORDER, add(1));
    await tree.advance(59_999);
    expect(awakeIn(tree)).toEqual(['42']);
    await tree.advance(1);
    expect((await tree.read(ORDER)).matches('open')).toBe(true);
    expect(awakeIn(tree)).toEqual([]);
    expect(await itemsOf(tree, ORDER)).toEqual([1]);
  });

  it('wakes when its timer is due', async () => {
    await using tree = await startTestTree(shopOf());
    tree.send(ORDER, { type: 'wait' });
    await tree.advance(HOUR - 1);
    expect(awakeIn(tree)).toEqual([]);
    await tree.advance(1);
    expect((await tree.read(ORDER)).value).toBe('reminded');
  });

  it('stays awake while its promise runs', async () => {
    const runs = [];
    const work = () => new Promise((resolve) => runs.push(resolve));
    await using tree = await startTestTree(shopOf({ logic: orderOf({ work }) }));
    tree.send(ORDER, { type: 'work' });
    await tree.advance(HOUR);
    expect(runs).toHaveLength(1);
    runs[0]();
    await tree.advance(60_000);
    expect([(await tree.read(ORDER)).value, awakeIn(tree)]).toEqual(['worked', []]);
  });

  it('may be a reducer', async () => {
    const logic = fromTransition((count) => count + 1, 0);
    await using tree = await startTestTree(shopOf({ logic, keyed: { sleepAfterMs: 0 } }));
    for (const count of [1, 2]) {
      tree.send(ORDER, add(1));
      await tree.settle();
      expect([(await tree.read(ORDER)).context, awakeIn(tree)]).toEqual([count, []]);
    }
  });

  it('ignores a repeated event id for seven days', async () => {
    await using tree = await startTestTree(shopOf());
    const pay = async () => (await tree.sendDurably(ORDER, add(1), { id: 'a\0' })).isDuplicate;
    expect(await Promise.all([pay(), pay()])).toEqual([false, true]);
    for (const [ms, isDuplicate] of [
      [7 * DAY, true],
      [HOUR, false],
    ]) {
      await tree.advance(ms);
      expect(await itemsOf(tree, ORDER)).toEqual([1]);
      await tree.settle();
      expect(await pay()).toBe(isDuplicate);
    }
  });

  it('stays finished for keepFinishedMs, and its messages become dead letters', async () => {
    await using tree = await startTestTree(shopOf({ keyed: { keepFinishedMs: DAY } }));
    for (const event of [add(1), { type: 'close' }, add(2)]) tree.send(ORDER, event);
    await tree.advance(HOUR);
    expect(await toPromise(tree.actor(ORDER))).toEqual([1]);
    expect(await deadOf(tree)).toMatchObject([
      { event: add(2), reason: 'The actor has finished.' },
    ]);
    await tree.advance(DAY);
    tree.send('shop/order/other', add(1));
    await tree.settle();
    expect(await itemsOf(tree, ORDER)).toEqual([]);
    expect(tree.snapshotOf(ORDER).value).toBe('open');
  });

  it('restarts from scratch for a message that follows its final state, if it is permanent', async () => {
    await using tree = await startTestTree(shopOf({ child: { restart: 'permanent' } }));
    for (const event of [add(1), { type: 'close' }, add(2)]) tree.send(ORDER, event);
    expect(await itemsOf(tree, ORDER)).toEqual([2]);
  });

  it.each([
    ['crash', 'out of paper'],
    ['spoil', 'is a function'],
  ])('loses only the bad events (%s), however many arrive', async (type, reason) => {
    const effects = [];
    const logic = orderOf({ effect: (item) => effects.push(item) });
    await using tree = await startTestTree(shopOf({ logic }));
    const bad = Array.from({ length: 12 }, () => ({ type }));
    for (const event of [add(1), ...bad, add(2)]) tree.send(ORDER, event);
    expect(await itemsOf(tree, ORDER)).toEqual([1, 2]);
    expect(effects).toEqual([1, 2]);
    expect(await deadOf(tree)).toMatchObject(
      bad.map((event) => ({ path: ORDER, event, reason: expect.stringContaining(reason) })),
    );
  });

  it('backs off alone while it keeps crashing, and keeps its state and its messages', async () => {
    let runs = 0;
    const work = async () => {
      if (++runs <= 9) throw new Error('no bank');
    };
    await using tree = await startTestTree(shopOf({ logic: orderOf({ work }) }));
    for (const event of [add(1), { type: 'work' }]) tree.send(ORDER, event);
    await tree.advance(1000);
    tree.send(ORDER, add(2));
    expect(await itemsOf(tree, 'shop/order/other')).toEqual([]);
    expect(runs).toBeLessThan(8);
    await tree.advance(HOUR);
    expect(await tree.read(ORDER)).toMatchObject({ value: 'worked', context: { items: [1, 2] } });
  });

  it('turns its messages into dead letters if it never starts', async () => {
    const input = () => {
      throw new Error('no such key');
    };
    await using tree = await startTestTree(shopOf({ child: { input } }));
    tree.send(ORDER, add(1));
    await tree.advance(HOUR);
    expect(await deadOf(tree)).toMatchObject([{ reason: expect.stringContaining('no such key') }]);
  });

  it('resumes after a forced crash, and after a restart of its supervisor', async () => {
    await using tree = await startTestTree(shopOf());
    tree.send(ORDER, add(1));
    await tree.settle();
    await tree.crash(ORDER);
    expect(tree.reports.slice(-2).map(({ type }) => type)).toEqual(['crash', 'restart']);
    await tree.terminateChild('shop', 'order');
    await tree.sendDurably(ORDER, add(2));
    await tree.settle();
    await tree.restartChild('shop', 'order');
    expect(await itemsOf(tree, ORDER)).toEqual([1, 2]);
  });

  it('exchanges messages with keyed, durable and plain actors', async () => {
    using journal = journalInMemory();
    const others = [
      { ...shopOf().children[0], id: 'stock' },
      { id: 'durable', logic: orderOf(), resume: 'snapshot' },
      { id: 'plain', logic: orderOf() },
    ];
    await using tree = await startTestTree(shopOf({ others }), { journal });
    const paths = ['shop/stock/42', 'shop/durable', 'shop/plain'];
    for (const to of paths) {
      tree.send(ORDER, { type: 'tell', to, item: 1 });
      tree.send(to, { type: 'tell', to: ORDER, item: to });
      await tree.settle();
      expect(await itemsOf(tree, to)).toEqual([1]);
    }
    expect(await itemsOf(tree, ORDER)).toEqual(paths);
    expect((await tree.cluster.overview()).mail.waiting).toBe(0);
  });

  it('sends a delayed event once, though it sleeps before and after', async () => {
    const later = sendTo(({ system }) => system.get('shop/stock/1'), add(1), { delay: HOUR });
    const logic = createMachine({ on: { go: { actions: later } } });
    const others = [{ ...shopOf().children[0], id: 'stock' }];
    await using tree = await startTestTree(shopOf({ logic, others }));
    tree.send(ORDER, { type: 'go' });
    await tree.advance(2 * HOUR);
    expect([await itemsOf(tree, 'shop/stock/1'), awakeIn(tree)]).toEqual([[1], []]);
  });

  it('publishes its commits to a ref, even after it has slept', async () => {
    await using tree = await startTestTree(shopOf());
    const order = tree.actor(ORDER);
    expect([order.getSnapshot().value, tree.snapshotOf(ORDER)]).toEqual([undefined, undefined]);
    const seen = [];
    tree.subscribe(ORDER, ({ value }) => seen.push(value));
    const reminded = waitFor(order, (snapshot) => snapshot.matches('reminded'));
    order.send({ type: 'wait' });
    await tree.advance(HOUR);
    expect(await reminded).toBe(order.getSnapshot());
    expect([...new Set(seen)].slice(-2)).toEqual(['waiting', 'reminded']);
  });

  it('resumes from a file, including events sent just before the stop', async () => {
    using folder = scratch();
    const options = { journal: folder.file('shop.sqlite') };
    const first = await startTree(shopOf(), options);
    await first.sendDurably(ORDER, add(1), { id: 'a' });
    first.send(ORDER, add(2));
    await first.stop();
    expect(first.send(ORDER, add(3))).toBe(false);
    const second = await startTree(shopOf(), options);
    expect(await second.sendDurably(ORDER, add(1), { id: 'a' })).toEqual({ isDuplicate: true });
    expect(await itemsOf(second, ORDER)).toEqual([1, 2]);
    await second.stop();
  });

  it('resumes the state of a pool member that was not keyed before', async () => {
    using journal = journalInMemory();
    {
      await using tree = await startTestTree(shopOf({ keyed: undefined }), { journal });
      await tree.startChild('shop/order', { id: '42', input: 1 });
      tree.send(ORDER, { type: 'wait' });
      await tree.sendDurably(ORDER, add(1), { id: 'a' });
    }
    await using tree = await startTestTree(shopOf(), { journal });
    expect(await tree.sendDurably(ORDER, add(1), { id: 'a' })).toEqual({ isDuplicate: true });
    await tree.settle();
    const [{ savedAtMs, wakeAtMs }] = await tree.cluster.find('42');
    expect([wakeAtMs - savedAtMs, journal.paths()]).toEqual([HOUR, []]);
    await tree.advance(HOUR);
    expect(await tree.read(ORDER)).toMatchObject({ value: 'reminded', context: { items: [1] } });
  });

  it('waits while the disk is full, and reports the error', async () => {
    using journal = journalInMemory();
    await using tree = await startTestTree(shopOf(), { journal });
    await itemsOf(tree, ORDER);
    databaseOf(journal).pragma('max_page_count = 1');
    tree.send(ORDER, { type: 'tell', to: ORDER, chars: 50_000 });
    await tree.advance(1000);
    expect(tree.reports.at(-1).cause.message).toContain('disk is full');
    databaseOf(journal).pragma('max_page_count = 10000');
    await tree.advance(1000);
    expect(await itemsOf(tree, ORDER)).toHaveLength(1);
  });

  it('accepts no messages if it finishes as it starts, permanent or not', async () => {
    const logic = createMachine({ initial: 'over', states: { over: { type: 'final' } } });
    await using tree = await startTestTree(shopOf({ logic, child: { restart: 'permanent' } }));
    tree.send(ORDER, add(1));
    await tree.settle();
    expect(await deadOf(tree)).toHaveLength(1);
  });

  it('has an incompatible record quarantined if `onMisfit` is fresh', async () => {
    using journal = journalInMemory();
    {
      const logic = createMachine({ id: 'other' });
      await using tree = await startTestTree(shopOf({ logic }), { journal });
      tree.send(ORDER, add(1));
      await tree.settle();
    }
    const child = { resume: { from: 'snapshot', onMisfit: 'fresh' } };
    await using tree = await startTestTree(shopOf({ child }), { journal });
    expect(await itemsOf(tree, ORDER)).toEqual([]);
    expect((await tree.cluster.overview()).quarantined).toMatchObject([
      { path: ORDER, code: 'MESH_ERR_JOURNAL_SNAPSHOT_FOREIGN' },
    ]);
  });

  it.each([
    ['close', 'MESH_ERR_SUPERVISOR_ASK_UNREACHABLE'],
    ['wait', 'MESH_ERR_SUPERVISOR_ASK_UNANSWERED'],
  ])('immediately rejects a request that becomes a dead letter after %s', async (type, code) => {
    await using tree = await startTestTree(shopOf());
    tree.send(ORDER, { type });
    const answer = tree.ask(ORDER, { type: 'crash' }).catch((error) => error);
    await tree.settle();
    expect(await Promise.race([answer, Promise.resolve('pending')])).toEqual(coded(code));
  });

  it('can receive a reply through the `self` that it has put into an event', async () => {
    const logic = createMachine({
      on: {
        order: {
          actions: sendTo(
            ({ system }) => system.get('shop/order/stock'),
            ({ self }) => ({ type: 'reserve', by: { ref: self } }),
          ),
        },
        reserve: {
          actions: sendTo(
            ({ event }) => event.by.ref,
            ({ self }) => ({ type: 'reserved', sender: self }),
          ),
        },
        reserved: { actions: assign({ from: ({ event }) => event.sender.id }) },
      },
    });
    await using tree = await startTestTree(shopOf({ logic, keyed: { sleepAfterMs: 0 } }));
    tree.send(ORDER, { type: 'order' });
    await tree.settle();
    expect((await tree.read(ORDER)).context).toEqual({ from: 'shop/order/stock' });
  });

  it.each([
    ['throws', () => 'receipt', ({ event }) => event.output.missing.field, 1],
    [
      'keeps a result that cannot be stored',
      () => new URL('http://a'),
      ({ event }) => event.output,
      3,
    ],
  ])(
    'is suspended if its `onDone` %s, and resumes with a fixed release',
    async (_, result, faulty, calls) => {
      using journal = journalInMemory();
      let count = 0;
      const charge = fromPromise(async () => (count++, result()));
      const release = (receipt) => {
        const onDone = { target: 'paid', actions: assign({ receipt }) };
        const states = { paying: { invoke: { src: charge, onDone } }, paid: {} };
        return startTestTree(shopOf({ logic: createMachine({ initial: 'paying', states }) }), {
          journal,
        });
      };
      {
        await using tree = await release(faulty);
        tree.send(ORDER, add(1));
        await tree.advance(HOUR);
        expect(count).toBe(calls);
        expect((await tree.cluster.overview()).held.newest).toMatchObject([
          { code: 'MESH_ERR_CLUSTER_RESULT_CRASHES' },
        ]);
      }
      await using tree = await release(({ event }) => String(event.output));
      await tree.settle();
      expect((await tree.read(ORDER)).context.receipt).toBe(String(result()));
      expect(count).toBe(calls === 1 ? 1 : calls + 1);
    },
  );

  it('is found by a prefix of its key or path', async () => {
    await using tree = await startTestTree(shopOf());
    for (const path of ordersOf(12)) tree.send(path, { type: 'wait' });
    await tree.settle();
    expect(await tree.cluster.find('1', 2)).toMatchObject([
      { path: 'shop/order/1', state: 'waiting', process: 'local' },
      { path: 'shop/order/10' },
    ]);
    expect(await tree.cluster.find('shop/order/1')).toHaveLength(3);
  });

  it('hashes to the same slot in every release', () => {
    const kind = { path: 'shop/order', firstSlot: 1024 };
    expect([ORDER, 'shop/order/é😀'].map((path) => slotOf(kind, path))).toEqual([1213, 1520]);
  });
});

describe('modelTests of a keyed actor that sleeps after each event', () => {
  const door = createMachine({
    initial: 'shut',
    states: { shut: { on: { open: 'ajar' } }, ajar: { after: { 1000: 'shut' } } },
  });
  const { cases } = modelTests(door, {
    events: [{ type: 'open' }],
    async sut() {
      const tree = await startTestTree(shopOf({ logic: door, keyed: { sleepAfterMs: 0 } }));
      const actor = tree.actor(ORDER);
      await tree.read(ORDER);
      return {
        async apply(event) {
          if (event.type === 'open') actor.send(event);
          await tree.advance(event.type === 'open' ? 0 : 1000);
        },
        check: ({ value }) => expect(actor.getSnapshot().value).toBe(value),
        dispose: () => tree.stop(),
      };
    },
  });
  it.each(cases)('$name', ({ run }) => run());
});

describe('the limits of keyed actors', () => {
  it.each([
    ['a function', add(() => {})],
    ['more than 1 MiB', add('x'.repeat(2 ** 20))],
  ])('refuse an event with %s at the sender', async (_, event) => {
    await using tree = await startTestTree(shopOf());
    const invalid = coded('MESH_ERR_CLUSTER_LETTER_INVALID');
    expect(() => tree.send(ORDER, event)).toThrow(invalid);
    await expect(tree.sendDurably(ORDER, event)).rejects.toEqual(invalid);
    await expect(tree.ask(ORDER, event)).rejects.toEqual(invalid);
    await tree.advance(HOUR);
  });

  it('report a large record, and turn an oversized message from an actor into a dead letter', async () => {
    await using tree = await startTestTree(shopOf());
    for (const chars of [2 ** 20, 2 ** 16]) tree.send(ORDER, { type: 'tell', to: ORDER, chars });
    await tree.settle();
    expect(problemsOf(tree.reports)).toEqual([
      'MESH_ERR_CLUSTER_LETTER_INVALID',
      'MESH_ERR_CLUSTER_RECORD_LARGE',
    ]);
    expect(await deadOf(tree)).toHaveLength(1);
  });

  it.each(['', 'a/b', 'a\0', '\ud800', 'x'.repeat(201)])('reject the key %j', async (key) => {
    await using tree = await startTestTree(shopOf());
    expect(tree.send(`shop/order/${key}`, add(1))).toBe(false);
  });

  it('refuse messages beyond the capacity of a mailbox, until it has room', async () => {
    await using tree = await startTestTree(shopOf({ child: { mailbox: { capacity: 2 } } }));
    for (const item of [1, 2]) tree.send(ORDER, add(item));
    await expect(tree.sendDurably(ORDER, add(3))).rejects.toEqual(
      coded('MESH_ERR_CLUSTER_MAILBOX_FULL'),
    );
    await tree.settle();
    expect(await itemsOf(tree, ORDER)).toEqual([1, 2]);
  });

  it('put actors to sleep early to stay within maxChildren', async () => {
    await using tree = await startTestTree(shopOf({ maxChildren: 3 }));
    let most = 0;
    tree.onReport(() => (most = Math.max(most, awakeIn(tree).length)));
    for (const path of ordersOf(10)) tree.send(path, { type: 'wait' });
    await tree.advance(HOUR);
    for (const path of ordersOf(10)) expect((await tree.read(path)).value).toBe('reminded');
    expect(most).toBe(3);
  });

  it('leave messages queued while maxChildren actors are awake and none can sleep', async () => {
    const { promise, resolve } = Promise.withResolvers();
    const logic = orderOf({ work: () => promise });
    await using tree = await startTestTree(shopOf({ logic, maxChildren: 1 }));
    tree.send(ORDER, { type: 'work' });
    const other = itemsOf(tree, 'shop/order/other');
    await tree.settle();
    expect(await itemsOf(tree, ORDER)).toEqual([]);
    expect(problemsOf(tree.reports)).toEqual(['MESH_ERR_CLUSTER_AWAKE_FULL']);
    resolve();
    expect(await other).toEqual([]);
  });

  it('refuse calls that need the actor to be in this process', async () => {
    await using tree = await startTestTree(shopOf());
    const unsupported = coded('MESH_ERR_CLUSTER_UNSUPPORTED');
    expect(() => tree.on(ORDER, '*', () => {})).toThrow(unsupported);
    expect(() => tree.actor(ORDER).on('*', () => {})).toThrow(unsupported);
    await expect(tree.startChild('shop/order', { id: '1' })).rejects.toEqual(unsupported);
    await expect(tree.supervisor('shop/order').terminateChild('1')).rejects.toEqual(unsupported);
  });

  const refusalOf = (field: string) =>
    expect.objectContaining({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: expect.objectContaining({ field }),
    });

  it.each([
    [{ keyed: true }, 'keyed'],
    [{ keyed: { sleepAfter: 1 } }, 'keyed.sleepAfter'],
    [{ keyed: { sleepAfterMs: -1 } }, 'keyed.sleepAfterMs'],
    [{ strategy: 'one_for_one' }, 'strategy'],
    [{ child: { resume: undefined } }, 'resume of its keyed child'],
    [{ child: { restart: 'temporary' } }, 'restart of its keyed child'],
    [{ child: { keyed: {} } }, 'keyed'],
    [{ logic: orderOf({ version: 'beta' }) }, 'the version of its keyed child'],
    [{ keyed: undefined, children: [shopOf()] }, 'its template'],
  ])('refuse invalid spec %# and name the field', async (options, field) => {
    await expect(startTestTree(shopOf(options))).rejects.toThrow(refusalOf(field));
  });

  it('refuse a keyed supervisor without a store', async () => {
    expect(() => createTree(shopOf(), {})).toThrow(refusalOf('keyed'));
    await using tree = await startTestTree({ id: 'plain', type: 'supervisor' });
    await expect(tree.startChild('plain', shopOf())).rejects.toThrow(refusalOf('keyed'));
  });
});
