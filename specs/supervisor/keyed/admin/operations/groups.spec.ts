/** A command for a group, when things change between its selection and its arrival. */
import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { shopOf } from '../../../../support/keyed/shop.ts';
import { clusterWorld } from '../../../../support/keyed/world.ts';

const POOL = 'shop/order';
const [MOVES, STAYS] = [`${POOL}/moves`, `${POOL}/stays`];

async function outcome(world, promise) {
  const settled = promise.catch(({ code }) => code);
  await world.run(1_500);
  return settled;
}

it.each(
  ['pause', 'retry', 'delete'].flatMap((command) => [
    [command, 'awake', 3_600_000],
    [command, 'asleep', 10],
  ]),
)(
  'a group command does not %s an actor that has left the state and is %s',
  async (command, _, sleepAfterMs) => {
    const arrival = Promise.withResolvers();
    await using world = clusterWorld({
      plant: (store) => ({
        ...store,
        submit: (...all) => arrival.promise.then(() => store.submit(...all)),
      }),
    });
    const { tree } = await world.start('a', () => shopOf({ keyed: { sleepAfterMs } }));
    for (const path of [MOVES, STAYS]) tree.send(path, { type: 'hello' });
    await world.run(200);
    const report = tree.cluster[command]({ supervisor: POOL, state: 'open' });
    await world.run(200);
    tree.send(MOVES, { type: 'wait' });
    await world.run(200);
    arrival.resolve();
    expect(await outcome(world, report)).toMatchObject({ applied: 1, skipped: 1 });
    expect(await outcome(world, tree.cluster.get(MOVES))).toMatchObject({
      state: 'waiting',
      heldCode: null,
    });
  },
);

it.each([
  ['awake', 3_600_000],
  ['asleep', 10],
])(
  'a group command does not delete an old actor that has re-entered the state and is %s',
  async (_, sleepAfterMs) => {
    const arrival = Promise.withResolvers();
    await using world = clusterWorld({
      plant: (store) => ({
        ...store,
        submit: (...all) => arrival.promise.then(() => store.submit(...all)),
      }),
    });
    const logic = createMachine({
      initial: 'open',
      states: { open: { on: { flip: 'shut' } }, shut: { on: { flip: 'open' } } },
    });
    const { tree } = await world.start('a', () => shopOf({ logic, keyed: { sleepAfterMs } }));
    for (const path of [MOVES, STAYS]) tree.send(path, { type: 'hello' });
    await world.run(200);
    const report = tree.cluster.delete({ supervisor: POOL, state: 'open', olderThanMs: 100 });
    for (let flips = 0; flips < 2; flips++) {
      await world.run(200);
      tree.send(MOVES, { type: 'flip' });
    }
    await world.run(200);
    arrival.resolve();
    expect(await outcome(world, report)).toMatchObject({ applied: 1, skipped: 1 });
    expect(await outcome(world, tree.cluster.list(POOL))).toMatchObject([{ path: MOVES }]);
  },
);

it.each([
  [true, 'resume'],
  [false, 'pause'],
])(
  'a group command with `suspended: %s` does not delete an actor after a %s',
  async (suspended, change) => {
    const arrival = Promise.withResolvers();
    await using world = clusterWorld({
      plant: (store) => ({
        ...store,
        async submit(targets, command) {
          if (command.includes('delete')) await arrival.promise;
          return store.submit(targets, command);
        },
      }),
    });
    const { tree } = await world.start('a', () => shopOf());
    for (const path of [MOVES, STAYS]) tree.send(path, { type: 'hello' });
    await world.run(200);
    if (suspended) await outcome(world, tree.cluster.pause({ supervisor: POOL, state: 'open' }));
    const report = tree.cluster.delete({ supervisor: POOL, suspended });
    await world.run(200);
    await outcome(world, tree.cluster[change](MOVES));
    arrival.resolve();
    expect(await outcome(world, report)).toMatchObject({ applied: 1, skipped: 1 });
    expect(await outcome(world, tree.cluster.list(POOL))).toMatchObject([{ path: MOVES }]);
  },
);

it.each([
  ['slot < 2048', ['MESH_ERR_CLUSTER_INDEX_INCOMPLETE', { queued: 1 }]],
  ['slot >= 2048', [{ queued: 1 }, 'MESH_ERR_CLUSTER_INDEX_INCOMPLETE']],
])(
  'a group command needs only the index of its own supervisor (missing: %s)',
  async (slots, expected) => {
    await using world = clusterWorld();
    const pools = [POOL, 'shop/other'];
    const specOf = () => shopOf({ others: shopOf({ id: 'other' }).children });
    const web = await world.start('web', specOf, { owns: false });
    const { tree } = await world.start('a', specOf);
    for (const pool of pools) tree.send(`${pool}/1`, { type: 'hello' });
    await world.run(500);
    await outcome(world, tree.stop());
    world.sql(`DELETE FROM mesh_indexed WHERE ${slots}`);
    const pause = (supervisor) =>
      outcome(world, web.tree.cluster.pause({ supervisor, state: 'open' }));
    expect([await pause(pools[0]), await pause(pools[1])]).toMatchObject(expected);
  },
);
