/** A deletion leaves nothing of an actor: no row in either database, and no byte in a SQLite file. */
import { execFileSync } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { assign, createMachine, fromPromise, sendTo } from 'xstate';
import { keyed, openJournal, postgresJournal, reply, startTree } from '../../runtime/index.ts';
import { databaseOf } from '../../runtime/library/storage/journal/journal.sqlite.ts';
import { TABLES } from '../../runtime/library/storage/keyed/tables.ts';
import { OPTIONAL_TABLES } from '../../runtime/library/storage/sqlite/optional-tables.sqlite.ts';
import { openPostgresStore } from '../../runtime/library/storage/postgres/store.postgres.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { needs } from '../support/needs.ts';
import { psql, startPostgres } from '../support/postgres.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const HOUR = 3_600_000;
const APPLIED = { until: 'applied', timeoutMs: HOUR };
const LISTED: readonly string[] = Object.values(TABLES).flat();

const logic = createMachine(
  {
    id: 'customer',
    context: { notes: [] },
    on: {
      note: { actions: assign({ notes: ({ context, event }) => [...context.notes, event.text] }) },
      get: { actions: reply(({ context }) => ({ type: 'notes', first: context.notes[0] })) },
      crash: { actions: assign(({ event }) => JSON.parse(event.text)) },
      tell: {
        actions: sendTo(
          ({ system, event }) => system.get(event.to),
          ({ event }) => event.inner,
        ),
      },
      close: '.closed',
    },
    initial: 'open',
    states: { open: { invoke: { src: 'verify' } }, closed: { type: 'final' } },
  },
  { actors: { verify: fromPromise(async () => Promise.reject(new Error('later'))) } },
);
const quiet = logic.provide({ actors: { verify: fromPromise(async () => {}) } });
const customers = (options = {}) =>
  keyed({
    id: 'customer',
    logic,
    calls: { verify: { backoff: { minMs: HOUR } } },
    resume: { from: 'snapshot', parts: true, history: 5 },
    fields: { first: ({ context }) => context.notes[0] },
    log: { keepMs: Infinity },
    ...options,
  });

let folder;
let tree;
const start = async (spec, journal = folder.file('journal')) =>
  (tree = await startTree(spec, { journal, logger: () => {} }));
const bytes = () =>
  readdirSync(folder.path)
    .map((name) => readFileSync(folder.file(name), 'latin1'))
    .join();
const wordsIn = (text: string, word: string) => [
  ...new Set(text.match(new RegExp(`.{0,30}${word}.{0,10}`, 'g'))),
];

beforeEach(() => void (folder = scratch()));
afterEach(async () => {
  await tree?.stop();
  folder[Symbol.dispose]();
});

/** Puts the name into the actor's key, and into everything that can be stored for it. */
async function fill(name: string) {
  const path = `customer/${name}`;
  const send = (type, id, options = {}) =>
    tree.sendDurably(path, { type, text: name.padEnd(4000) }, { id: name + id, ...options });
  for (let at = 0; at < 20; at++) await send('note', at, APPLIED);
  await tree.ask(path, { type: 'get' }, { id: name, timeoutMs: HOUR });
  await send('unknown', 'ignored', APPLIED);
  await send('crash', 'dead');
  await until(async () => (await tree.cluster.deadLetters(path)).length > 0);
  await tree.cluster.pause({ supervisor: 'customer', where: { first: name.padEnd(4000) } });
  await tree.cluster.repair(path, await tree.cluster.get(path));
  await send('note', 'queued');
}

function keyedSuite(journalOf, contentOf: () => string) {
  it('leaves nothing of a keyed actor, and everything of another', async () => {
    await start(customers(), journalOf());
    for (const name of ['erased', 'spared']) await fill(name);
    const spared = await tree.cluster.get('customer/spared');

    expect(await tree.cluster.delete('customer/erased')).toMatchObject({ applied: 1 });
    expect(wordsIn(contentOf(), 'erased')).toEqual([]);
    expect(contentOf()).toContain('spared');
    expect(await tree.cluster.get('customer/spared')).toMatchObject({
      snapshot: spared.snapshot,
      messages: { waiting: 1 },
    });
  });

  it('refuses the event of a sender that waits, and that of its retry', async () => {
    await start(customers(), journalOf());
    const send = () => tree.sendDurably('customer/1', { type: 'note' }, { ...APPLIED, id: 'a' });
    await tree.ask('customer/1', { type: 'get' }, { timeoutMs: HOUR });
    await tree.cluster.pause('customer/1');
    const results = Promise.allSettled([send(), send()]);
    await until(async () => (await tree.cluster.get('customer/1')).messages);
    await tree.cluster.retry('customer/1');

    await tree.cluster.delete('customer/1');
    const refused = { reason: { details: { reason: 'deleted' } } };
    expect(await results).toMatchObject([refused, refused]);
  });

  it('removes what an expired actor has left', async () => {
    await start(customers({ keepFinishedMs: 0 }), journalOf());
    await tree.sendDurably('customer/erased', { type: 'close' }, APPLIED);
    await tree.stop();
    await start(customers({ keepFinishedMs: 0 }), journalOf());
    await until(async () => (await tree.cluster.list('customer')).length === 0);
    expect(contentOf()).toContain('erased');

    await tree.cluster.delete('customer/erased');
    expect(wordsIn(contentOf(), 'erased')).toEqual([]);
  });
}

describe('a deletion in SQLite', () => {
  keyedSuite(() => folder.file('journal'), bytes);

  it('knows every table of the file', async () => {
    const wallet = { id: 'wallet', logic: quiet, resume: { from: 'snapshot', parts: true } };
    await start({ id: 'app', children: [customers(), wallet] });
    await tree.sendDurably('app/wallet', { type: 'note', text: 'x'.repeat(100_000) });
    await tree.stop();

    using file = new DatabaseSync(folder.file('journal'));
    file.exec(Object.values(OPTIONAL_TABLES).join(';'));
    const column = (sql) =>
      file
        .prepare(sql)
        .all()
        .map(({ name }) => name);
    const tables = `SELECT t.name FROM sqlite_schema AS t WHERE type = 'table' AND t.name NOT LIKE 'sqlite%'`;
    expect(['mesh_schema', ...column(tables)].toSorted()).toEqual(LISTED.toSorted());
    expect(
      column(
        `${tables} AND EXISTS (SELECT 1 FROM pragma_foreign_key_list(t.name) WHERE on_delete = 'CASCADE')`,
      ).toSorted(),
    ).toEqual(TABLES.cascading.toSorted());
  });

  it('leaves no fragment of rows that have moved between pages', async () => {
    await start(keyed({ id: 'customer', logic: quiet }));
    const keys = Array.from({ length: 600 }, (_, at) => `${at}-${at % 2 ? 'spared' : 'erased'}`);
    for (const round of [1, 2, 3])
      await Promise.all(
        keys.map((key, at) => {
          const event = { type: 'note', text: key.padEnd((at * round * 37) % 300) };
          return tree.sendDurably(`customer/${key}`, event, APPLIED);
        }),
      );

    const only = keys.filter((key) => key.endsWith('erased')).map((key) => `customer/${key}`);
    await tree.cluster.delete({ supervisor: 'customer', state: 'open' }, { only });
    await tree.stop();
    expect(wordsIn(bytes(), 'erased')).toEqual([]);
  });

  it('leaves the file alone while a backup reads it', async () => {
    const journal = openJournal({ path: folder.file('journal'), clock: systemClock });
    await start(customers(), journal);
    await fill('erased');
    databaseOf(journal).deferCheckpoints(HOUR);
    const before = readFileSync(folder.file('journal'));

    await tree.cluster.delete('customer/erased');
    expect(readFileSync(folder.file('journal')).equals(before)).toBe(true);
    await tree.stop();
    journal.close();
    expect(wordsIn(bytes(), 'erased')).toEqual([]);
  });

  it.each(['one_for_one', 'simple_one_for_one'])(
    'leaves nothing of a durable child of a %s supervisor',
    async (strategy) => {
      const durable = (id) => ({ id, logic: quiet, resume: 'snapshot' });
      const isPool = strategy === 'simple_one_for_one';
      const code = { [isPool ? 'children' : 'templates']: [durable('customer')] };
      const pool = { id: 'pool', type: 'supervisor', strategy, children: [], ...code };
      await start({ id: 'app', children: [pool, durable('sender')] });
      for (const name of ['erased', 'spared']) {
        const to = `app/pool/${name}`;
        await tree.startChild('app/pool', isPool ? { id: name } : durable(name));
        await tree.sendDurably(to, { type: 'note', text: name }, { id: name });
        for (const type of ['note', 'crash'])
          await tree.sendDurably('app/sender', { type: 'tell', to, inner: { type, text: name } });
      }
      await until(() => bytes().includes('dead/app/pool/spared'));

      await tree.terminateChild('app/pool', 'erased');
      if (!isPool) await tree.deleteChild('app/pool', 'erased');
      expect(wordsIn(bytes(), 'erased')).toEqual([]);
      expect(bytes()).toContain('dead/app/pool/spared');
    },
  );
});

describe('a deletion in PostgreSQL', { ...needs('postgres'), tags: ['slow'] }, () => {
  let server;
  let schemas = 0;
  beforeAll(async () => void (server = await startPostgres()));
  beforeEach(() => void schemas++);
  afterAll(() => server[Symbol.asyncDispose]());

  const place = () => ({ url: server.url, schema: `spec${schemas}` });
  const linesOf = (sql: string) =>
    execFileSync(psql, ['-XAtc', sql, server.url], { encoding: 'utf8' }).trim().split('\n');
  const tables = () =>
    linesOf(`SELECT tablename FROM pg_tables WHERE schemaname = '${place().schema}'`);
  const rowsOf = (table) => `SELECT '${table} ' || t::text FROM ${place().schema}.${table} AS t`;

  keyedSuite(
    () => postgresJournal(place()),
    () => linesOf(tables().map(rowsOf).join(' UNION ALL ')).join('\n'),
  );

  it('knows every table of the schema', async () => {
    const store = await openPostgresStore(place());
    await store.addTables(Object.keys(OPTIONAL_TABLES)).finally(() => store.close());

    const onlyInSqlite = [...TABLES.notKeyed, 'mesh_outline'];
    expect([...tables(), ...onlyInSqlite].toSorted()).toEqual(LISTED.toSorted());
    const cascading = `SELECT relname FROM pg_constraint JOIN pg_class AS t ON t.oid = conrelid
      WHERE confdeltype = 'c' AND connamespace = '${place().schema}'::regnamespace`;
    expect(linesOf(cascading).toSorted()).toEqual(TABLES.cascading.toSorted());
  });
});
