/** A process that keeps running while a restore or a failover takes its database back. */
import { expect, it } from 'vitest';
import { databaseOf } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { startRooms } from '../../support/keyed/rooms.ts';
import { add, journalInMemory, largeItem, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';
import { eventually } from '../../support/until.ts';

const ORDER = 'shop/order/1';
const BACK_UP = 'CREATE TABLE backup AS SELECT * FROM mesh_actor';
const RESTORE = 'REPLACE INTO mesh_actor SELECT * FROM backup';

async function readIn(world, { tree }) {
  const [snapshot] = await Promise.all([tree.read(ORDER), world.run(10)]);
  return snapshot;
}

it.each([[[]], [['new']]])('`read` shows the restored state, followed by %j', async (later) => {
  await using world = clusterWorld();
  await world.start('worker', () => shopOf({ keyed: { sleepAfterMs: 10 } }));
  const web = await world.start('web', () => shopOf(), { owns: false });
  const send = (item) => (web.tree.send(ORDER, add(item)), world.run(1000));

  await send('kept');
  world.sql(BACK_UP);
  await send('lost');
  expect((await readIn(world, web)).context.items).toEqual(['kept', 'lost']);

  world.sql(RESTORE);
  for (const item of later) await send(item);
  expect((await readIn(world, web)).context.items).toEqual(['kept', ...later]);
});

it.each([false, true])('an owner recognizes its own commit, with parts: %s', async (parts) => {
  await using world = clusterWorld();
  const child = { resume: { from: 'snapshot', parts } };
  const worker = await world.start('worker', () => shopOf({ child }));
  worker.tree.send(ORDER, add([largeItem(), '\0\ud800']));
  await world.run(1000);

  const committed = worker.tree.snapshotOf(ORDER);
  expect(await readIn(world, worker)).toBe(committed);
});

it('a live client goes back to the restored state', async () => {
  using journal = journalInMemory();
  await using rooms = await startRooms({ journal });
  await rooms.post(1, { type: 'add', n: 1 });
  databaseOf(journal).exec(BACK_UP);
  await rooms.post(1, { type: 'add', n: 2 });
  const ann = rooms.follow('/1?user=ann');
  await eventually(() => expect(ann.numbers()).toEqual([1, 2]));

  databaseOf(journal).exec(RESTORE);
  await rooms.tree.read('room/1');
  await eventually(() => expect(ann.numbers()).toEqual([1]));
});

it('a subscriber gets the restored state once, without a read', async () => {
  await using world = clusterWorld();
  const { tree } = await world.start('worker', () => shopOf());
  const seen = [];
  tree.subscribe(ORDER, ({ context }) => seen.push(context.items));
  const send = (item) => (tree.send(ORDER, add(item)), world.run(1000));

  await send('kept');
  world.sql(BACK_UP);
  await send('lost');
  world.sql(RESTORE);
  await world.run(1000);
  expect(seen.slice(-3)).toEqual([['kept'], ['kept', 'lost'], ['kept']]);
});
