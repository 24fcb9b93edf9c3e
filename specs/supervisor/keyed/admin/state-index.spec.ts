/** Operators see a sleeping actor in the state in which it would wake. */
import { expect, it } from 'vitest';
import { assign, createMachine, raise } from 'xstate';
import { BATCH_MAX } from '../../../../supervisor/keyed/store.ts';
import { LEASE_MS, clusterWorld } from '../../../support/keyed/world.ts';

const POOL = 'ci/build';
const FIRST = `${POOL}/0`;
const BUILDING = { supervisor: POOL, state: 'building' };

const releaseOf = (config, migrate?) => () => ({
  id: 'ci',
  children: [
    {
      id: 'build',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: {},
      children: [
        {
          id: 'one',
          logic: createMachine({ id: 'build', context: ({ input }) => input, ...config }),
          input: ({ path }) => ({ path }),
          resume: { from: 'snapshot', migrate },
        },
      ],
    },
  ],
});
const old = releaseOf({ initial: 'running', states: { running: { on: { touch: {} } } } });
const renamed = releaseOf({
  initial: 'building',
  states: { building: {} },
  meta: { renamed: { states: { running: 'building' } } },
});
const migrating = releaseOf(
  {
    version: '2',
    initial: 'running',
    states: { running: {}, building: { on: { run: 'running' } } },
  },
  (snapshot) => (snapshot.context.path === FIRST ? { ...snapshot, value: 'building' } : snapshot),
);

async function outcome(world, promise) {
  const settled = promise.catch(({ code }) => code);
  await world.run(200);
  return settled;
}

async function started(world, release, name = 'a') {
  const { tree } = await world.start(name, release);
  await world.run(LEASE_MS);
  return tree;
}

/** Returns the operations of a process that does not know the later releases. */
async function storeBuilds(world, count = 6) {
  const tree = await started(world, old);
  for (let key = 0; key < count; key++) tree.send(`${POOL}/${key}`, { type: 'touch' });
  await world.run(200);
  await outcome(world, tree.stop());
  return (await world.start('web', old, { owns: false })).tree.cluster;
}

const countsIn = async (world, cluster) =>
  (await outcome(world, cluster.count(POOL))).map(({ state, actors }) => `${actors} ${state}`);

it('a rename applies to counts, lists, searches and commands, and keeps records and ages', async () => {
  await using world = clusterWorld();
  const cluster = await storeBuilds(world);
  const stored = () =>
    world.rows('SELECT record, since FROM mesh_actor JOIN mesh_state USING (path) ORDER BY path');
  const before = stored();
  await started(world, renamed);

  expect(await countsIn(world, cluster)).toEqual(['6 building']);
  expect(await outcome(world, cluster.list(POOL, { state: 'building' }))).toHaveLength(6);
  expect(await outcome(world, cluster.find(FIRST))).toMatchObject([{ state: 'building' }]);
  expect(await outcome(world, cluster.get(FIRST))).toMatchObject({
    state: 'building',
    snapshot: { value: 'running' },
  });
  expect(await outcome(world, cluster.pause(BUILDING))).toMatchObject({ applied: 6 });
  expect(stored()).toEqual(before);
});

it('a state that `migrate` chooses is as old as the release, so a delete by age spares it', async () => {
  await using world = clusterWorld();
  const cluster = await storeBuilds(world);
  await world.run(10 * LEASE_MS);
  const tree = await started(world, migrating);
  const olderThanMs = 5 * LEASE_MS;
  const listOld = async () =>
    (await outcome(world, cluster.list(POOL, { olderThanMs }))).map(({ state }) => state);

  expect(await listOld()).toEqual(Array(5).fill('running'));
  tree.send(FIRST, { type: 'touch' });
  await world.run(200);
  expect(await listOld()).toEqual(Array(5).fill('running'));
  await outcome(world, cluster.delete({ ...BUILDING, olderThanMs }));
  expect(await countsIn(world, cluster)).toContain('1 building');
});

const nestedIn = (parent, meta?) =>
  releaseOf({
    initial: parent,
    states: {
      [parent]: { initial: 'a', states: { a: { on: { next: 'b' } }, b: { on: { next: 'a' } } } },
    },
    meta,
  });

it('a parent state keeps its age through a rename, a repair and a new index', async () => {
  await using world = clusterWorld();
  const first = await started(world, nestedIn('running'));
  first.send(FIRST, { type: 'touch' });
  await world.run(LEASE_MS);
  const [{ sinceMs }] = await outcome(world, first.cluster.list(POOL));
  first.send(FIRST, { type: 'next' });
  await world.run(200);
  await outcome(world, first.stop());

  const release = nestedIn('building', { renamed: { states: { running: 'building' } } });
  const { cluster } = await started(world, release);
  const expectAge = async (state) =>
    expect(await outcome(world, cluster.list(POOL, { state: 'building' }))).toMatchObject([
      { state, sinceMs },
    ]);
  await expectAge('building.b');

  const { rev, snapshot } = await outcome(world, cluster.get(FIRST));
  await outcome(
    world,
    cluster.repair(FIRST, { rev, snapshot: { ...snapshot, value: { building: 'a' } } }),
  );
  await expectAge('building.a');
  expect(await outcome(world, cluster.list(POOL, { olderThanMs: LEASE_MS }))).toEqual([]);

  world.sql('DELETE FROM mesh_state; DELETE FROM mesh_indexed');
  await started(world, release);
  await expectAge('building.a');
});

it('a transition that loses a conflict, or a step that crashes, enters no state', async () => {
  await using world = clusterWorld();
  const crash = assign(() => {
    throw new Error('out of paper');
  });
  const tree = await started(
    world,
    releaseOf({
      initial: 'both',
      states: {
        both: {
          type: 'parallel',
          states: {
            left: { initial: 'a', states: { a: { on: { next: 'b' } }, b: {} } },
            right: {
              on: {
                next: '#build.both',
                crash: { target: '#build.both', actions: raise({ type: 'fail' }) },
              },
            },
          },
        },
      },
      on: { fail: { actions: crash } },
    }),
  );
  const times = [];
  for (const types of [['touch'], ['next', 'crash', 'touch']]) {
    for (const type of types) tree.send(FIRST, { type });
    await world.run(LEASE_MS);
    times.push(...(await outcome(world, tree.cluster.list(POOL, { state: 'both' }))));
  }
  expect(times[1]).toMatchObject({ state: 'both.left.b,both.right', sinceMs: times[0].sinceMs });
});

it('an actor keeps its new state name and its age when it wakes without a step', async () => {
  await using world = clusterWorld();
  const cluster = await storeBuilds(world);
  await started(world, renamed);
  const index = () => world.rows('SELECT state, since FROM mesh_state ORDER BY path');
  const before = index();

  for (const command of ['pause', 'resume', 'retry']) {
    expect(await outcome(world, cluster[command](BUILDING))).toMatchObject({ applied: 6 });
    expect(index()).toEqual(before);
  }
});

it('commands, lists and counts by state wait for the first page of new names', async () => {
  const firstPage = Promise.withResolvers();
  const plant = (store) => ({
    ...store,
    entryTimes: async (paths) => (await firstPage.promise, store.entryTimes(paths)),
  });
  await using world = clusterWorld({ plant });
  const cluster = await storeBuilds(world);
  await started(world, renamed);

  const filter = { state: 'building' };
  const results = Promise.all([
    cluster.pause(BUILDING),
    cluster.list(POOL, filter).then(({ length }) => length),
    cluster.count(POOL, filter),
  ]);
  await world.run(200);
  firstPage.resolve();
  expect(await outcome(world, results)).toMatchObject([{ applied: 6 }, 6, [{ actors: 6 }]]);
});

it('a rebuilt index has the new names', async () => {
  await using world = clusterWorld();
  const cluster = await storeBuilds(world);
  world.sql('DELETE FROM mesh_indexed; DELETE FROM mesh_state');
  await started(world, renamed);
  expect(await countsIn(world, cluster)).toEqual(['6 building']);
});

it('a roll-back restores the old names, also of an actor that wakes first', async () => {
  await using world = clusterWorld();
  const cluster = await storeBuilds(world);
  const tree = await started(world, renamed);
  expect(await countsIn(world, cluster)).toEqual(['6 building']);
  await outcome(world, tree.stop());

  const sender = await world.start('sender', old, { owns: false });
  await outcome(world, sender.tree.sendDurably(FIRST, { type: 'touch' }));
  await started(world, old);
  expect(await countsIn(world, cluster)).toEqual(['6 running']);
});

it('the names follow the slots between two releases', async () => {
  await using world = clusterWorld();
  const cluster = await storeBuilds(world, 20);
  const tree = await started(world, old);
  await started(world, renamed, 'b');
  expect(await countsIn(world, cluster)).toHaveLength(2);

  await outcome(world, tree.stop());
  await world.run(LEASE_MS);
  expect(await countsIn(world, cluster)).toEqual(['20 building']);
});

it('`migrate` decides for each actor, which can then return to its stored state', async () => {
  await using world = clusterWorld();
  const cluster = await storeBuilds(world);
  const tree = await started(world, migrating);
  expect(await countsIn(world, cluster)).toEqual(['5 running', '1 building']);

  await outcome(world, tree.sendDurably(FIRST, { type: 'run' }));
  expect(await countsIn(world, cluster)).toEqual(['6 running']);
});

it('a command does not select by state while only some pages have the new names', async () => {
  const secondPage = Promise.withResolvers();
  const plant = (store) => ({
    ...store,
    async paths(supervisor, after) {
      if (after !== '') await secondPage.promise;
      return store.paths(supervisor, after);
    },
  });
  await using world = clusterWorld({ plant });
  const cluster = await storeBuilds(world, BATCH_MAX + 1);
  await started(world, renamed);
  expect(await outcome(world, cluster.pause(BUILDING, { timeoutMs: 50 }))).toBe(
    'MESH_ERR_CLUSTER_INDEX_INCOMPLETE',
  );

  const paused = cluster.pause(BUILDING);
  secondPage.resolve();
  expect(await outcome(world, paused)).toMatchObject({ applied: BATCH_MAX + 1 });
});
