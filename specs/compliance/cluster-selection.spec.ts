/** An operator's query or command reaches exactly the actors that it names, on both stores. */
import pg from 'pg';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { postgresJournal, startTree } from '../../runtime/index.ts';
import { openPostgresStore } from '../../runtime/library/storage/postgres/store.postgres.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { openSqliteStore } from '../../runtime/library/storage/sqlite/store.sqlite.ts';
import { add, itemsOf, journalInMemory, shopOf } from '../support/keyed/shop.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { until } from '../support/until.ts';
import { clusterOperationsSuite } from './cluster-operations.suite.ts';
import { changesOf, clusterStoreSuite } from './cluster-store.suite.ts';

const HOUR = 3_600_000;
const WAIT = { timeoutMs: HOUR };
const POOL = 'shop/order';
/** `-` sorts before the `/` that ends a supervisor's path, and `s` after it. */
const POOLS = ['shop/order-eu', POOL, 'shop/orders'];
const [PAUSED, FREE] = [`${POOL}/4`, `${POOL}/42`];
const ALL = POOLS.flatMap((pool) => [`${pool}/4`, `${pool}/42`]);
const pathsOf = (rows) => rows.map(({ path }) => path).toSorted();
const trees = [];
afterEach(() => Promise.all(trees.splice(0).map((tree) => tree.stop())));

async function start(spec, journal) {
  trees.push(await startTree(spec, { journal, logger: () => {} }));
  return trees.at(-1);
}

function selectionSuite(journalOf, openStore) {
  /** Every actor is waiting and has a dead letter with the same ID. Each `4` is paused. */
  async function similarPools() {
    const children = POOLS.flatMap((pool) => shopOf({ id: pool.split('/')[1] }).children);
    const tree = await start({ ...shopOf(), children }, journalOf());
    const each = (paths, act) => Promise.all(paths.map(act));
    await each(ALL, (path) => tree.sendDurably(path, { type: 'wait' }, WAIT));
    await each(ALL, (path) => tree.sendDurably(path, { type: 'crash' }, { ...WAIT, id: 'same' }));
    await each(ALL, (path) => itemsOf(tree, path));
    await each(POOLS, (pool) => tree.cluster.pause(`${pool}/4`));
    return tree;
  }

  it('counts and lists only the actors and dead letters that match every filter', async () => {
    const { cluster } = await similarPools();
    for (const [filter, paths] of [
      [{}, [PAUSED, FREE]],
      [{ state: 'waiting' }, [PAUSED, FREE]],
      [{ state: 'wait' }, []],
      [{ state: 'waiting,open' }, []],
      [{ state: 'waiting > open' }, []],
      [{ suspended: true }, [PAUSED]],
      [{ suspended: false }, [FREE]],
      [{ suspended: false, state: 'waiting' }, [FREE]],
      [{ olderThanMs: 0 }, [PAUSED, FREE]],
      [{ olderThanMs: HOUR }, []],
      [{ olderThanMs: HOUR, suspended: true }, []],
    ]) {
      const held = Number(paths.includes(PAUSED));
      expect(
        [
          pathsOf(await cluster.list(POOL, filter)),
          pathsOf(await cluster.deadLetters(POOL, filter)),
          await cluster.count(POOL, filter),
        ],
        JSON.stringify(filter),
      ).toEqual([
        paths,
        paths,
        paths.length ? [{ state: 'waiting', actors: paths.length, suspended: held, held }] : [],
      ]);
    }
    expect(pathsOf(await cluster.deadLetters(PAUSED))).toEqual([PAUSED]);
    expect(pathsOf(await cluster.list(POOL, { after: PAUSED }))).toEqual([FREE]);
    for (const after of ['', 'a'])
      expect(pathsOf(await cluster.list(POOL, { after }))).toEqual([PAUSED, FREE]);
    await expect(cluster.list(POOL, { after: 4 })).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
    });
    expect((await cluster.overview()).supervisors.map(({ actors }) => actors)).toEqual([2, 2, 2]);
  });

  it('does not apply commands to an actor with a similar path', async () => {
    const tree = await similarPools();
    const { cluster } = tree;
    const group = { supervisor: POOL, state: 'waiting' };
    const missing = cluster.delete(`${POOL}/420`);
    await expect(missing).rejects.toMatchObject({ code: 'MESH_ERR_CLUSTER_NOT_FOUND' });
    expect(await cluster.pause(group)).toMatchObject({ applied: 1, skipped: 1 });
    expect(await cluster.replay(group)).toMatchObject({ applied: 2, skipped: 0 });
    expect(await cluster.delete(PAUSED)).toMatchObject({ applied: 1 });
    expect(pathsOf(await cluster.list(POOL, { suspended: true }))).toEqual([FREE]);
    expect((await cluster.overview()).mail.waiting).toBe(1);
    expect(await cluster.delete(group)).toMatchObject({ applied: 1 });
    for (const pool of [POOLS[0], POOLS[2]]) {
      expect(await cluster.count(pool)).toEqual([
        { state: 'waiting', actors: 2, suspended: 1, held: 1 },
      ]);
      expect(await cluster.deadLetters(pool)).toHaveLength(2);
    }
  });

  it('refuses a repair at an earlier or a later revision', async () => {
    const tree = await start(shopOf(), journalOf());
    await tree.sendDurably(FREE, add(1), WAIT);
    await until(() => tree.read(FREE).then((saved) => saved?.context.items.length));
    const { rev, snapshot } = await tree.cluster.get(FREE);
    for (const other of [rev - 1, rev + 1])
      await expect(tree.cluster.repair(FREE, { rev: other, snapshot })).rejects.toMatchObject({
        code: 'MESH_ERR_CLUSTER_REV_STALE',
      });
  });

  it('scans and totals the rows of one supervisor', async () => {
    const store = await openStore();
    const [slot] = await store.register(POOLS);
    const node = await store.join({ name: 'a', leaseMs: HOUR, replaces: false });
    const row = { slot, rev: 1, record: '{}', wakeAtMs: null, expiresAtMs: null };
    await store.commit(node, 1, changesOf({ rows: ALL.map((path) => ({ ...row, path })) }));
    const found = [await store.paths(POOL, ''), await store.total(POOL)];
    await store.close();
    expect(found).toEqual([[PAUSED, FREE], 2]);
  });
}

describe('SQLite', () => {
  const journals = [];
  afterAll(() => journals.forEach((journal) => journal.close()));
  selectionSuite(
    () => journals[journals.push(journalInMemory()) - 1],
    () => openSqliteStore(systemClock),
  );
});

describe('PostgreSQL', { ...needs('postgres'), tags: ['slow'] }, () => {
  let server;
  let schemas = 0;
  beforeAll(async () => {
    server = await startPostgres();
    return () => server[Symbol.asyncDispose]();
  });
  const place = () => ({ url: server.url, schema: `spec${schemas}`, leaseMs: HOUR });
  const open = () => openPostgresStore(place());
  afterEach(() => void schemas++);

  selectionSuite(() => postgresJournal(place()), open);

  it('suspends actors with damaged records, and a repair frees those that are not paused', async () => {
    const first = await start(shopOf(), postgresJournal(place()));
    for (const path of [PAUSED, FREE])
      await first.sendDurably(path, add('tea'), { ...WAIT, until: 'applied' });
    const { snapshot } = await first.cluster.get(FREE);
    await first.cluster.pause(PAUSED);
    await first.stop();

    const pool = new pg.Pool({ connectionString: server.url });
    await pool
      .query(`UPDATE ${place().schema}.mesh_actor SET record = substr(record, 1, 30)`)
      .finally(() => pool.end());

    const tree = await start(shopOf(), postgresJournal(place()));
    const codeAt = async (path) => (await tree.cluster.get(path)).suspended?.code;
    await tree.sendDurably(FREE, add('milk'), WAIT);
    await until(async () => (await codeAt(FREE)) === 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED');

    for (const path of [PAUSED, FREE])
      await tree.cluster.repair(path, { ...(await tree.cluster.get(path)), snapshot });
    expect(pathsOf(await tree.cluster.list(POOL, { suspended: true }))).toEqual([PAUSED]);
    expect(await itemsOf(tree, FREE)).toEqual(['tea', 'milk']);
  });

  describe('openPostgresStore', () => clusterStoreSuite(open));
  describe('tree.cluster', () =>
    clusterOperationsSuite((spec) => start(spec, postgresJournal(place()))));
});
