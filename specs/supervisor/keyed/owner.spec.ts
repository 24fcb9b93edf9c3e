/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { createMachine, forwardTo } from 'xstate';
import { pause } from '../../../machines/kernel/clock.ts';
import { BATCH_MAX, MESSAGES_MAX } from '../../../supervisor/keyed/store.ts';
import { audit, auditedOf, numbering } from '../../support/keyed/audit.ts';
import {
  add,
  faultyShopOf,
  itemsOf,
  ordersOf,
  shopOf,
  problemsOf,
} from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const ORDER = 'shop/order/42';

/** Starts a process, sends the event to each path, and stops the process when all are handled. */
async function prepare(world, spec, paths, event) {
  const { tree } = await world.start('a', () => spec);
  for (const path of paths) tree.send(path, event);
  await world.run(1);
  await Promise.all([tree.stop(), world.run(1)]);
}

describe('messages and timers of a keyed actor', () => {
  const order = createMachine({
    id: 'order',
    initial: 'unpaid',
    states: {
      unpaid: { on: { pay: 'paid', view: {} }, after: { 500: 'expired' } },
      paid: { type: 'final' },
      expired: { type: 'final' },
    },
    output: ({ event }) => ({ by: event.type }),
  });
  const nested = createMachine({
    initial: 'open',
    states: {
      open: {
        invoke: {
          id: 'order',
          src: order,
          onDone: [
            { guard: ({ event }) => event.output.by.endsWith('.paid'), target: 'paid' },
            'expired',
          ],
        },
        on: { pay: { actions: forwardTo('order') } },
      },
      paid: {},
      expired: {},
    },
  });
  const outages = {
    'no process runs': (worker) => void worker.tree.stop(),
    'its process is cut off': (worker) => worker.cut(700),
    'its process is paused': (worker) => worker.pause(700),
  };

  it.each(
    Object.keys(outages)
      .flatMap((outage) => [
        [outage, 450, 'paid', order, 0],
        [outage, 550, 'expired', order, 0],
      ])
      .concat([
        ['no process runs', 450, 'paid', nested, 0],
        ['no process runs', 550, 'expired', nested, 0],
        ['no process runs', 450, 'paid', order, MESSAGES_MAX],
      ]),
  )(
    'keep their order while %s: a payment after %i ms leaves it %s (%#)',
    async (outage, atMs, state, logic, others) => {
      await using world = clusterWorld();
      const specOf = () => shopOf({ logic });
      const worker = await world.start('worker', specOf);
      const { tree } = await world.start('web', specOf, { owns: false });
      tree.send(ORDER, { type: 'view' });
      await world.run(1);
      outages[outage](worker);
      for (let count = 0; count < others; count++) tree.send('shop/order/other', { type: 'view' });
      await world.run(100);
      // It is handled first, so the record is written again while the timer is overdue.
      tree.send(ORDER, { type: 'view' });
      await world.run(atMs - 100);
      tree.send(ORDER, { type: 'pay' });
      await world.run(700 - atMs);
      if (outage === 'no process runs') await world.start('worker', specOf);
      await world.run(400);
      expect(await world.store.find(ORDER, 1)).toMatchObject([
        { record: expect.stringContaining(`"value":"${state as string}"`) },
      ]);
    },
  );
});

describe('an incompatible release', () => {
  it('suspends its actors with their messages, lets the others run, and resumes them after a rollback', async () => {
    await using world = clusterWorld();
    const held = ordersOf(30);
    await prepare(world, shopOf(), held, add(1));
    const { tree, reports } = await world.start('a', () => faultyShopOf({ maxChildren: 5 }));
    await world.run(1);
    expect(reports.filter(({ type }) => type === 'cluster_error')).toMatchObject([
      { cause: { code: 'MESH_ERR_CLUSTER_RECORDS_MISFIT', details: { actors: 30 } } },
    ]);
    for (const item of [2, 3]) {
      for (const path of held) tree.send(path, add(item));
      await world.run(1);
    }
    const healthy = itemsOf(tree, 'shop/order/new');
    await world.run(1);
    expect(await Promise.race([healthy, Promise.resolve('pending')])).toEqual([]);
    expect(reports.filter(({ type }) => type === 'set_aside')).toHaveLength(30);
    expect(await world.store.overview()).toMatchObject({
      waiting: 60,
      heldCount: 30,
      held: expect.arrayContaining([
        expect.objectContaining({ code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED' }),
      ]),
      quarantined: [],
    });

    const old = await world.start('a', () => shopOf());
    void tree.stop();
    const answers = Promise.all(held.map((path) => itemsOf(old.tree, path)));
    await world.run(1);
    expect(await answers).toEqual(held.map(() => [1, 2, 3]));
    expect((await world.store.overview()).heldCount).toBe(0);
  });

  it('lets an old process read the states that it knows, and refuses the others', async () => {
    await using world = clusterWorld();
    const shopWith = (version, state) =>
      shopOf({
        logic: createMachine({
          id: 'order',
          version,
          initial: 'open',
          states: { open: { on: { pay: state } }, [state]: {} },
        }),
      });
    await prepare(world, shopWith('2', 'settled'), ['shop/order/known'], { type: 'view' });
    await prepare(world, shopWith('2', 'settled'), [ORDER], { type: 'pay' });
    const { tree } = await world.start('web', () => shopWith('1', 'paid'), { owns: false });
    const reads = Promise.allSettled([tree.read('shop/order/known'), tree.read(ORDER)]);
    await world.run(1);
    expect(await reads).toMatchObject([
      { value: { value: 'open' } },
      { reason: { code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED', details: { path: ORDER } } },
    ]);
  });

  it('loses and repeats nothing in a rolling release and a rollback over three processes', async () => {
    await using world = clusterWorld({ delayMs: 10 });
    const paths = ordersOf(12);
    const [acknowledged, effects, processes] = [[], [], []];
    const next = numbering('web');
    const specOf = (isRenamed, isReversed) => (clock) => {
      const work = () => pause(clock, 300);
      const logic = auditedOf({
        actors: paths.length,
        effect: (line) => effects.push(line),
        work,
        isRenamed,
        isReversed,
      });
      return shopOf({ logic, child: { shutdown: 1000 }, keyed: { sleepAfterMs: 100 } });
    };
    const { tree } = await world.start('web', specOf(false), { owns: false });
    const rollOut = async (release) => {
      for (const at of [0, 1, 2]) {
        void processes[at]?.tree.stop();
        processes[at] = await world.start(`p${world.clock.now()}`, release);
        for (const [key, path] of paths.entries()) {
          const event = next(key);
          tree.send(path, { type: 'remind' });
          void tree.sendDurably(path, event).then(() => acknowledged.push(`${key} web ${event.n}`));
        }
        await world.run(700);
      }
      return (await world.store.overview()).heldCount;
    };
    await rollOut(specOf(false));
    expect(await rollOut(specOf(true))).toBe(0);
    expect(await rollOut(specOf(false))).toBeGreaterThan(0);
    expect(await rollOut(specOf(false, true))).toBe(0);
    await world.run(4000);
    const rows = await world.store.load(paths.map((path) => ({ path, rev: 0 })));
    const snapshots = rows.map(({ record }) => JSON.parse(record).snapshot);
    expect(acknowledged).toHaveLength(12 * paths.length);
    expect(audit({ snapshots, acknowledged, effects })).toEqual([]);
    const timers = snapshots.reduce((sum, { context }) => sum + context.timers, 0);
    expect(effects.filter((line) => line.includes('timer'))).toHaveLength(timers);
  });
});

describe('a release that adds a timer', () => {
  const planOf = (trial) =>
    shopOf({
      logic: createMachine({
        id: 'plan',
        initial: 'free',
        states: { free: { on: { try: 'trial' } }, trial, ended: {} },
      }),
    });

  it('wakes only the sleeping actors that gain it, and reads their records once', async () => {
    let loaded = 0;
    const plant = (store) => ({
      ...store,
      load: (known) => ((loaded += known.length), store.load(known)),
    });
    await using world = clusterWorld({ plant });
    await prepare(world, planOf({}), ordersOf(BATCH_MAX), { type: 'other' });
    await prepare(world, planOf({}), ['shop/order/1', 'shop/order/last'], { type: 'try' });
    const release = planOf({ after: { 500: 'ended' } });
    const { tree, reports } = await world.start('a', () => release);
    await world.run(1);
    expect(
      tree
        .whichChildren('shop/order')
        .map(({ id }) => id)
        .sort(),
    ).toEqual(['1', 'last']);
    await world.run(500);
    expect((await world.store.find('shop/order/last', 1))[0].record).toContain('"value":"ended"');
    expect(problemsOf(reports)).toEqual([]);
    await Promise.all([tree.stop(), world.run(1)]);
    loaded = 0;
    await world.start('a', () => release);
    await world.run(1);
    expect(loaded).toBe(0);
  });
});
