import { describe, expect, it } from 'vitest';
import { pause } from '../../../machines/kernel/clock.ts';
import { DatabaseFailure } from '../../../supervisor/keyed/database-hints.ts';
import { add, itemsOf, orderOf, ordersOf, shopOf, problemsOf } from '../../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../../support/keyed/world.ts';

const ORDERS = ordersOf(20);
const [ORDER] = ORDERS;
const shop = () => shopOf();

const WORK_MS = 3000;
const graceful =
  (shutdown, calls = []) =>
  (clock) => {
    const work = (key) => (calls.push(key), pause(clock, WORK_MS));
    return shopOf({ logic: orderOf({ work }), child: { shutdown } });
  };

const slotsOf = async ({ store }) => (await store.overview()).processes.map(({ slots }) => slots);

/** Each order has this item, and says so without any time passing. */
async function expectAnswers(world, { tree }, items) {
  const answers = [];
  for (const path of ORDERS) void itemsOf(tree, path).then((answer) => answers.push(answer));
  await world.run(1);
  expect(answers).toEqual(ORDERS.map(() => items));
}

async function twoIn(world, specOf = shop, event = add(1)) {
  const both = [await world.start('a', specOf), await world.start('b', specOf)];
  await world.run(LEASE_MS);
  for (const path of ORDERS) both[0].tree.send(path, event);
  await world.run(1);
  return both;
}

describe('processes that share keyed actors', () => {
  it('divide the slots evenly, and take over at once from one that stops', async () => {
    await using world = clusterWorld();
    const [a, b] = await twoIn(world);
    for (const slots of await slotsOf(world)) expect(slots).toBeCloseTo(512, -2);
    void a.tree.stop();
    await expectAnswers(world, b, [1]);
  });

  it('read waiting messages before they scan the stored actors or clean up', async () => {
    const calls = new Set();
    const spied = (store, name) => [name, (...args) => (calls.add(name), store[name](...args))];
    const names = ['messages', 'paths', 'cleanUp'];
    await using world = clusterWorld({
      plant: (store) => ({
        ...store,
        ...Object.fromEntries(names.map((one) => spied(store, one))),
      }),
    });
    const first = await world.start('a', shop);
    await world.run(LEASE_MS);
    first.kill();
    calls.clear();
    await world.start('a', shop);
    await world.run(LEASE_MS);
    expect([...calls]).toEqual(names);
  });

  it('restart the promises of a dead process after its lease expires, without a new message', async () => {
    await using world = clusterWorld();
    const runs = [];
    const logic = orderOf({ work: (key) => new Promise(() => runs.push(key)) });
    const [a, b] = await twoIn(world, () => shopOf({ logic }), { type: 'work' });
    const keys = a.tree.whichChildren('shop/order').map(({ id }) => id);
    a.kill();
    await world.run(LEASE_MS / 2);
    expect(runs.splice(0)).toHaveLength(ORDERS.length);
    await world.run(LEASE_MS * 0.75);
    expect(runs.sort()).toEqual(keys.sort());
    expect(problemsOf(b.reports)).toEqual(['MESH_ERR_CLUSTER_LEASE_LOST']);
  });

  it('report a commit that is refused as stale, and then handle its messages once', async () => {
    let refusals = 1;
    const plant = (store) => ({
      ...store,
      commit: async (...args) => (refusals-- > 0 ? 'stale' : store.commit(...args)),
    });
    await using world = clusterWorld({ plant });
    const a = await world.start('a', shop);
    for (const path of ORDERS) a.tree.send(path, add(1));
    await world.run(2 * LEASE_MS);
    expect(problemsOf(a.reports)).toEqual(['MESH_ERR_CLUSTER_COMMIT_STALE']);
    await expectAnswers(world, a, [1]);
  });

  it('take over at once from a dead process with the same name', async () => {
    await using world = clusterWorld();
    const [a] = await twoIn(world);
    a.kill();
    await expectAnswers(world, await world.start('a', shop), [1]);
  });

  it('keep a live process with the same name on standby, and let it take over again', async () => {
    await using world = clusterWorld();
    const [old] = await twoIn(world);
    const [ofA, ofB] = await slotsOf(world);
    const newer = await world.start('a', shop);
    await expectAnswers(world, old, [1]);
    await world.run(2 * LEASE_MS);
    expect(await slotsOf(world)).toEqual([ofB, ofA, 0]);
    void newer.tree.stop();
    await world.run(1);
    expect(await slotsOf(world)).toEqual([ofB, ofA]);
  });

  it('report a database that stalls without an error, but not a pause of their own', async () => {
    let stall;
    const plant = (store) => ({
      ...store,
      heartbeat: async (beat) => (await stall?.promise, store.heartbeat(beat)),
    });
    await using world = clusterWorld({ plant });
    const a = await world.start('a', shop);

    stall = Promise.withResolvers();
    await world.run(LEASE_MS);
    a.pause(10_000);
    await world.run(11_000);
    expect(problemsOf(a.reports)).toEqual([]);

    stall.resolve();
    stall = Promise.withResolvers();
    await world.run(10_000);
    expect(problemsOf(a.reports)).toEqual(['MESH_ERR_CLUSTER_UNAVAILABLE']);
  });

  it.each([
    ['a statement that timed out', new DatabaseFailure('late', ['57014']), 1],
    ['no lost connection', new Error('lost'), 0],
  ])('report %s at the first failure', async (_, error, count) => {
    const errors = [error];
    const plant = (store) => ({
      ...store,
      post: (...batch) => (errors.length > 0 ? Promise.reject(errors.pop()) : store.post(...batch)),
    });
    await using world = clusterWorld({ plant });
    const { tree, reports } = await world.start('a', shop);
    tree.send(ORDER, add(1));
    await world.run(LEASE_MS);
    expect(problemsOf(reports)).toHaveLength(count);
  });

  it('evict no process during a database outage, and keep messages in order', async () => {
    await using world = clusterWorld();
    const [a, b] = await twoIn(world);
    a.cut(5 * LEASE_MS);
    b.cut(5.4 * LEASE_MS);
    const late = a.tree.sendDurably(ORDER, add(2), { timeoutMs: 500 }).catch((error) => error);
    for (const path of ORDERS.slice(1)) a.tree.send(path, add(2));
    await world.run(8 * LEASE_MS);
    expect(await late).toMatchObject({
      code: 'MESH_ERR_JOURNAL_EVENT_TIMED_OUT',
      cause: { code: 'MESH_ERR_CLUSTER_UNAVAILABLE' },
    });
    expect(new Set(problemsOf(b.reports))).toEqual(new Set(['MESH_ERR_CLUSTER_UNAVAILABLE']));
    await expectAnswers(world, b, [1, 2]);
  });

  it(
    'limit their send queue, and stop while the database is unreachable',
    { tags: ['slow'] },
    async () => {
      await using world = clusterWorld();
      const { tree, cut } = await world.start('a', shop);
      cut(Infinity);
      const event = add('x'.repeat(1_000_000));
      let taken = 0;
      while (tree.send(ORDER, event)) taken++;
      await expect(tree.sendDurably(ORDER, event)).rejects.toMatchObject({
        code: 'MESH_ERR_CLUSTER_OUTBOX_FULL',
      });
      await Promise.all([tree.stop(), world.run(5100)]);
      expect([tree.deadLetters.count, world.clock.pending]).toEqual([taken + 1, 0]);
    },
  );

  it('return a slot to the old version only if the new version has not written to it', async () => {
    await using world = clusterWorld();
    const migrate = (snapshot) => ({ ...snapshot, context: { items: ['migrated'] } });
    const newer = () => shopOf({ child: { resume: { from: 'snapshot', version: '2', migrate } } });
    const [a, b] = await twoIn(world);
    const candidate = await world.start('a', newer);
    void b.tree.stop();
    await world.run(1);
    a.tree.send(ORDER, add(2));
    await world.run(1);
    void candidate.tree.stop();
    await world.run(1);
    const answer = itemsOf(a.tree, ORDER);
    await world.run(LEASE_MS);
    expect(await world.store.overview()).toMatchObject({
      waiting: 1,
      supervisors: [{ unowned: 1 }],
    });
    expect(problemsOf(a.reports)).toContain('MESH_ERR_CLUSTER_VERSION_OLDER');
    await world.start('c', newer);
    await world.run(1);
    expect(await answer).toEqual(['migrated', 2]);
  });

  it.each([
    ['stops', (_, a) => void a.tree.stop()],
    ['hands slots to a new one', (world, _, specOf) => world.start('b', specOf)],
  ])('let promises finish within `shutdown` when one %s', async (_, leave) => {
    await using world = clusterWorld();
    const calls = [];
    const specOf = graceful(5000, calls);
    const a = await world.start('a', specOf);
    for (const path of ORDERS) a.tree.send(path, { type: 'work' });
    await world.run(1);
    await leave(world, a, specOf);
    await world.run(WORK_MS);
    const { tree } = await world.start('c', specOf);
    await expectAnswers(world, { tree }, []);
    expect(calls).toHaveLength(ORDERS.length);
    expect(
      (await world.store.find('', 99)).map(({ record }) => JSON.parse(record).snapshot.value),
    ).toEqual(ORDERS.map(() => 'worked'));
  });

  it.each([
    ['brutal_kill', 0],
    [300, 300],
  ])('abandon a promise with a `shutdown` of %s after %i ms', async (shutdown, afterMs) => {
    await using world = clusterWorld();
    const { tree } = await world.start('a', graceful(shutdown));
    tree.send(ORDER, { type: 'work' });
    await world.run(1);
    const stopped = tree.stop().then(() => world.clock.now());
    const sinceMs = world.clock.now();
    await world.run(WORK_MS);
    expect((await stopped) - sinceMs).toBe(afterMs);
  });

  it('refuse a durable child that is not keyed', async () => {
    await using world = clusterWorld();
    const durable = { id: 'stock', logic: orderOf(), resume: 'snapshot' };
    const refusal = {
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { path: 'shop/stock', field: 'resume' },
    };
    await expect(world.start('a', () => shopOf({ others: [durable] }))).rejects.toMatchObject(
      refusal,
    );
    const { tree } = await world.start('a', shop);
    await expect(tree.startChild('shop', durable)).rejects.toMatchObject(refusal);
  });
});
