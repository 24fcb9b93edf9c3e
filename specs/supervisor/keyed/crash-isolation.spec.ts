import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { pause } from '../../../machines/kernel/clock.ts';
import { add, orderOf, ordersOf, shopOf, problemsOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const BAD = 'shop/order/bad';
const KILLS = 'MESH_ERR_CLUSTER_KILLS_PROCESS';

/** A process that starts again when it dies. `logicOf` gets its clock and a function that kills it. */
async function restarting(world, logicOf) {
  const service = { deaths: 0, process: undefined };
  const start = async () => {
    const die = () => service.process.kill();
    service.process = await world.start('a', (clock) => shopOf({ logic: logicOf(clock, die) }));
  };
  service.runFor = async (ms) => {
    for (let left = ms; left > 0; left -= 250) {
      await world.run(250);
      if (service.process.pausedUntil < Infinity) continue;
      service.deaths++;
      await start();
    }
  };
  await start();
  return service;
}

it('crash isolation suspends only the actor whose promise kills the process, until it is resumed', async () => {
  await using world = clusterWorld();
  let isBroken = true;
  const service = await restarting(world, (clock, die) =>
    orderOf({
      async work(key) {
        await pause(clock, key === 'bad' ? 100 : 200);
        if (key === 'bad' && isBroken) await new Promise(die);
      },
    }),
  );
  const { tree } = await world.start('web', () => shopOf(), { owns: false });
  const orders = ordersOf(10);
  for (const path of orders.toSpliced(5, 0, BAD)) tree.send(path, { type: 'work' });
  tree.send(BAD, add(1));
  await service.runFor(6000);
  expect([service.deaths, problemsOf(service.process.reports)]).toEqual([5, [KILLS]]);

  service.process.kill();
  await service.runFor(1000);
  const counted = tree.cluster.count('shop/order');
  await world.run(10);
  expect([service.deaths, await counted]).toEqual([
    6,
    [
      { state: 'worked', actors: 10, suspended: 0, held: 0 },
      { state: 'working', actors: 1, suspended: 1, held: 1 },
    ],
  ]);
  expect(await world.store.attempts()).toMatchObject([{ path: BAD }]);

  isBroken = false;
  void tree.cluster.resume(BAD);
  await service.runFor(1000);
  expect(await world.store.counts('shop/order', Infinity)).toEqual([
    { state: 'worked', actors: 11 },
  ]);
  expect(await world.store.attempts()).toEqual([]);
});

it('an actor whose first event kills the process is suspended, and the event is kept', async () => {
  await using world = clusterWorld();
  const service = await restarting(world, (_, die) => {
    // Evicting the process at once keeps its commit from arriving.
    const kill = () => (die(), void world.store.join({ name: 'a', leaseMs: 0, replaces: true }));
    return createMachine({ on: { add: { guard: ({ event }) => event.item !== BAD || kill() } } });
  });
  const { tree } = await world.start('web', () => shopOf(), { owns: false });
  for (const path of ['shop/order/0', BAD, 'shop/order/1']) tree.send(path, add(path));
  await service.runFor(4000);
  const listed = tree.cluster.list('shop/order', { suspended: true });
  await world.run(10);
  expect([service.deaths, await listed]).toMatchObject([
    5,
    [{ path: BAD, state: 'unknown', heldCode: KILLS }],
  ]);
  expect(await world.store.backlog()).toMatchObject([{ path: BAD, waiting: 1 }]);
});

/** Each order works forever. `bad` kills the process `killMs` after its start, if that is given. */
async function feeds(world, count, killMs) {
  const running = new Set();
  const service = await restarting(world, (clock, die) => {
    running.clear();
    return orderOf({
      async work(key) {
        running.add(key);
        if (key === 'short') return;
        if (key === 'bad') await pause(clock, killMs).then(die);
        await new Promise(() => {});
      },
    });
  });
  const paths = killMs ? ordersOf(count).toSpliced(count / 3, 0, BAD) : ordersOf(count);
  for (const path of paths) service.process.tree.send(path, { type: 'work' });
  return Object.assign(service, { running });
}

it.each([
  [3, 1500, 8000],
  [12, 1500, 48_000],
  [6, 6000, 48_000],
])(
  'every healthy actor starts after %d unrelated process deaths %d ms apart, within %d ms',
  async (deaths, lifeMs, waitMs) => {
    await using world = clusterWorld();
    const service = await feeds(world, 60);
    while (service.deaths < deaths) {
      await service.runFor(lifeMs);
      service.process.kill();
      await service.runFor(250);
    }
    const { tree } = service.process;
    tree.send('shop/order/short', { type: 'work' });
    await world.run(10);
    expect(service.running).toContain('short');
    const seen = Promise.all([tree.cluster.overview(), tree.metrics()]);
    await world.run(10);
    const [{ waitingSuspects }, metrics] = await seen;
    const waiting = 61 - service.running.size;
    expect([waiting > 0, waitingSuspects.count]).toEqual([true, waiting]);
    expect(metrics).toContain(`mesh_keyed_suspects_waiting ${waiting}\n`);
    await service.runFor(waitMs);
    expect([service.running.size, (await world.store.overview()).heldCount]).toEqual([61, 0]);
  },
);

it.each([100, 4000, 25_000])(
  'an actor that kills its process after %d ms is found among actors that never finish',
  async (killMs) => {
    await using world = clusterWorld();
    const service = await feeds(world, killMs > 10_000 ? 5 : 60, killMs);
    while ((await world.store.overview()).heldCount === 0 && service.deaths < 12)
      await service.runFor(1000);
    await service.runFor(48_000);
    expect((await world.store.overview()).held).toMatchObject([{ path: BAD, code: KILLS }]);
    expect(service.running.size).toBe(killMs > 10_000 ? 5 : 60);
  },
);
