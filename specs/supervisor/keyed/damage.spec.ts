import { describe, expect, it } from 'vitest';
import { add, itemsOf, orderOf, shopOf, problemsOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const [BAD, GOOD] = ['shop/order/bad', 'shop/order/good'];
const DAMAGED = 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED';

/** Stores two actors with a timer, runs the SQL that `damage` returns, and starts a new process. */
async function startDamaged(world, damage, child) {
  const first = await world.start('a', () => shopOf());
  for (const event of [add('tea'), { type: 'wait' }])
    for (const path of [BAD, GOOD]) first.tree.send(path, event);
  await world.run(10);
  await Promise.all([first.tree.stop(), world.run(10)]);
  const [{ record }] = await world.store.load([{ path: BAD, rev: 0 }]);
  world.sql(`DELETE FROM mesh_indexed; ${damage(JSON.parse(record))}`);
  const process = await world.start('a', () => shopOf({ child }));
  return { ...process, snapshot: JSON.parse(record).snapshot };
}

async function afterDamage(world, damage, child) {
  const { tree, reports } = await startDamaged(world, damage, child);
  const answers = Promise.all([itemsOf(tree, BAD), itemsOf(tree, GOOD)]);
  await world.run(10);
  return { items: await answers, reports };
}

const setRecord = (sql) => `UPDATE mesh_actor SET record = ${sql} WHERE path = '${BAD}'`;
/** Writes the record as an earlier release does, without a checksum. */
const rewrite = (fields, snapshot) => (record) =>
  setRecord(
    `'${JSON.stringify({ ...record, ...fields, snapshot: { ...record.snapshot, ...snapshot } })}'`,
  );

describe('a corrupt row', () => {
  const RECORDS = [
    ['an empty record', () => setRecord(`''`)],
    ['a changed value', () => setRecord(`replace(record, 'tea', 'tee')`)],
    ['a truncated record', () => setRecord('substr(record, 1, 20)')],
    ['binary data', () => setRecord(`x'00ff'`)],
    ['a child without a snapshot', rewrite({}, { children: { payment: {} } })],
    ['no state', rewrite({}, { value: undefined })],
    ['an invalid timer', rewrite({ deadlines: [null] })],
    ['null in place of its timers', rewrite({ deadlines: null })],
    [
      'a timer without its delay',
      rewrite({ deadlines: [{ of: [], to: [], event: { type: 'x' }, dueAtMs: 1 }] }),
    ],
    ['an invalid message', rewrite({ mail: [7] })],
    ['an invalid history', rewrite({ history: 7 })],
  ];

  it.each(RECORDS)('with %s suspends only its actor, until a repair', async (_, damage) => {
    await using world = clusterWorld();
    const done = async (promise) => (await Promise.all([promise, world.run(100)]))[0];
    const { tree, reports, snapshot } = await startDamaged(world, damage);
    const stored = () => world.rows(`SELECT record FROM mesh_actor WHERE path = '${BAD}'`);
    const before = stored();

    await done(tree.sendDurably(BAD, add('milk')));
    await done(tree.cluster.retry(BAD));
    const { rev, suspended } = await done(tree.cluster.get(BAD));
    expect([suspended?.code, stored(), await done(itemsOf(tree, GOOD))]).toEqual([
      DAMAGED,
      before,
      ['tea'],
    ]);
    expect(reports.find((report) => report.suspended)).toMatchObject({
      path: BAD,
      cause: { code: 'MESH_ERR_JOURNAL_SNAPSHOT_HELD', cause: { code: DAMAGED } },
    });

    await done(tree.cluster.repair(BAD, { rev, snapshot }));
    expect((await done(tree.cluster.get(BAD))).suspended).toBeFalsy();
    expect(await done(itemsOf(tree, BAD))).toEqual(['tea', 'milk']);
    expect(JSON.parse(stored()[0].record).deadlines).toHaveLength(1);
  });

  it.each(RECORDS.slice(1, 3))(
    'with %s is quarantined if `onMisfit` is fresh',
    async (_, damage) => {
      await using world = clusterWorld();
      const resume = { from: 'snapshot', onMisfit: 'fresh' };
      const { items, reports } = await afterDamage(world, damage, { resume });
      expect([items, problemsOf(reports)]).toEqual([[[], ['tea']], []]);
      expect(reports.filter(({ type }) => type === 'quarantine')).toMatchObject([
        { path: BAD, cause: { code: DAMAGED, message: expect.stringContaining(BAD) } },
      ]);
      expect((await world.store.overview()).quarantined).toMatchObject([
        { path: BAD, code: DAMAGED },
      ]);
    },
  );

  it('is not reported for a record that an earlier release has parsed and rewritten', async () => {
    await using world = clusterWorld();
    const { items } = await afterDamage(world, rewrite({ failures: 1 }));
    expect(items).toEqual([['tea'], ['tea']]);
  });

  it.each([-7, 2 ** 60])('with the revision %d keeps its state', async (rev) => {
    await using world = clusterWorld();
    const { items, reports } = await afterDamage(world, () => `UPDATE mesh_actor SET rev = ${rev}`);
    expect([items, problemsOf(reports)]).toEqual([[['tea'], ['tea']], []]);
  });

  it('with a wake time that is not a number delays no timer', async () => {
    await using world = clusterWorld();
    const spec = () => shopOf({ logic: orderOf({ waitMs: 500 }), keyed: { sleepAfterMs: 10 } });
    const first = await world.start('a', spec);
    first.tree.send(BAD, add('tea'));
    await world.run(10);
    await Promise.all([first.tree.stop(), world.run(10)]);
    world.sql(`UPDATE mesh_actor SET wake_at = 'soon'`);
    const { tree } = await world.start('a', spec);
    tree.send(GOOD, { type: 'wait' });
    await world.run(100);
    // This turn puts the actor to sleep.
    tree.send('shop/order/other', add('tea'));
    await world.run(1000);
    expect(world.rows(`SELECT state FROM mesh_state WHERE path = '${GOOD}'`)).toEqual([
      { state: 'reminded' },
    ]);
  });

  it('is recreated at the next start if it is a missing slot', async () => {
    await using world = clusterWorld();
    const { items } = await afterDamage(world, () => 'DELETE FROM mesh_slot WHERE slot > 1024');
    expect(items).toEqual([['tea'], ['tea']]);
  });

  it.each([
    [
      'a message without a valid path',
      `mesh_mail VALUES (NULL, 1024, 'nobody', 0, '{}')`,
      { heldCount: 1 },
    ],
    [
      'a message without an event',
      `mesh_mail VALUES (NULL, 1024, '${BAD}', 0, NULL)`,
      { deadCount: 1 },
    ],
    [
      'a message without a path',
      `mesh_mail VALUES (NULL, 1024, NULL, 0, '{}')`,
      { heldCount: 1, oldest: [{ seq: expect.toSatisfy((seq) => seq < 0) }] },
    ],
    [
      "a message with XState's stop signal",
      `mesh_mail VALUES (NULL, 1024, '${BAD}', 0, '{"type":"xstate.stop"}')`,
      { deadCount: 1 },
    ],
    ['a due actor without a path', `mesh_actor VALUES (NULL, 1024, 1, 0, NULL, '')`, {}],
    ['a suspect without a path', `mesh_attempt VALUES (NULL, 1024, 1)`, {}],
    ['a suspect with half an attempt', `mesh_attempt SELECT path, slot, 1.5 FROM mesh_actor`, {}],
    ['a process without versions', `mesh_node (name, versions) VALUES ('b', 'null')`, {}],
    ['a process with corrupt versions', `mesh_node (name, versions) VALUES ('b', '{')`, {}],
    ['a command that is not JSON', `mesh_command VALUES (NULL, 1024, '${BAD}', '{', NULL, 0)`, {}],
  ])('such as %s stops no actor', async (_, row, overview) => {
    await using world = clusterWorld();
    const { items } = await afterDamage(world, () => `INSERT INTO ${row}`);
    expect(items).toEqual([['tea'], ['tea']]);
    expect(await world.store.overview()).toMatchObject(overview);
  });
});
