import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { pause } from '../../../machines/kernel/clock.ts';
import { add, orderOf, ordersOf, shopOf, troublesOf } from '../../support/cluster/shop.ts';
import { clusterWorld } from '../../support/cluster/world.ts';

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

it('suspends only the actor whose promise kills the process, until it is resumed', async () => {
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
  expect([service.deaths, troublesOf(service.process.reports)]).toEqual([5, [KILLS]]);

  service.process.kill();
  await service.runFor(1000);
  const counted = tree.cluster.count('shop/order');
  await world.run(10);
  expect([service.deaths, await counted]).toEqual([
    6,
    [
      { state: 'worked', actors: 10, held: 0 },
      { state: 'working', actors: 1, held: 1 },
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

it('suspends an actor that kills the process with its first event, and keeps that event', async () => {
  await using world = clusterWorld();
  const service = await restarting(world, (_, die) => {
    // Evicting the process at once keeps its commit from arriving.
    const kill = () => (die(), void world.store.join({ name: 'a', leaseMs: 0, replaces: true }));
    return createMachine({ on: { add: { guard: ({ event }) => event.item !== BAD || kill() } } });
  });
  const { tree } = await world.start('web', () => shopOf(), { owns: false });
  for (const path of ['shop/order/0', BAD, 'shop/order/1']) tree.send(path, add(path));
  await service.runFor(4000);
  const listed = tree.cluster.list('shop/order', { isHeld: true });
  await world.run(10);
  expect([service.deaths, await listed]).toMatchObject([
    5,
    [{ path: BAD, state: 'unknown', heldCode: KILLS }],
  ]);
  expect(await world.store.backlog()).toMatchObject([{ path: BAD, waiting: 1 }]);
});
