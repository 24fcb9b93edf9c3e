/** What only keyed actors add to `specs/compliance/outcomes.suite.ts`. */
import { expect, it } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { add, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const ORDER = 'shop/order/42';
const apply = (tree, event, id, timeoutMs = 600_000) =>
  tree.sendDurably(ORDER, event, { id, until: 'applied', timeoutMs }).catch((error) => error);
const during = async (world, ms, ...calls) =>
  (await Promise.all([world.run(ms), ...calls])).slice(1);

it('an event and its receipt take three statements, and the receipt has the snapshot’s revision', async () => {
  const calls = [];
  const logged = ([name, call]) => [name, (...args) => (calls.push(name), call(...args))];
  const plant = (store) => Object.fromEntries(Object.entries(store).map(logged));
  await using world = clusterWorld({ plant });
  const { tree } = await world.start('a', () => shopOf());
  expect(tree.cluster.revOf(tree.actor(ORDER).getSnapshot())).toBe(0);
  await during(world, 210, apply(tree, add(1), 'a'));
  calls.length = 0;
  const [{ rev }] = await during(world, 5, apply(tree, add(2), 'b'));
  expect(calls).toEqual(['post', 'messages', 'commit']);
  const [snapshot] = await during(world, 5, tree.read(ORDER));
  expect(tree.cluster.revOf(snapshot)).toBe(rev);
  expect(rev).toBe(world.rows('SELECT rev FROM mesh_actor')[0].rev);
});

it.each([
  ['dead_letter', { type: 'crash' }, () => {}],
  ['finished', add(1), (tree) => tree.send(ORDER, { type: 'close' })],
])('concurrent attempts all receive the failure reason %s', async (reason, event, before) => {
  await using tree = await startTestTree(shopOf(), { logger: () => {} });
  before(tree);
  const errors = await Promise.all([apply(tree, event, 'a'), apply(tree, event, 'a')]);
  const refused = { code: 'MESH_ERR_JOURNAL_EVENT_REFUSED', details: { reason } };
  expect(errors).toMatchObject([refused, refused]);
});

it('deleting an actor notifies a caller in another process, and deletes its outcomes', async () => {
  await using world = clusterWorld();
  const owner = await world.start('a', () => shopOf());
  const { tree } = await world.start('b', () => shopOf(), { owns: false });
  await during(world, 500, apply(tree, add(1), 'a'));
  await during(world, 500, owner.tree.cluster.pause(ORDER));
  const queued = apply(tree, add(2), 'b');
  await world.run(200);
  const [error] = await during(world, 3000, queued, owner.tree.cluster.delete(ORDER));
  expect(error.details.reason).toBe('deleted');
  expect(world.rows('SELECT * FROM mesh_outcome')).toEqual([]);
  expect(await during(world, 500, apply(tree, add(3), 'a'))).toMatchObject([
    { isDuplicate: false },
  ]);
});
