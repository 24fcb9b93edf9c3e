import { expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { pause } from '../../../machines/kernel/clock.ts';
import { add, itemsOf, orderOf, shopOf, problemsOf } from '../../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../../support/keyed/world.ts';

const ORDER = 'shop/order/42';
const STANDBY = { trial: 'standby' };
const PATIENT = { timeoutMs: 600_000 };

/** Version 2 has the new event type `gift`. */
function nextShop(options) {
  const { config, implementations } = orderOf({ version: '2' });
  const gift = { actions: assign({ items: ({ context }) => [...context.items, 'gift'] }) };
  const logic = createMachine({ ...config, on: { ...config.on, gift } }, implementations);
  return shopOf({ logic, ...options });
}

const withStock = () => {
  const [order] = shopOf().children;
  return shopOf({ others: [{ ...order, id: 'stock' }] });
};

async function settled(world, promise, ms = 500) {
  const [result] = await Promise.all([promise.catch((error) => error), world.run(ms)]);
  return result;
}

const dump = (world) =>
  ['supervisor', 'slot', 'release', 'survey', 'actor', 'dead_letter'].map((table) =>
    world.rows(`SELECT * FROM mesh_${table}`),
  );

it('a release on trial reaches the running release’s actors, and writes nothing if reverted', async () => {
  await using world = clusterWorld();
  const old = await world.start('a', () => shopOf());
  for (const event of [add(1), { type: 'crash' }]) old.tree.send(ORDER, event);
  await world.run(500);
  const before = dump(world);
  const others = withStock().children.slice(1);
  const spec = nextShop({ keyed: { deadLettersMax: 0 }, others });
  const { tree } = await world.start('a', () => spec, STANDBY);
  tree.send(ORDER.replace('42', '7'), { type: 'gift' });
  tree.send('shop/stock/1', add(1));
  expect(await settled(world, tree.ask(ORDER, { type: 'get' }), 3 * LEASE_MS)).toEqual({
    type: 'items',
    items: [1],
  });
  await settled(world, tree.stop());
  expect(dump(world)).toEqual(before);
  expect(tree.deadLetters.count).toBe(2);
  expect(problemsOf(old.reports)).toEqual([]);
});

it.each(['kill', 'stop'])(
  'a release on trial leaves the actors to a predecessor that restarts after a %s',
  async (end) => {
    await using world = clusterWorld();
    const old = await world.start('a', () => shopOf());
    await world.run(200);
    const { tree } = await world.start('a', () => nextShop(), STANDBY);
    await settled(world, itemsOf(tree, ORDER));
    if (end === 'kill') old.kill();
    else await settled(world, old.tree.stop());
    tree.send(ORDER, add(1));
    const answer = tree.ask(ORDER, { type: 'get' }, PATIENT);
    await world.run(3 * LEASE_MS + 5000);
    await world.start('a', () => shopOf());
    expect(await settled(world, answer, 2000)).toEqual({ type: 'items', items: [1] });
    expect(world.rows("SELECT * FROM mesh_slot WHERE version = '2'")).toEqual([]);
  },
);

it.each([
  ['is asked', 10_000],
  ['is not asked', 60_000],
])(
  'a release on trial takes over from a dead predecessor if an actor %s, after %i ms',
  async (_, waitMs) => {
    await using world = clusterWorld({ seesDisconnects: true });
    const old = await world.start('a', () => shopOf());
    await world.run(200);
    const { tree } = await world.start('a', () => nextShop(), STANDBY);
    await world.run(5000);
    old.kill();
    const answer = waitMs === 10_000 && tree.ask(ORDER, { type: 'get' }, PATIENT);
    const owned = () => world.rows(`SELECT 1 FROM mesh_slot WHERE owner = ${tree.cluster.node}`);
    await world.run(waitMs - 1000);
    expect(owned()).toEqual([]);
    await world.run(3000);
    expect(owned()).not.toEqual([]);
    await answer;
  },
);

it('actors are handed over after the trial, once their promises have settled', async () => {
  await using world = clusterWorld();
  let calls = 0;
  const specOf = (version) => (clock) => {
    const work = () => (calls++, pause(clock, 5000));
    return shopOf({ logic: orderOf({ version, work }), child: { shutdown: 60_000 } });
  };
  const old = await world.start('a', specOf('1'));
  old.tree.send(ORDER, { type: 'work' });
  const next = await world.start('a', specOf('2'), STANDBY);
  await world.run(500);
  next.isOnTrial = false;
  await world.run(6000);
  expect(await settled(world, old.tree.ask(ORDER, { type: 'get' }))).toMatchObject({
    version: '2',
  });
  expect(calls).toBe(1);
  expect(problemsOf([...old.reports, ...next.reports])).toEqual([]);
  expect(await world.store.releases()).toMatchObject([{ version: '2' }]);
});

it('a new release does not wait for the lease of a predecessor that exits without leaving', async () => {
  await using world = clusterWorld({ seesDisconnects: true });
  const old = await world.start('a', (clock) =>
    shopOf({ logic: orderOf({ work: () => pause(clock, 60_000) }), child: { shutdown: 60_000 } }),
  );
  old.tree.send(ORDER, { type: 'work' });
  const next = await world.start('a', () => nextShop(), STANDBY);
  await world.run(500);
  next.isOnTrial = false;
  await world.run(500);
  old.kill();
  await world.run(LEASE_MS / 2);
  expect(world.rows('SELECT DISTINCT owner FROM mesh_slot')).toEqual([
    { owner: next.tree.cluster.node },
  ]);
});

it('a release on trial queues a new event type and the actor’s later events until the slot moves', async () => {
  await using world = clusterWorld();
  const old = await world.start('a', () => shopOf());
  await world.run(200);
  const next = await world.start('a', () => nextShop(), STANDBY);
  for (const event of [add(1), { type: 'gift' }, add(2)]) next.tree.send(ORDER, event);
  next.tree.send('shop/order/7', add(7));
  await world.run(500);
  expect(await settled(world, itemsOf(old.tree, ORDER))).toEqual([1]);
  expect(await settled(world, itemsOf(old.tree, 'shop/order/7'))).toEqual([7]);
  // The trial is over, but the old release has not noticed, and still owns the slot.
  old.pause(LEASE_MS / 2);
  next.isOnTrial = false;
  await world.run(LEASE_MS / 4);
  expect(world.rows('SELECT * FROM mesh_mail WHERE slot > 0')).toEqual([]);
  expect(await settled(world, itemsOf(next.tree, ORDER), 2000)).toEqual([1, 'gift', 2]);
});

it('a release on trial drops a queued event when its call times out, and queues at most 10,000', async () => {
  await using world = clusterWorld();
  await world.start('a', () => shopOf());
  await world.run(200);
  const next = await world.start('a', () => nextShop(), STANDBY);
  const { tree } = next;
  const [gift, soon] = [{ type: 'gift' }, { timeoutMs: 200 }];
  const calls = [
    tree.sendDurably(ORDER, gift, soon),
    tree.sendDurably(ORDER, gift, { ...soon, until: 'applied' }),
    tree.ask(ORDER, gift, soon),
  ];
  const results = await settled(world, Promise.allSettled(calls));
  expect(results.map(({ reason }) => reason.code)).toEqual([
    'MESH_ERR_JOURNAL_EVENT_TIMED_OUT',
    'MESH_ERR_JOURNAL_EVENT_TIMED_OUT',
    'MESH_ERR_SUPERVISOR_ASK_TIMED_OUT',
  ]);
  tree.send('shop/order/7', gift);
  for (let count = 1; count < 10_000; count++) tree.send('shop/order/7', { type: 'unknown' });
  await expect(tree.sendDurably(ORDER, gift)).rejects.toMatchObject({
    code: 'MESH_ERR_CLUSTER_OUTBOX_FULL',
  });
  next.isOnTrial = false;
  await world.run(1000);
  expect(await settled(world, itemsOf(tree, ORDER))).toEqual([]);
});

it('a release on trial runs only a new supervisor, as soon as the program waits for it', async () => {
  await using world = clusterWorld();
  const old = await world.start('a', () => shopOf());
  await world.run(200);
  const { tree } = await world.start('a', withStock, STANDBY);
  await settled(world, tree.sendDurably('shop/stock/1', add(1), PATIENT));
  expect(await settled(world, itemsOf(tree, 'shop/stock/1'))).toEqual([1]);
  await settled(world, itemsOf(tree, ORDER));
  expect(world.rows('SELECT DISTINCT owner FROM mesh_slot WHERE slot < 2048')).toEqual([
    { owner: old.tree.cluster.node },
  ]);
});

it.each([
  ['alone', [1]],
  ['standby', undefined],
])(
  'a release in trial mode %s first reads %j if no other process runs the actors',
  async (trial, items) => {
    await using world = clusterWorld();
    const old = await world.start('a', () => shopOf());
    await settled(world, old.tree.stop());
    const { tree } = await world.start('a', () => nextShop(), { trial });
    await settled(world, tree.sendDurably(ORDER, add(1)));
    expect(world.rows('SELECT * FROM mesh_actor')).toEqual([]);
    const answer = await settled(world, tree.ask(ORDER, { type: 'get' }, { timeoutMs: 400 }));
    expect(answer.items).toEqual(items);
    // The earlier release may not have these actors, and the new one must be able to pass its health check.
    expect(await settled(world, itemsOf(tree, ORDER), 3000)).toEqual([1]);
  },
);
