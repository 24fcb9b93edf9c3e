/** Commands between processes. `specs/compliance/` covers each command. */
import { expect, it } from 'vitest';
import { noChanges } from '../../../../supervisor/keyed/commits.ts';
import { ordersOf, shopOf } from '../../../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../../../support/keyed/world.ts';

const POOL = 'shop/order';
const ORDERS = ordersOf(20);
const WAITING = { supervisor: POOL, state: 'waiting' };

async function outcome(world, promise, ms = 500) {
  const settled = promise.catch(({ code }) => code);
  await world.run(ms);
  return settled;
}

async function waitingOrders(world) {
  const web = await world.start('web', () => shopOf(), { owns: false });
  const owner = await world.start('a', () => shopOf());
  for (const path of ORDERS) web.tree.send(path, { type: 'wait' });
  await world.run(500);
  return { cluster: web.tree.cluster, owner };
}

it('an admin command that timed out is applied once another process takes over', async () => {
  await using world = clusterWorld();
  const { cluster, owner } = await waitingOrders(world);
  await world.start('b', () => shopOf());
  await world.run(500);
  owner.kill();
  const paused = cluster.pause(WAITING, { timeoutMs: 100 });
  expect(await outcome(world, paused, 3 * LEASE_MS)).toBe('MESH_ERR_CLUSTER_COMMAND_PENDING');
  expect(await outcome(world, cluster.count(POOL))).toEqual([
    { state: 'waiting', actors: 20, suspended: 20, held: 20 },
  ]);
});

it('the records that were written without the state index are indexed later', async () => {
  await using world = clusterWorld();
  const { store } = world;
  const { cluster, owner } = await waitingOrders(world);
  await outcome(world, owner.tree.stop());
  expect(await store.unindexed()).toEqual([]);

  // The commits of 0.2.0 did not touch the state index.
  const node = await store.join({ name: 'old', leaseMs: 2000, replaces: false });
  const [row] = await store.load([{ path: ORDERS[0], rev: 0 }]);
  const record = row.record.replace('"value":"waiting"', '"value":"reminded"');
  const write = { ...row, record, rev: row.rev + 1, slot: 1024, wakeAtMs: null };
  await store.commit(node, 1, { ...noChanges(), actors: new Map([[row.path, write]]) });
  world.sql(
    `UPDATE mesh_slot SET owner = ${node}; DELETE FROM mesh_state WHERE path = '${ORDERS[1]}'`,
  );
  await world.run(2000);
  const suspended = { supervisor: POOL, suspended: true };
  expect(await outcome(world, cluster.resume(suspended))).toMatchObject({ queued: 0 });
  expect(await outcome(world, cluster.pause(WAITING))).toBe('MESH_ERR_CLUSTER_INDEX_INCOMPLETE');
  expect(await outcome(world, cluster.count(POOL))).toContainEqual({
    state: 'unknown',
    actors: 1,
    suspended: 0,
    held: 0,
  });

  await world.start('b', () => shopOf());
  await world.run(2 * LEASE_MS);
  expect(await outcome(world, cluster.count(POOL))).toEqual([
    { state: 'waiting', actors: 19, suspended: 0, held: 0 },
    { state: 'reminded', actors: 1, suspended: 0, held: 0 },
  ]);
});

it.each([-1, 1.5, 1001, '20'])('the invalid history option %j is refused', async (history) => {
  await using world = clusterWorld();
  const started = world.start('a', () =>
    shopOf({ child: { resume: { from: 'snapshot', history } } }),
  );
  await expect(started).rejects.toMatchObject({ code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID' });
});
