/** Processes of two releases share a real server, without `mesh`. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { assign, createMachine, enqueueActions, raise } from 'xstate';
import { keyed, postgresJournal, startTree } from '../../../runtime/index.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { until } from '../../support/until.ts';

const ORDERS = Array.from({ length: 40 }, (_, key) => `order/${key}`);
const PATIENT = { timeoutMs: 600_000 };
const OLD = {};
const NEW = { refund: 'refunded' };

describe('an event type that only the new release has', needs('postgres'), () => {
  let server;
  let schemas = 0;
  const trees = [];
  beforeAll(async () => void (server = await startPostgres()));
  afterAll(() => server[Symbol.asyncDispose]());
  afterEach(async () => {
    await Promise.all(trees.splice(0).map((tree) => tree.stop()));
    schemas++;
  });

  async function start(name, on, options) {
    const states = { open: { on: { pay: 'paid' } }, paid: { on }, refunded: {} };
    const logic = createMachine({ id: 'order', initial: 'open', states });
    const journal = postgresJournal({ url: server.url, schema: `s${schemas}`, name, ...options });
    trees.push(await startTree(keyed({ id: 'order', logic }), { journal, logger: false }));
    return trees.at(-1);
  }

  const applyAll = (tree, type) =>
    Promise.all(
      ORDERS.map((path) => tree.sendDurably(path, { type }, { ...PATIENT, until: 'applied' })),
    );

  it.each([
    ['the first new process', () => start('a', NEW)],
    ['a later new process', () => start('a', NEW).then(() => start('b', NEW))],
    [
      'a process that only sends',
      () => start('a', NEW).then(() => start('b', NEW, { owns: false })),
    ],
  ])('waits for the old process to leave, if %s sends it', async (_, startNew) => {
    const old = await start('old', OLD);
    await applyAll(old, 'pay');
    const tree = await startNew();

    const refunds = applyAll(tree, 'refund');
    const statesOf = () => Promise.all(ORDERS.map(async (path) => (await tree.read(path)).value));
    await until(async () => (await statesOf()).includes('refunded'));
    // The old process has now handled everything that was stored for it.
    await applyAll(old, 'pay');
    expect(await statesOf()).toContain('paid');

    await old.stop();
    await refunds;
    expect(new Set(await statesOf())).toEqual(new Set(['refunded']));
  });
});

describe('a stored event whose type only another release has', needs('postgres'), () => {
  const PATHS = ORDERS.map((path) => `shop/${path}`);
  let server;
  let schemas = 0;
  const trees = [];
  beforeAll(async () => void (server = await startPostgres()));
  afterAll(() => server[Symbol.asyncDispose]());
  afterEach(async () => {
    await Promise.all(trees.splice(0).map((tree) => tree.stop()));
    schemas++;
  });

  const note = { actions: assign({ seen: ({ context, event }) => [...context.seen, event.type] }) };
  const relay = enqueueActions(({ enqueue, system, event }) => {
    for (const type of event.types)
      for (const path of PATHS) enqueue.sendTo(system.get(path), { type });
  });
  /** The timer is due after all events of one relay were stored. */
  const pay = { actions: [note.actions, raise({ type: 'remind' }, { delay: 5 })] };
  const LACKING = {};
  const HAVING = { refund: note };

  /** Any order can send an event to another, so no gate of a sender sees it. */
  async function start(name, on, options) {
    const logic = createMachine({
      id: 'order',
      context: { seen: [] },
      on: { pay, ship: note, remind: note, relay: { actions: relay }, ...on },
    });
    const spec = { id: 'shop', type: 'supervisor', children: [keyed({ id: 'order', logic })] };
    const journal = postgresJournal({ url: server.url, schema: `f${schemas}`, name, ...options });
    trees.push(await startTree(spec, { journal, logger: false }));
    return trees.at(-1);
  }

  const relayAll = (tree, ...types) =>
    tree.sendDurably('shop/order/desk', { type: 'relay', types }, { ...PATIENT, until: 'applied' });

  const seenBy = (tree) =>
    Promise.all(PATHS.map(async (path) => (await tree.read(path))?.context.seen.join()));
  const untilAll = (tree, seen) =>
    until(async () => (await seenBy(tree)).every((one) => one === seen));

  /** Returns once the orders of the old process have a refund and a later event waiting. */
  async function refundBesideOld(old, tree) {
    await until(async () => {
      const { processes } = await tree.cluster.overview();
      return processes.length === 2 && processes.every(({ slots }) => slots > 0);
    });
    await relayAll(tree, 'pay', 'refund', 'ship');
    // Other actors get their turn in both processes, and their messages follow the refunds.
    const others = PATHS.map((path) => `${path}-other`);
    const options = { ...PATIENT, until: 'applied' };
    await Promise.all(others.map((path) => old.sendDurably(path, { type: 'pay' }, options)));
    await until(async () => (await seenBy(tree)).every((seen) => !seen.endsWith('ship')));
    expect(new Set(await seenBy(tree))).toEqual(new Set(['pay', 'pay,refund,ship,remind']));
  }

  it('waits with the later events and timers until the actor has moved', async () => {
    const old = await start('old', LACKING);
    const tree = await start('new', HAVING);
    await refundBesideOld(old, tree);

    await old.stop();
    await untilAll(tree, 'pay,refund,ship,remind');
    expect(await tree.cluster.deadLetters('shop/order')).toEqual([]);
  });

  it('waits in an old process that has started last, and can be replayed after a rollback', async () => {
    const tree = await start('new', HAVING);
    const old = await start('old', LACKING);
    await refundBesideOld(old, tree);

    await tree.stop();
    await until(async () => (await seenBy(old)).every((seen) => seen.endsWith('remind')));
    const missed = (await seenBy(old)).filter((seen) => seen === 'pay,ship,remind');
    const letters = await old.cluster.deadLetters('shop/order');
    expect(letters).toHaveLength(missed.length);

    await old.stop();
    const again = await start('new', HAVING);
    for (const { seq } of letters) await again.cluster.replay(seq);
    await until(async () => (await seenBy(again)).every((seen) => seen.includes('refund')));
  });

  it('waits for a newer release that restarts, and stops waiting for one that stays away', async () => {
    const old = await start('old', LACKING);
    await (await start('new', HAVING)).stop();
    await relayAll(old, 'pay', 'refund', 'ship');
    await untilAll(old, 'pay');

    await untilAll(old, 'pay,ship,remind');
    expect(await old.cluster.deadLetters('shop/order')).toHaveLength(PATHS.length);
  });

  it.each([
    ['no release has', 'typo', LACKING],
    ['an empty transition takes', 'refund', { refund: {} }],
  ])('is ignored if %s it', async (_, type, on) => {
    await (await start('first', HAVING)).stop();
    const tree = await start('second', on);
    await relayAll(tree, type, 'ship');
    await untilAll(tree, 'ship');
    expect(await tree.cluster.deadLetters('shop/order')).toEqual([]);
  });
});
