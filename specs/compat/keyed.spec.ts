/**
 * Keyed actors of `shopOf()` as an earlier commit stored them. Order 42 has the item 1, the id `a`, and a letter that
 * waits; order 7 has a timer. In `keyed-2`, order 42 has the item 1 and is held, with the items 2 and 3 parked.
 * In `keyed-3`, it is paused instead, and also has a history and a dead letter with an id.
 * In `keyed-4`, it has the items 1 and 2, a receipt for the id `a`, and a reply from in between for the id `b`.
 * In `keyed-parts`, it and the durable `shop/one` have `largeItem()`, in records of format 2.
 * `specs/deep/keyed/postgres.spec.ts` opens the dumps of the same. `keyed-refs` holds actors of `refs.mjs`,
 * and `keyed-4-nested` and `keyed-5` those of `nested.mjs`. `keyed-6` is only a dump, because version 6 changes no SQLite file.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { expect, it, onTestFinished } from 'vitest';
import { startTestTree } from '../../runtime/library/testing/index.ts';
import { openJournal } from '../../runtime/index.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { databaseOf } from '../../runtime/library/storage/journal/journal.sqlite.ts';
import { openSqliteStore } from '../../runtime/library/storage/sqlite/store.sqlite.ts';
import { add, itemsOf, largeItem, orderOf, shopOf } from '../support/keyed/shop.ts';
import { scratch } from '../support/scratch.ts';
import { dayOf, nestedShop } from './nested.mjs';
import { LOOKALIKES, refsShop } from './refs.mjs';

/** A time at which no id in a fixture has expired, and no timer is due. */
const now = Date.UTC(2026, 0, 1);

function openCopy(folder, fixture) {
  const path = folder.file('shop.sqlite');
  writeFileSync(
    path,
    gunzipSync(readFileSync(new URL(`${fixture}/keyed.sqlite.gz`, import.meta.url))),
  );
  const journal = openJournal({ path, clock: systemClock });
  onTestFinished(() => journal.close());
  return journal;
}

it('restores keyed and unkeyed actors that are stored in parts, even without the option', async () => {
  using folder = scratch();
  const others = [{ id: 'one', logic: orderOf(), resume: 'snapshot' }];
  const journal = openCopy(folder, 'keyed-parts');
  await using tree = await startTestTree(shopOf({ others }), { journal, now });
  for (const path of ['shop/order/42', 'shop/one'])
    expect((await tree.read(path)).context.items).toEqual([largeItem()]);
  expect(await itemsOf(tree, 'shop/order/42')).toEqual([largeItem()]);
});

it.each([
  ['keyed-5', 0],
  // Format 4 has only the time of the innermost state.
  ['keyed-4-nested', 1],
])('keeps the age of a parent state from %s when its substate changes', async (fixture, day) => {
  using folder = scratch();
  await using tree = await startTestTree(nestedShop, { journal: openCopy(folder, fixture), now });
  const sinceOf = async (state) => (await tree.cluster.list('shop/order', { state }))[0].sinceMs;
  await tree.sendDurably('shop/order/1', { type: 'note' }, { until: 'applied' });
  expect([await sinceOf('open'), await sinceOf('open.paid')]).toEqual([dayOf(day), dayOf(1)]);

  await tree.sendDurably('shop/order/1', { type: 'pack' }, { until: 'applied' });
  expect(await sinceOf('open')).toBe(dayOf(day));
  expect(await sinceOf('open.packed')).toBeGreaterThan(dayOf(2));
});

it('lists the failing actors in a file of format 5 that no program runs', async () => {
  using folder = scratch();
  const store = openSqliteStore(systemClock, openCopy(folder, 'keyed-5'));
  expect((await store.overview()).failing).toMatchObject([{ path: 'shop/order/2' }]);
});

it('returns the stored outcomes of keyed and unkeyed actors from a file of format 4', async () => {
  using folder = scratch();
  const others = [{ id: 'one', logic: orderOf(), resume: 'snapshot' }];
  const journal = openCopy(folder, 'keyed-4');
  await using tree = await startTestTree(shopOf({ others }), { journal, now });
  for (const path of ['shop/order/42', 'shop/one']) {
    const receipt = await tree.sendDurably(path, add(1), { id: 'a', until: 'applied' });
    expect(receipt).toMatchObject({ isDuplicate: true, isHandled: true });
    expect((await tree.ask(path, { type: 'get' }, { id: 'b' })).items).toEqual([1]);
    expect(await itemsOf(tree, path)).toEqual([1, 2]);
  }
});

it('keeps an actor from a file of format 3 paused, with its history, dead letter and messages', async () => {
  using folder = scratch();
  await using tree = await startTestTree(shopOf(), { journal: openCopy(folder, 'keyed-3'), now });
  const { cluster } = tree;
  expect(await cluster.count('shop/order')).toEqual([
    { state: 'open', actors: 2, suspended: 1, held: 1 },
  ]);
  expect(await cluster.history('shop/order/42')).toMatchObject([
    { event: 'add' },
    { event: 'get' },
  ]);
  expect((await cluster.deadLetters('shop/order'))[0].event).toEqual({ type: 'crash' });
  expect(await cluster.resume('shop/order/42')).toMatchObject({ applied: 1 });
  expect(await itemsOf(tree, 'shop/order/42')).toEqual([1, 2, 3]);
});

it('resumes a held actor from a file of format 2, with its parked messages in order', async () => {
  using folder = scratch();
  await using tree = await startTestTree(shopOf(), { journal: openCopy(folder, 'keyed-2'), now });
  expect(await itemsOf(tree, 'shop/order/42')).toEqual([1, 2, 3]);
});

it('restores keyed actors from a file of format 1, with ids, messages and timers', async () => {
  using folder = scratch();
  const journal = openCopy(folder, '51a473f9');
  await using tree = await startTestTree(shopOf(), { journal, now });
  await tree.sendDurably('shop/order/42', add(1), { id: 'a' });
  expect(await itemsOf(tree, 'shop/order/42')).toEqual([1, new Date(2)]);
  expect(await tree.cluster.list('shop/order', { state: 'waiting' })).toMatchObject([
    { path: 'shop/order/7' },
  ]);
  // The clock of a test starts a year before the file was written.
  await tree.advance(400 * 24 * 3_600_000);
  expect((await tree.read('shop/order/7')).value).toBe('reminded');
});

it.each(['shop/order/1', 'shop/one'])(
  'restores the placeholders and escaped keys of %s',
  async (path) => {
    using folder = scratch();
    await using tree = await startTestTree(refsShop, {
      journal: openCopy(folder, 'keyed-refs'),
      now,
    });
    expect(await tree.ask(path, { type: 'check' })).toMatchObject({
      data: LOOKALIKES,
      found: { isSelf: true, peer: 'shop/order/2', stopped: 'stopped', matches: true },
    });
  },
);

it('delivers a stored message with escaped keys, and verifies a stored checksum', async () => {
  using folder = scratch();
  const journal = openCopy(folder, 'keyed-refs');
  databaseOf(journal).exec(
    `UPDATE mesh_actor SET record = replace(record, '"plain"', '"plane"') WHERE path = 'shop/order/1'`,
  );
  await using tree = await startTestTree(refsShop, { journal, now });
  await tree.cluster.resume('shop/order/2');
  expect((await tree.ask('shop/order/2', { type: 'check' })).data).toEqual(LOOKALIKES);
  await tree.sendDurably('shop/order/1', { type: 'check' });
  await tree.settle();
  expect((await tree.cluster.get('shop/order/1')).suspended).toMatchObject({
    code: 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED',
  });
});
