/** Keyed actors on a real server. Each spec has a schema of its own. */
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { gunzipSync } from 'node:zlib';
import { execa } from 'execa';
import pg from 'pg';
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  it,
  onTestFinished,
  vi,
} from 'vitest';
import { createMachine, waitFor } from 'xstate';
import { TEMPORALS, detailsOf } from '../../support/durable/temporal.ts';
import { checkRelease, savedRelease } from '../../../runtime/library/testing/index.ts';
import { postgresJournal, startTree } from '../../../runtime/index.ts';
import { connectTo } from '../../../runtime/library/storage/postgres/connections.postgres.ts';
import { Disconnected } from '../../../runtime/library/storage/postgres/disconnected.postgres.ts';
import { hintFor } from '../../../supervisor/keyed/database-hints.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import {
  databaseOf,
  openJournal,
} from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { importActors } from '../../../runtime/library/storage/postgres/import.postgres.ts';
import { LIBRARY, MIGRATIONS } from '../../../runtime/library/storage/postgres/schema.postgres.ts';
import { VERSION } from '../../../runtime/system/version.ts';
import { dayOf, nestedShop } from '../../compat/nested.mjs';
import { openPostgresStore } from '../../../runtime/library/storage/postgres/store.postgres.ts';
import { storedRecords } from '../../../runtime/library/storage/keyed/stored-records.ts';
import { clusterOperationsSuite } from '../../compliance/cluster-operations.suite.ts';
import { changesOf, clusterStoreSuite } from '../../compliance/cluster-store.suite.ts';
import { fieldsAndLogSuite, loggedOrders } from '../../compliance/fields-and-log.suite.ts';
import { orphansSuite } from '../../compliance/orphans.suite.ts';
import { ignoredEventsSuite, sessionMachine } from '../../compliance/ignored-events.suite.ts';
import { outcomesSuite, tillMachine } from '../../compliance/outcomes.suite.ts';
import {
  add,
  faultyShopOf,
  itemsOf,
  largeItem,
  orderOf,
  ordersOf,
  shopOf,
  problemsOf,
} from '../../support/keyed/shop.ts';
import { billing, fail } from '../../support/billing.ts';
import { mesh } from '../../support/mesh/command.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { needs } from '../../support/needs.ts';
import { psql, startPostgres, unprivileged } from '../../support/postgres.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';

const ORDER = 'shop/order/42';
const ORDERS = ordersOf(30);
const IN_PARTS = { child: { resume: { from: 'snapshot', parts: true } } };
/** No lease and no deadline ends in these specs. */
const HOUR = 3_600_000;

describe('keyed actors in PostgreSQL', needs('postgres'), () => {
  let server;
  let admin;
  let schema;
  let schemas = 0;
  const trees = [];

  const sql = async (text) => (await admin.query(text.replaceAll('@.', `${schema}.`))).rows;
  const open = (options) => openPostgresStore({ url: server.url, schema }, options);
  const createTables = async (version) =>
    (await open({ migrations: MIGRATIONS.slice(0, version) })).close();
  const versionOfTables = async () => (await sql('SELECT max(version) FROM @.mesh_schema'))[0].max;
  const everywhere = (tree) => Promise.all(ORDERS.map((path) => itemsOf(tree, path)));
  const sendAll = (tree, event) =>
    Promise.all(ORDERS.map((path) => tree.sendDurably(path, event, { timeoutMs: HOUR })));
  const sharedBy = (count) =>
    until(async () => {
      const owners = await sql('SELECT DISTINCT owner FROM @.mesh_slot');
      return owners.length === count && owners.every(({ owner }) => owner);
    });

  async function restoreDump(fixture) {
    const dump = readFileSync(new URL(`../../compat/${fixture}/keyed.sql.gz`, import.meta.url));
    await sql(`${String(gunzipSync(dump)).replaceAll(/\bmesh\b/g, schema)}; RESET ALL`);
  }

  async function start(options = {}, spec = shopOf()) {
    const reports = [];
    const tree = await startTree(spec, {
      journal: postgresJournal({ url: server.url, schema, leaseMs: HOUR, ...options }),
      logger: () => {},
      onReport: (report) => reports.push(report),
    });
    trees.push(tree);
    return Object.assign(tree, { reports });
  }

  orphansSuite('keyed', () => postgresJournal({ url: server.url, schema, leaseMs: HOUR }), {
    isShared: true,
  });

  fieldsAndLogSuite(() => postgresJournal({ url: server.url, schema, leaseMs: HOUR }));

  it('are imported with their parts, which readers in other processes read once', async () => {
    using folder = scratch();
    const fixture = new URL('../../compat/keyed-parts/keyed.sqlite.gz', import.meta.url);
    writeFileSync(folder.file('journal'), gunzipSync(readFileSync(fixture)));
    const journal = openJournal({ path: folder.file('journal'), clock: systemClock });
    await importActors(databaseOf(journal), { url: server.url, schema });
    journal.close();
    const [{ record }] = await Array.fromAsync(
      storedRecords(postgresJournal({ url: server.url, schema })),
    );
    expect(JSON.parse(record).snapshot.context.items[0].list).toEqual(largeItem().list);

    const reader = await start({ owns: false });
    const before = (await reader.read(ORDER)).context.items;
    const owner = await start({}, shopOf(IN_PARTS));
    await owner.sendDurably(ORDER, add(2), { until: 'applied', timeoutMs: HOUR });
    const { context } = await waitFor(reader.actor(ORDER), (one) => one.context.items.length === 2);
    expect(context.items).toEqual([largeItem(), 2]);
    expect(context.items[0].list[0]).toBe(before[0].list[0]);
  });

  it('are imported with their calls, fields and log', async () => {
    using folder = scratch();
    const old = await startTree(loggedOrders(), { journal: folder.file('journal') });
    for (const type of ['set', 'charge']) old.send('order/1', { type, customer: 'ann' });
    await until(async () => (await old.cluster.events('order/1')).length === 4);
    const log = await old.cluster.events('order/1');
    await old.stop();

    const journal = openJournal({ path: folder.file('journal'), clock: systemClock });
    await importActors(databaseOf(journal), { url: server.url, schema });
    journal.close();
    const { cluster } = await start({ owns: false }, loggedOrders());
    expect(await cluster.events('order/1')).toEqual(log);
    expect(await cluster.list('order', { where: { customer: 'ann' }, calls: true })).toHaveLength(
      1,
    );
  });

  /** A refused release, and then a trial that passes, with a receipt from each side. */
  async function deployThrough(url) {
    using folder = scratch();
    const options = { url, name: 'web-0' };
    const apply = (tree, id) =>
      tree.sendDurably(ORDER, add(id), { id, until: 'applied', timeoutMs: HOUR });
    const versionIn = async (tree) =>
      (await tree.ask(ORDER, { type: 'get' }, { timeoutMs: HOUR })).version;
    const old = await start(options, shopOf({ logic: orderOf({ version: '1' }) }));
    const receipt = await apply(old, 'a');
    writeFileSync(folder.file('trial'), 'standby');
    vi.stubEnv('MESH_TRIAL_FILE', folder.file('trial'));
    onTestFinished(() => vi.unstubAllEnvs());
    await expect(start(options, faultyShopOf())).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_RELEASE_REFUSED',
    });
    const next = await start(options, shopOf({ logic: orderOf({ version: '2' }) }));
    expect(await apply(next, 'a')).toEqual({ ...receipt, isDuplicate: true });
    expect(await apply(next, 'b')).toMatchObject({ isDuplicate: false, isHandled: true });
    expect(await versionIn(next)).toBe('1');
    rmSync(folder.file('trial'));
    await until(async () => (await versionIn(next)) === '2');
    expect(problemsOf([...old.reports, ...next.reports])).toEqual([]);
    await Promise.all([old.stop(), next.stop()]);
  }

  /** PgBouncer in transaction mode, with `size` server connections. */
  async function startPooler(size) {
    const folder = scratch();
    const port = await freePort();
    const lines = [
      `[databases]\npostgres = host=127.0.0.1 port=${server.port} user=mesh`,
      `[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = ${port}\nunix_socket_dir =`,
      `auth_type = any\npool_mode = transaction\ndefault_pool_size = ${size}\n`,
    ];
    writeFileSync(folder.file('ini'), lines.join('\n'));
    const [program, ...args] = [...unprivileged(folder.path), 'pgbouncer', folder.file('ini')];
    const pooler = execa(program, args, { reject: false });
    onTestFinished(async () => {
      pooler.kill('SIGKILL');
      await pooler;
      folder[Symbol.dispose]();
    });
    let log = '';
    pooler.stderr.on('data', (text) => (log += text));
    await until(
      () => log.includes('process up'),
      () => log,
    );
    return { url: `postgres://mesh@127.0.0.1:${port}/postgres`, log: () => log };
  }

  beforeAll(async () => {
    server = await startPostgres();
    admin = new pg.Pool({ connectionString: server.url }).on('error', () => {});
  });
  beforeEach(() => void (schema = `spec${++schemas}`));
  afterEach(() => Promise.all(trees.splice(0).map((tree) => tree.stop())));
  afterAll(async () => {
    await admin.end();
    await server[Symbol.asyncDispose]();
  });

  describe('openPostgresStore', () => clusterStoreSuite(open));
  describe('tree.cluster', () => clusterOperationsSuite((spec) => start({}, spec)));
  describe('ignored events', () =>
    ignoredEventsSuite(ORDER, () => start({}, shopOf({ logic: sessionMachine }))));
  describe('outcomes', () => outcomesSuite(ORDER, () => start({}, shopOf({ logic: tillMachine }))));

  it('move to a new release only after its trial', () => deployThrough(server.url));

  it("receive no messages from a database server that lacks their owner's writes", async () => {
    const store = await open();
    const node = await store.join({ name: 'a', leaseMs: HOUR, replaces: false });
    await store.post(node, 1, [{ slot: 1024, path: ORDER, event: '{}' }]);
    await store.commit(node, 1, changesOf());
    const all = { slots: new Uint8Array(2048).fill(1), except: [], also: [] };
    const count = async (commits, moves) =>
      (await store.messages(all, { node, commits, moves })).length;
    expect([await count(1, 0), await count(2, 0), await count(1, 1)]).toEqual([1, 0, 0]);
    await store.close();
  });

  it('explain why an event with a receipt was not applied', async () => {
    const tree = await start();
    const apply = (event, id) =>
      tree
        .sendDurably(ORDER, event, { id, until: 'applied', timeoutMs: HOUR })
        .catch(({ details }) => details.reason);
    const crashes = [1, 2].map(() => apply({ type: 'crash' }, 'a'));
    expect(await Promise.all(crashes)).toEqual(['dead_letter', 'dead_letter']);
    await apply(add(1), 'b');
    await tree.cluster.pause(ORDER, { timeoutMs: HOUR });
    const queued = apply(add(2), 'c');
    await until(async () => (await sql('TABLE @.mesh_outcome')).length === 2);
    await tree.cluster.delete(ORDER, { timeoutMs: HOUR });
    expect([await queued, await sql('TABLE @.mesh_outcome')]).toEqual(['deleted', []]);
  });

  it('need only a URL', async () => {
    const tree = await startTree(shopOf(), { journal: server.url });
    trees.push(tree);
    const path = `shop/order/@.é "a",{b}\\'`;
    tree.send(path, add('\0\u0001\ud800'));
    expect(await itemsOf(tree, path)).toEqual(['\0\u0001\ud800']);
  });

  it('are shared by processes that start together, and reachable from one that owns no slots', async () => {
    const [a, b, client] = await Promise.all(
      [{ name: 'a' }, { name: 'b' }, { owns: false }].map((options) => start(options)),
    );
    await sharedBy(2);
    await sendAll(client, add(1));
    await sendAll(a, { type: 'tell', to: ORDER, item: 2 });
    await client.read(ORDER);
    await waitFor(client.actor(ORDER), ({ context }) => context.items.length === ORDERS.length);
    const awake = [a, b, client].map((tree) => tree.countChildren('shop/order').active);
    expect([awake[0] + awake[1], awake.indexOf(0)]).toEqual([ORDERS.length + 1, 2]);
    await a.stop();
    expect(await everywhere(client)).toEqual(ORDERS.map(() => [1]));
  });

  it('keep running despite corrupt slot numbers, and recreate missing slots', async () => {
    await (await start()).stop();
    const slot = 2 ** 31 - 1;
    await sql(`DELETE FROM @.mesh_slot WHERE slot > 1024;
      INSERT INTO @.mesh_actor (path, slot, rev, wake_at) VALUES ('shop/order/a', ${slot}, 1, 0);
      INSERT INTO @.mesh_mail (path, slot, event) VALUES ('shop/order/a', ${slot}, '{}');
      INSERT INTO @.mesh_command (path, slot, command) VALUES ('shop/order/a', ${slot}, '{}')`);
    expect(await itemsOf(await start(), ORDER)).toEqual([]);
  });

  describe('after a process has lost its connections', () => {
    const holdsLock = (count) =>
      until(
        async () =>
          (await sql(`SELECT FROM @.mesh_node WHERE versions ->> '//commands' <> ''`)).length ===
          count,
      );
    const names = async () =>
      (await sql('SELECT name FROM @.mesh_node ORDER BY 1')).map(({ name }) => name);
    /** Adds the row of a process that has no connection. `mark` is what it has announced. */
    const addDead = (name, mark) =>
      sql(`INSERT INTO @.mesh_node (name, lease_until, inbox, versions)
        VALUES ('${name}', now() + interval '1 hour', 99, json_build_object('//commands', ${mark}))`);

    it('move to a restarted process without waiting for the lease', async () => {
      const program = `
        import { postgresJournal, startTree } from '${new URL('../../../runtime/actors.ts', import.meta.url)}';
        import { shopOf } from '${new URL('../../support/keyed/shop.ts', import.meta.url)}';
        await startTree(shopOf(), { journal: postgresJournal(${JSON.stringify({ url: server.url, schema, leaseMs: HOUR })}) });`;
      const client = await start({ owns: false });
      const owner = execa(process.execPath, ['--input-type=module', '-e', program], {
        reject: false,
      });
      onTestFinished(() => void owner.kill('SIGKILL'));
      await sendAll(client, add(1));
      await everywhere(client);
      await holdsLock(1);
      owner.kill('SIGKILL');
      await owner;
      const restarted = await start();
      expect(await everywhere(restarted)).toEqual(ORDERS.map(() => [1]));
      const { cause } = restarted.reports.find(({ type }) => type === 'cluster_error');
      expect(cause.hint).toContain('stopOnSignals');
    });

    it('stay with a process that is connected, has never held its lock, or predates a database restart', async () => {
      await start({ name: 'live' });
      await holdsLock(1);
      await addDead('dead', 'extract(epoch FROM pg_postmaster_start_time())::text');
      await addDead('pooled', `''`);
      await addDead('restarted', `'1'`);
      const store = await open();
      onTestFinished(() => store.close());
      expect(await store.evictDisconnected()).toEqual(['dead']);
      expect(await names()).toEqual(['live', 'pooled', 'restarted']);
    });

    it('stay with a live process, which withdraws its mark until it has reconnected', async () => {
      await start({ name: 'live' });
      await holdsLock(1);
      await sql(
        `SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ExclusiveLock'`,
      );
      await holdsLock(0);
      await start({ name: 'new' });
      await holdsLock(2);
      expect(await names()).toEqual(['live', 'new']);
    });

    describe('and another one has begun to wait for it', () => {
      const THIS_RUN = 'extract(epoch FROM pg_postmaster_start_time())::text';
      let clock;
      let disconnected;
      let isDown;
      let last;

      /** Resolves when the statements so far have ended, and their callers have continued. */
      const idle = () => last.then(settle, settle);
      async function pass(ms) {
        await idle();
        await clock.advance(ms);
        await idle();
      }

      beforeEach(async () => {
        await (await open()).close();
        await addDead('first', THIS_RUN);
        const run = async (text, values) => {
          if (isDown) throw new Error('down');
          return (await admin.query(text.replaceAll('@.', `${schema}.`), values)).rows;
        };
        isDown = false;
        clock = new VirtualClock();
        disconnected = new Disconnected((text, ...all) => (last = run(text, all)), schema, clock);
        await disconnected.beginWait();
      });

      it('move 250 ms after that beginning, and no sooner', async () => {
        await pass(200);
        const evicted = disconnected.evict();
        await pass(49);
        expect(await names()).toEqual(['first']);
        await pass(1);
        expect(await evicted).toEqual(['first']);
      });

      it.each([
        ['has disconnected later', () => addDead('second', THIS_RUN)],
        ['has returned meanwhile', () => sql('UPDATE @.mesh_node SET lease_until = now()')],
      ])('stay for another 250 ms with a process that %s', async (_, change) => {
        await pass(250);
        await change();
        const before = await names();
        const evicted = disconnected.evict();
        await pass(249);
        expect(await names()).toEqual(before);
        await pass(1);
        expect((await evicted).toSorted()).toEqual(before);
      });

      it('stay for another 250 ms if the wait has ended during an outage', async () => {
        isDown = true;
        await pass(250);
        isDown = false;
        await expect(disconnected.evict()).rejects.toThrow('down');

        const evicted = disconnected.evict();
        await pass(249);
        expect(await names()).toEqual(['first']);
        await pass(1);
        expect(await evicted).toEqual(['first']);
      });
    });
  });

  describe('sendDurably with a client', () => {
    async function connected(url = server.url) {
      const client = new pg.Client({
        connectionString: url,
        types: { getTypeParser: () => String },
      });
      await client.connect();
      onTestFinished(() => client.end());
      return client;
    }

    it('stores the event and its id only if the transaction commits', async () => {
      const tree = await start();
      await sql(`CREATE ROLE sender LOGIN; GRANT USAGE ON SCHEMA ${schema} TO sender;
        GRANT INSERT ON @.mesh_mail, @.mesh_id TO sender`);
      const client = await connected(server.url.replace('mesh@', 'sender@'));
      const send = (item, id) =>
        tree.sendDurably(ORDER, add(item), { id, client, timeoutMs: HOUR });
      await client.query('BEGIN');
      await send(1, 'a');
      expect(await itemsOf(tree, ORDER)).toEqual([]);
      await client.query('ROLLBACK; BEGIN');
      const receipts = [await send(2, 'a'), await send(3, 'a'), await send(4)];
      expect(receipts.map(({ isDuplicate }) => isDuplicate)).toEqual([false, true, false]);
      // A later message is delivered first, and the owner must still find the earlier ones.
      await tree.sendDurably(ORDER, add(0), { timeoutMs: HOUR });
      expect(await itemsOf(tree, ORDER)).toEqual([0]);
      await client.query('COMMIT');
      expect(await itemsOf(tree, ORDER)).toEqual([0, 2, 4]);
      expect(await tree.sendDurably(ORDER, add(5), { id: 'a', timeoutMs: HOUR })).toEqual({
        isDuplicate: true,
      });
    });

    /** A worker is started later, so until then every message stays in its mailbox. */
    async function smallMailboxes(url) {
      const spec = () => shopOf({ child: { mailbox: { capacity: 2 } } });
      const tree = await start({ url, owns: false }, spec());
      const client = await connected(url);
      await sql(`CREATE ROLE ${schema}; GRANT USAGE ON SCHEMA ${schema} TO ${schema};
        GRANT INSERT ON @.mesh_mail, @.mesh_id TO ${schema}`);
      const send = (item, options) =>
        tree.sendDurably(ORDER, add(item), { client, ...options }).then(
          ({ isDuplicate }) => (isDuplicate ? 'duplicate' : 'stored'),
          ({ code }) => code,
        );
      async function sendIn(begin, item, options) {
        await client.query(begin.replace('$role', schema));
        const outcome = await send(item, options);
        await client.query('COMMIT');
        return outcome;
      }
      async function drain() {
        const worker = await start({}, spec());
        await until(async () => (await sql('SELECT FROM @.mesh_mail')).length === 0);
        await worker.stop();
      }
      return { client, send, sendIn, drain };
    }
    const FULL = 'MESH_ERR_CLUSTER_MAILBOX_FULL';

    it.for(['BEGIN', 'BEGIN ISOLATION LEVEL REPEATABLE READ'])(
      "counts a mailbox after %s, while it holds the pooler's only connection",
      needs('pgbouncer'),
      async (begin) => {
        const { sendIn, drain } = await smallMailboxes((await startPooler(1)).url);
        const other = await start({ owns: false });
        for (const item of [1, 2]) await other.sendDurably(ORDER, add(item));
        expect(await sendIn(begin, 3)).toBe(FULL);

        await drain();
        for (const outcome of ['stored', 'stored', FULL])
          expect(await sendIn(begin, 4)).toBe(outcome);
      },
    );

    it.for(['BEGIN; SET LOCAL ROLE $role', 'BEGIN ISOLATION LEVEL SERIALIZABLE'])(
      "uses the last count after %s, while it holds the pooler's only connection",
      needs('pgbouncer'),
      async (begin) => {
        const { sendIn, drain } = await smallMailboxes((await startPooler(1)).url);
        for (const outcome of ['stored', 'duplicate'])
          expect(await sendIn(begin, 1, { id: 'a' })).toBe(outcome);
        await until(async () => (await sendIn(begin, 2)) === FULL);

        await drain();
        await until(async () => (await sendIn(begin, 3)) === 'stored');
      },
    );

    it('refuses a reused id for a role that may not read ids', async () => {
      const { client, sendIn } = await smallMailboxes(server.url);
      expect(await sendIn('BEGIN', 1, { id: 'a' })).toBe('stored');
      const tree = await start({ owns: false });
      await client.query(`BEGIN; SET LOCAL ROLE ${schema}`);
      const reuse = tree.sendDurably(ORDER, { type: 'close' }, { id: 'a', client });
      await expect(reuse).rejects.toMatchObject({ details: { reason: 'id_reused' } });
      await client.query('ROLLBACK');
    });

    it('keeps the order of its events, which fill no mailbox before the commit', async () => {
      const { client, send } = await smallMailboxes(server.url);
      const items = [1, 2, 3, 4, 5, 6];
      await client.query('BEGIN');
      expect(await Promise.all(items.map((item) => send(item)))).toEqual(items.map(() => 'stored'));
      await client.query('SAVEPOINT nested');
      for (const item of items) expect(await send(item)).toBe('stored');
      await client.query('COMMIT');
      expect(await itemsOf(await start(), ORDER)).toEqual([...items, ...items]);
    });

    it('causes no conflict between serializable transactions', async () => {
      const { client, send } = await smallMailboxes(server.url);
      const clients = [client, await connected()];
      for (const one of clients) await one.query('BEGIN ISOLATION LEVEL SERIALIZABLE');
      for (const one of [...clients, ...clients, ...clients])
        expect(await send(1, { client: one })).toBe('stored');
      for (const one of clients) await one.query('COMMIT');
      expect(await sql('SELECT FROM @.mesh_mail')).toHaveLength(6);
    });

    it('refuses a pool, even behind a wrapper, and joins a wrapped transaction', async () => {
      const tree = await start();
      const connection = await connected();
      const pool = new pg.Pool({ connectionString: server.url });
      onTestFinished(() => pool.end());
      const wrapped = (inner) => ({ query: async (...args) => (await inner.query(...args)).rows });
      const send = (client, item) =>
        tree
          .sendDurably(ORDER, add(item), { client, timeoutMs: HOUR })
          .catch(({ details }) => details.reason);

      expect(await send(pool, 1)).toBe('client_is_a_pool');
      expect(await send(wrapped(pool), 2)).toBe('client_is_not_in_a_transaction');
      for (const end of ['ROLLBACK', 'COMMIT']) {
        await connection.query('BEGIN');
        await send(wrapped(connection), end);
        await connection.query(end);
      }
      expect(await itemsOf(tree, ORDER)).toEqual(['COMMIT']);
    });

    it('saves receipts, refuses a reused id, and warns about a missing BEGIN and dead letters', async () => {
      const lines = [];
      const tree = await startTree(shopOf({ others: [{ id: 'plain', logic: orderOf() }] }), {
        journal: postgresJournal({ url: server.url, schema, leaseMs: HOUR }),
        logger: ({ level, message }) => level === 'warn' && lines.push(message),
      });
      trees.push(tree);
      const client = await connected();
      const send = (type, id, options) =>
        tree.sendDurably(ORDER, { type }, { id, timeoutMs: HOUR, ...options });

      await client.query('BEGIN');
      for (const id of ['a', 'b']) await send('wait', id, { client });
      const reused = { details: { reason: 'id_reused' } };
      await expect(send('close', 'a', { client })).rejects.toMatchObject(reused);
      await client.query('COMMIT');
      const other = await start({ owns: false });
      await expect(other.sendDurably(ORDER, add(1), { id: 'a' })).rejects.toMatchObject(reused);
      expect(await send('wait', 'a', { until: 'applied' })).toMatchObject({ isHandled: true });
      expect(await send('wait', 'b', { until: 'applied' })).toMatchObject({ isHandled: false });

      await tree.cluster.pause(ORDER);
      await send('work', 'c', { client });
      tree.send('shop/plain', { type: 'tell', to: 'shop/order/a\0b', item: 1 });
      await until(async () => (await tree.cluster.deadLetters('shop/order')).length === 1);
      for (const line of [/work.*BEGIN/, /add.*dead letter/])
        expect(lines).toContainEqual(expect.stringMatching(line));
    });

    it("passes on the client's error, and times out behind another transaction with the same id", async () => {
      const [tree, first, second] = [await start(), await connected(), await connected()];
      const send = (client, timeoutMs) =>
        tree.sendDurably(ORDER, add(1), { id: 'a', client, timeoutMs });
      await first.query('BEGIN READ ONLY');
      await expect(send(first, HOUR)).rejects.toMatchObject({ code: '25006' });
      await first.query('ROLLBACK; BEGIN');
      await send(first, HOUR);
      await expect(send(second, 50)).rejects.toMatchObject({
        code: 'MESH_ERR_JOURNAL_EVENT_TIMED_OUT',
      });
      await first.query('COMMIT');
      expect(await itemsOf(tree, ORDER)).toEqual([1]);
    });

    it.each([
      ['COMMIT', [1, 3]],
      ['ROLLBACK', [2, 3]],
    ])('serves other actors while a duplicate id waits for a %s', async (end, items) => {
      const [tree, client] = [await start(), await connected()];
      const send = (path, item, options) =>
        tree.sendDurably(path, add(item), { timeoutMs: HOUR, ...options });
      await client.query('BEGIN');
      await send(ORDER, 1, { id: 'a', client });

      const duplicate = send(ORDER, 2, { id: 'a' });
      await Promise.all(ORDERS.slice(0, 3).map((path) => send(path, 0, { id: 'a' })));
      tree.send(ORDER, add(3));
      expect(await itemsOf(tree, ORDERS[0])).toEqual([0]);

      await client.query(end);
      expect(await duplicate).toEqual({ isDuplicate: end === 'COMMIT' });
      expect(await itemsOf(tree, ORDER)).toEqual(items);
    });

    it('refuses another database, a full mailbox, SQLite and an actor that is not keyed', async () => {
      const [tree, client] = [
        await start({ owns: false }, shopOf({ child: { mailbox: { capacity: 1 } } })),
        await connected(),
      ];
      const send = (to, path, client) =>
        to.sendDurably(path, add(1), { client, timeoutMs: HOUR }).catch(({ code }) => code);
      await sql('CREATE DATABASE other');
      const url = server.url.replace(/postgres$/, 'other');
      await (await openPostgresStore({ url, schema })).close();
      const other = await connected(url);
      expect(await send(tree, 'shop/order/7', other)).toBe('MESH_ERR_CLUSTER_SETUP');
      expect((await other.query(`TABLE ${schema}.mesh_mail`)).rows).toEqual([]);
      expect(await send(tree, ORDER, null)).toBe('MESH_ERR_JOURNAL_EVENT_REFUSED');
      await send(tree, ORDER, client);
      expect(await send(tree, ORDER, client)).toBe('MESH_ERR_CLUSTER_MAILBOX_FULL');
      const others = [{ id: 'one', logic: orderOf(), resume: 'snapshot' }];
      const local = await startTree(shopOf({ others }), { journal: ':memory:' });
      trees.push(local);
      for (const path of [ORDER, 'shop/one'])
        expect(await send(local, path, client)).toBe('MESH_ERR_JOURNAL_EVENT_REFUSED');
    });
  });

  it('write nothing in a commit that waited for the eviction of its process', async () => {
    const store = await open();
    const node = await store.join({ name: 'a', leaseMs: HOUR, replaces: false });
    const other = await admin.connect();
    await other.query(`BEGIN; DELETE FROM ${schema}.mesh_node`);
    const committed = store.commit(node, 1, changesOf());
    await until(async () => (await sql('SELECT FROM pg_locks WHERE NOT granted')).length > 0);
    await other.query('COMMIT');
    other.release();
    expect([await committed, await sql('SELECT FROM @.mesh_actor')]).toEqual(['evicted', []]);
    await store.close();
  });

  it('wait for the new version when a release stops halfway', async () => {
    const release = (version) => start({ name: version }, shopOf({ logic: orderOf({ version }) }));
    const [old, newer] = [await release('1'), await release('2')];
    await sharedBy(2);
    await sendAll(old, add(1));
    await everywhere(old);
    await newer.stop();
    await sendAll(old, add(2));
    await until(() => problemsOf(old.reports).includes('MESH_ERR_CLUSTER_VERSION_OLDER'));
    await release('3');
    expect(await everywhere(old)).toEqual(ORDERS.map(() => [1, 2]));
  });

  it('report a statement that keeps failing, defer effects, and continue once it succeeds', async () => {
    const effects = [];
    const tree = await start(
      {},
      shopOf({ logic: orderOf({ effect: (item) => effects.push(item) }) }),
    );
    await sql(`CREATE FUNCTION @.fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
      CREATE TRIGGER fail BEFORE INSERT ON @.mesh_actor EXECUTE FUNCTION @.fail()`);
    tree.send(ORDER, add(1));
    await until(() => tree.reports.some(({ cause }) => cause?.message.includes('disk_full')));
    tree.send(ORDER, add(2));
    expect([effects, await tree.read(ORDER)]).toEqual([[], undefined]);
    await sql('DROP FUNCTION @.fail CASCADE');
    expect(await itemsOf(tree, ORDER)).toEqual([1, 2]);
    await until(() => effects.join() === '1,2');
  });

  it('listen again after the notification connection is lost', async () => {
    const store = await open();
    const hints = [];
    store.listen(1, (hint) => hints.push(hint));
    const hears = (hint) => until(() => (store.notify(1, hint), hints.includes(hint)));
    await hears('mail');
    const ours = `FROM pg_stat_activity WHERE application_name = 'mycelium'`;
    await until(async () => (await sql(`SELECT pg_terminate_backend(pid) ${ours}`)).length === 0);
    await hears('answer');
    await store.close();
  });

  /** A proxy for the server. It resets the connection instead of forwarding the next `resets` statements that contain `text`. */
  async function resettingProxy(text) {
    const url = new URL(server.url);
    const { port, hostname } = url;
    const proxy = createServer((client) => {
      const upstream = connect(Number(port), hostname).on('error', () => client.destroy());
      upstream.pipe(client);
      client.on('error', () => {}).on('close', () => upstream.destroy());
      client.on('data', (data) => {
        if (!data.includes(text) || state.resets === 0) return void upstream.write(data);
        state.resets--;
        client.resetAndDestroy();
      });
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void proxy.close());
    url.port = proxy.address().port;
    const state = { url: url.href, resets: 0 };
    return state;
  }

  it('retry a read after a connection reset, and fail if the resets continue', async () => {
    const owner = await start();
    await owner.sendDurably(ORDER, add(1));
    await itemsOf(owner, ORDER);
    const proxy = await resettingProxy('mesh_actor');
    const tree = await start({ url: proxy.url, owns: false });
    proxy.resets = 1;
    expect([(await tree.read(ORDER)).context.items, proxy.resets]).toEqual([[1], 0]);
    proxy.resets = 1;
    expect([(await tree.cluster.get(ORDER)).path, proxy.resets]).toEqual([ORDER, 0]);
    proxy.resets = Infinity;
    await expect(tree.read(ORDER)).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_UNAVAILABLE',
      cause: { code: 'ECONNRESET' },
    });
    proxy.resets = 0;
  });

  it('do not repeat a command or a replay after a reset, because it may have been committed', async () => {
    const proxy = await resettingProxy('json_to_recordset');
    const store = await openPostgresStore({ url: proxy.url, schema });
    onTestFinished(() => store.close());
    for (const write of [() => store.submit([], '{}'), () => store.replay([])]) {
      proxy.resets = 1;
      await expect(write()).rejects.toMatchObject({ code: 'ECONNRESET' });
    }
  });

  it('run on a newer compatible schema, and refuse an incompatible one', async () => {
    const old = await start();
    old.send(ORDER, add(1));
    const oldest = MIGRATIONS.length;
    const migrations = [...MIGRATIONS, { oldest, sql: 'ALTER TABLE @.mesh_actor ADD note text' }];
    await (await open({ migrations })).close();
    await start();
    await sharedBy(2);
    expect(await itemsOf(old, ORDER)).toEqual([1]);
    await (await open({ migrations: [...migrations, { oldest: oldest + 1, sql: '' }] })).close();
    await expect(start()).rejects.toMatchObject({ code: 'MESH_ERR_JOURNAL_SCHEMA_NEWER' });
  });

  it('migrate tables of version 1, after which only the programs of version 5 and later start', async () => {
    await createTables(1);
    await start();
    expect(await versionOfTables()).toBe(MIGRATIONS.length);
    await createTables(5);
    await expect(createTables(4)).rejects.toMatchObject({ code: 'MESH_ERR_JOURNAL_SCHEMA_NEWER' });
  });

  it('store the version of their library with each process', async () => {
    await start();
    expect(await sql('SELECT library FROM @.mesh_node')).toEqual([{ library: LIBRARY }]);
    expect(LIBRARY).toBe(VERSION.split('.', 2).join('.'));
  });

  it.each([1, 4, 5])(
    'are shown by a command in tables of version %i, which then have version 5',
    async (version) => {
      await createTables(version);
      const { stdout } = await mesh(['cluster', 'ls', server.url, '--schema', schema], {});
      expect(stdout).toContain('Suspended actors: 0');
      expect(await versionOfTables()).toBe(5);
    },
  );

  it('are read in a read-only database of version 5, but not in an older one', async () => {
    const url = `${server.url}?options=-c%20default_transaction_read_only=on`;
    const openReadOnly = () => openPostgresStore({ url, schema }, { creates: false });
    await createTables(4);
    await expect(openReadOnly()).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_SETUP',
      cause: { code: '25006' },
    });
    await createTables(5);
    await (await openReadOnly()).close();
  });

  it('do not migrate tables of version 4 while a process has a lease in them', async () => {
    await createTables(4);
    await sql(`INSERT INTO @.mesh_node (name, lease_until)
      VALUES ('old', now() + interval '1 hour'), ('dead', now() - interval '1 hour')`);
    for (const creates of [true, false])
      await expect(open({ creates })).rejects.toMatchObject({
        code: 'MESH_ERR_CLUSTER_SETUP',
        details: { names: ['old'] },
      });
    expect(await versionOfTables()).toBe(4);

    await sql(`DELETE FROM @.mesh_node WHERE name = 'old'`);
    await start();
  });

  it('give up a migration that waits for a dump, because every commit would wait behind it', async () => {
    await createTables(5);
    const dump = await admin.connect();
    onTestFinished(() => dump.release(true));
    await dump.query(`BEGIN; LOCK ${schema}.mesh_node IN ACCESS SHARE MODE`);
    await expect(start()).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_UNAVAILABLE',
      cause: { code: '55P03' },
    });

    await dump.query('COMMIT');
    await start();
  });

  it("keep a suspended actor's messages in order", async () => {
    const first = await start();
    await itemsOf(first, ORDER);
    await first.stop();
    vi.stubEnv('MESH_ACCEPT', 'misfits');
    onTestFinished(() => void vi.unstubAllEnvs());
    const faulty = await start({}, faultyShopOf());
    for (const item of [1, 2]) await faulty.sendDurably(ORDER, add(item), { timeoutMs: HOUR });
    await until(async () => (await sql('SELECT FROM @.mesh_mail WHERE seq < 0')).length === 2);
    const { stdout } = await mesh(['cluster', 'ls', server.url, '--schema', schema], {});
    expect(stdout).toMatch(/Suspended actors: 1[^]*shop\/order\/42 .*a bug in migrate/);
    await faulty.stop();
    await (await start({ owns: false })).sendDurably(ORDER, add(3), { timeoutMs: HOUR });
    const mail = await sql('SELECT event::json FROM @.mesh_mail WHERE slot > 0 ORDER BY seq');
    expect(mail.map(({ event }) => event.item)).toEqual([1, 2, 3]);
    expect(await itemsOf(await start(), ORDER)).toEqual([1, 2, 3]);
  });

  it('refuse a read-only server, and use the first host that accepts writes', async () => {
    const readOnly = `${server.url}?options=-c%20default_transaction_read_only=on`;
    await expect(start({ url: readOnly })).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_UNAVAILABLE',
      message: expect.stringContaining('read-only'),
    });
    const closed = `127.0.0.1:${await freePort()}`;
    const withClosed = (url) => url.replace('@', `@${closed},`);
    await expect(start({ url: withClosed(readOnly) })).rejects.toThrow(/ECONNREFUSED.*read-only/);
    expect(await itemsOf(await start({ url: withClosed(server.url) }), ORDER)).toEqual([]);
  });

  it('get the hint for a read-only server, also among several hosts, and for a timeout', async () => {
    const hintAt = async (url, options) => {
      const connections = await connectTo(url, schema, options);
      onTestFinished(() => connections.close());
      return connections.query('SELECT pg_sleep(1)').catch(hintFor);
    };
    const readOnly = `${server.url}?options=-c%20default_transaction_read_only=on`;
    const twoHosts = readOnly.replace('@', `@${new URL(server.url).host},`);

    expect(await hintAt(readOnly)).toContain('primary');
    expect(await hintAt(twoHosts)).toContain('primary');
    expect(await hintAt(server.url, { statementMs: 1 })).toContain('statement_timeout');
  });

  it('leave a silent server once another is the primary, but wait for a slow one', async () => {
    await using next = await startPostgres();
    const sockets = [];
    let isSilent = false;
    const proxy = createServer((socket) => {
      sockets.push(socket.on('error', () => {}));
      if (isSilent) return;
      const upstream = connect(server.port, '127.0.0.1').on('error', () => {});
      sockets.push(upstream);
      socket.pipe(upstream).pipe(socket);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const url = next.url.replace('@', `@127.0.0.1:${proxy.address().port},`);
    const failing = await connectTo(url, schema);
    const slow = await connectTo(server.url, schema);
    onTestFinished(async () => {
      for (const socket of sockets) socket.destroy();
      proxy.close();
      await Promise.all([failing.close(), slow.close()]);
    });
    const portOf = () => failing.query('SELECT inet_server_port() AS port');
    expect(await portOf()).toEqual([{ port: server.port }]);

    isSilent = true;
    for (const socket of sockets) socket.unpipe();
    await Promise.all([
      expect(portOf()).rejects.toMatchObject({ sqlStates: ['08006'] }),
      slow.query('SELECT pg_sleep(5)'),
    ]);
    expect(await portOf()).toEqual([{ port: next.port }]);
  });

  it('open no more connections while the server is still running timed-out statements', async () => {
    const connections = await connectTo(`${server.url}?application_name=stalled`, schema, {
      statementMs: 300,
    });
    const other = await admin.connect();
    onTestFinished(() => (other.release(true), connections.close()));
    await other.query('SELECT pg_advisory_lock(1)');
    const backends = async () =>
      (
        await sql(
          `SELECT FROM pg_stat_activity WHERE application_name = 'stalled' AND wait_event = 'advisory'`,
        )
      ).length;
    const stall = () => connections.read('SELECT pg_advisory_xact_lock(1)').catch((error) => error);
    await until(async () => (await stall()) && (await backends()) === 3);
    const queued = stall();
    // Another statement takes as long as that one would need to get a connection and to time out.
    await connections.query('SELECT pg_advisory_xact_lock(1)').catch(() => {});
    expect(await backends()).toBeLessThanOrEqual(3 + 1);
    await other.query('SELECT pg_advisory_unlock(1)');
    await queued;
    await until(() => connections.read('SELECT').catch(() => false));
  });

  it('read the messages around one that contains the column separator', async () => {
    const store = await open();
    onTestFinished(() => store.close());
    await sql(
      `INSERT INTO @.mesh_mail (slot, path, event) VALUES (0, 'a', '1'), (0, 'b', chr(1)), (0, 'c', '3')`,
    );
    expect(await store.replies('')).toMatchObject([
      { event: '1' },
      { path: 'b' },
      { seq: 3, path: 'c', event: '3' },
    ]);
  });

  it('expire old ids, senders and replies', async () => {
    const store = await open();
    const counts = () =>
      Promise.all(
        ['id', 'sender', 'mail'].map(async (of) => (await sql(`TABLE @.mesh_${of}`)).length),
      );
    const message = { path: 'a/1', event: '{}' };
    await store.post(1, 1, [
      { ...message, slot: 0 },
      { ...message, slot: 1024, id: 'x' },
    ]);
    await store.cleanUp(0);
    expect(await counts()).toEqual([1, 1, 2]);
    for (const table of ['id', 'sender', 'mail'])
      await sql(`UPDATE @.mesh_${table} SET at = at - interval '8 days'`);
    await store.cleanUp(0);
    expect(await counts()).toEqual([0, 0, 1]);
    await store.close();
  });

  it('need no privilege outside their schema', async () => {
    await sql('CREATE ROLE shop LOGIN; CREATE ROLE worker LOGIN');
    const as = (role) => start({ url: server.url.replace('mesh@', `${role}:hunter2@`) });
    const error = await as('shop').catch((thrown) => thrown);
    expect(error.message).toContain('permission denied');
    expect(JSON.stringify(error)).not.toContain('hunter2');
    await sql(`CREATE SCHEMA ${schema} AUTHORIZATION shop`);
    await (await as('shop')).stop();
    await sql(`GRANT USAGE ON SCHEMA ${schema} TO worker;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ${schema} TO worker`);
    expect(await itemsOf(await as('worker'), ORDER)).toEqual([]);
  });

  describe('with a role that does not own the tables', () => {
    const GRANT = 'GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA';
    const as = (role, options) =>
      start({ url: server.url.replace('mesh@', `${role}@`), ...options });
    /** Creates the tables of version 1, a role that may write all of them, and one that may read one. */
    async function grantVersionOne() {
      const [app, reader] = [`app_${schema}`, `reader_${schema}`];
      await createTables(1);
      await sql(`CREATE ROLE ${app} LOGIN; CREATE ROLE ${reader}; GRANT USAGE ON SCHEMA ${schema} TO ${app};
        ${GRANT} ${schema} TO ${app}; GRANT SELECT ON @.mesh_actor TO ${reader}`);
      return { app, reader };
    }

    it("keep working after the owner's migration, which grants nothing to a narrower role", async () => {
      const { app, reader } = await grantVersionOne();
      await expect(as(app)).rejects.toMatchObject({
        code: 'MESH_ERR_CLUSTER_SETUP',
        cause: { code: '42501' },
      });
      await sql(`ALTER DEFAULT PRIVILEGES IN SCHEMA ${schema} GRANT TRIGGER ON TABLES TO ${app}`);
      await (await open()).close();
      expect(await itemsOf(await as(app), ORDER)).toEqual([]);
      expect(
        await sql(
          `SELECT table_name FROM information_schema.table_privileges WHERE grantee = '${reader}'`,
        ),
      ).toEqual([{ table_name: 'mesh_actor' }]);
    });

    it.each([4, 5])(
      'do not start on tables of version %i until the owner has started once',
      async (version) => {
        const { app } = await grantVersionOne();
        await createTables(version);
        for (const owns of [true, false])
          await expect(as(app, { owns })).rejects.toMatchObject({
            code: 'MESH_ERR_CLUSTER_SETUP',
            hint: expect.stringContaining('the role that owns the schema'),
          });
        expect(await versionOfTables()).toBe(version);

        await (await start({ owns: false })).stop();
        expect(await itemsOf(await as(app), ORDER)).toEqual([]);
      },
    );

    it('take commands in tables of version 5, but not in older ones', async () => {
      const { app } = await grantVersionOne();
      const url = server.url.replace('mesh@', `${app}@`);
      await createTables(4);
      await expect(openPostgresStore({ url, schema }, { creates: false })).rejects.toMatchObject({
        code: 'MESH_ERR_CLUSTER_SETUP',
        hint: expect.stringContaining('the role that owns the schema'),
      });
      await createTables(5);
      const { stdout } = await mesh(['cluster', 'ls', url, '--schema', schema], {});
      expect(stdout).toContain('Suspended actors: 0');
    });

    it('do not join tables that have no grants, as 0.3.0 left them, until the owner has started once', async () => {
      const { app } = await grantVersionOne();
      for (const [at, step] of MIGRATIONS.entries().drop(1))
        await sql(`${step.sql}; INSERT INTO @.mesh_schema VALUES (${at + 1}, ${step.oldest})`);
      await expect(as(app)).rejects.toMatchObject({ code: 'MESH_ERR_CLUSTER_SETUP' });
      expect(await sql('TABLE @.mesh_node')).toEqual([]);
      await (await open()).close();
      expect(await itemsOf(await as(app), ORDER)).toEqual([]);
    });

    it('can use parts once the owner has added their table', async () => {
      const { app } = await grantVersionOne();
      await (await open()).close();
      const startAsApp = () =>
        start({ url: server.url.replace('mesh@', `${app}@`) }, shopOf(IN_PARTS));
      await expect(startAsApp()).rejects.toMatchObject({ code: 'MESH_ERR_CLUSTER_SETUP' });
      await (await start({}, shopOf(IN_PARTS))).stop();
      const tree = await startAsApp();
      await tree.sendDurably(ORDER, add(largeItem()), { until: 'applied', timeoutMs: HOUR });
      expect(await sql('SELECT FROM @.mesh_part')).not.toEqual([]);
    });

    it('can use fields and the log once the owner has added their tables', async () => {
      const { app } = await grantVersionOne();
      await (await open()).close();
      const startAsApp = () =>
        start({ url: server.url.replace('mesh@', `${app}@`) }, loggedOrders());
      await expect(startAsApp()).rejects.toMatchObject({ code: 'MESH_ERR_CLUSTER_SETUP' });
      await (await start({}, loggedOrders())).stop();
      const tree = await startAsApp();
      await tree.sendDurably('order/1', { type: 'set', customer: 'ann' }, { until: 'applied' });
      expect(await tree.cluster.events('order/1')).toHaveLength(2);
    });

    it('respect a revoked privilege, which only a process that runs actors needs', async () => {
      const { app } = await grantVersionOne();
      await (await open()).close();
      await sql(`REVOKE DELETE ON @.mesh_attempt, @.mesh_survey FROM ${app}`);
      await start();
      await expect(as(app)).rejects.toMatchObject({ details: { tables: ['mesh_attempt'] } });
      expect(await itemsOf(await as(app, { owns: false }), ORDER)).toEqual([]);
    });
  });

  it('work through pgbouncer in transaction mode', needs('pgbouncer'), async () => {
    const pooler = await startPooler(3);
    const { url } = pooler;
    const [a, b] = await Promise.all([start({ url }), start({ url })]);
    await sharedBy(2);
    await sendAll(a, add(1));
    await a.stop();
    expect(await everywhere(b)).toEqual(ORDERS.map(() => [1]));
    for (const path of ORDERS) expect(await itemsOf(b, path)).toEqual([1]);
    expect(problemsOf(b.reports)).toEqual([]);
    await b.stop();
    const { logic } = billing(({ attempt }) => attempt === 1 && fail());
    const bills = { ...shopOf({ logic, child: { calls: { charge: {} } } }), id: 'bills' };
    const biller = await start({ url, schema: `${schema}_bills` }, bills);
    biller.send('bills/order/1', { type: 'pay' });
    await until(async () => (await biller.read('bills/order/1'))?.value === 'paid');
    await biller.stop();
    await deployThrough(url);
    expect(pooler.log()).not.toContain('when not linked');
  });

  it('come back from a restored dump with `mesh cluster repair`', async () => {
    using folder = scratch();
    const tree = await start({}, shopOf(IN_PARTS));
    const run = (from, path = ORDER) =>
      mesh(['cluster', 'repair', path, from, '--schema', schema], {
        cwd: folder.path,
        env: { DATABASE_URL: server.url },
      });
    const urlOf = (name) => server.url.replace('@', ':secret@').replace(/postgres$/, name);
    const tool = (name, ...args) => execa(psql.replace(/psql$/, name), args, { cwd: folder.path });
    await tree.sendDurably(ORDER, add(largeItem()), { until: 'applied', timeoutMs: HOUR });
    const items = await itemsOf(tree, ORDER);
    await tool('pg_dump', '-Fc', '-n', schema, '-f', 'dump', server.url);
    await sql('CREATE DATABASE restored');
    await tool('pg_restore', '-d', urlOf('restored'), 'dump');
    await sql('ALTER DATABASE restored SET default_transaction_read_only = on');
    await tree.cluster.delete(ORDER);

    for (const [text, ...args] of [
      ['pg_restore', 'dump'],
      ['no intact snapshot', urlOf('restored'), 'shop/order/7'],
      ['Cannot read the backup', urlOf('absent')],
      ['must start with postgres://', urlOf('restored').replace('postgres:', 'postgress:')],
      ['is a connection string', 'host=db password=secret'],
      ['is a connection string', urlOf('restored'), urlOf('restored')],
    ]) {
      const { stdout, stderr } = await run(...args);
      expect(stderr).toContain(text);
      expect(stdout + stderr).not.toContain('secret');
    }
    expect(await run(urlOf('restored'))).toMatchObject({ exitCode: 0 });
    expect(await itemsOf(tree, ORDER)).toEqual(items);
    expect((await run(urlOf('restored'))).stderr).toContain('it exists');
  });

  it('move from a file with `mesh cluster import`', async () => {
    using folder = scratch();
    const before = await startTree(shopOf(), { journal: folder.file('shop.sqlite') });
    await before.sendDurably(ORDER, add(1), { id: 'a', timeoutMs: HOUR });
    before.send(ORDER, { type: 'wait' });
    await itemsOf(before, ORDER);
    const [{ wakeAtMs }] = await before.cluster.find('42');
    for (const item of [2, 3]) before.send(ORDER, add(item));
    await before.stop();
    const run = () =>
      mesh(['cluster', 'import', 'shop.sqlite', server.url, '--schema', schema], {
        cwd: folder.path,
      });
    expect(await run()).toMatchObject({ stdout: 'Actors imported: 1.\n', stderr: '' });
    expect(await sql('SELECT wake_at FROM @.mesh_actor')).toEqual([{ wake_at: wakeAtMs }]);
    expect((await run()).stderr).toMatch(/actors, messages[^]*MESH_ERR_CLUSTER_SETUP/);
    const tree = await start();
    await tree.sendDurably(ORDER, add(1), { id: 'a', timeoutMs: HOUR });
    expect(await itemsOf(tree, ORDER)).toEqual([1, 2, 3]);
  });

  it('include a pool that `mesh cluster import` has left behind, once it is keyed', async () => {
    using folder = scratch();
    const journal = folder.file('shop.sqlite');
    const withCarts = (keyed) => shopOf({ others: shopOf({ id: 'cart', keyed }).children });
    const run = () =>
      mesh(['cluster', 'import', journal, server.url, '--schema', schema], { cwd: folder.path });

    const before = await startTree(withCarts(undefined), { journal });
    await before.startChild('shop/cart', { id: 'a' });
    await before.sendDurably('shop/cart/a', add(1));
    await before.stop();
    expect((await run()).stderr).toMatch(/shop\/cart\/a.*`keyed: {}`/);

    await (await startTree(withCarts({}), { journal })).stop();
    expect(await run()).toMatchObject({ exitCode: 0, stderr: '' });
    expect(await itemsOf(await start({}, withCarts({})), 'shop/cart/a')).toEqual([1]);
  });

  it('keep Temporal values', async () => {
    const first = await start();
    await first.sendDurably(ORDER, add(TEMPORALS), { timeoutMs: HOUR });
    await first.stop();
    const [values] = await itemsOf(await start(), ORDER);
    expect(detailsOf(values)).toEqual(detailsOf(TEMPORALS));
  });

  it('are restored from a dump of format 1, with ids, messages and timers', async () => {
    await restoreDump('51a473f9');
    // Its id must not expire as the dump gets older.
    await sql('UPDATE @.mesh_id SET at = now()');
    const store = await open();
    const all = { slots: new Uint8Array(2048).fill(1), except: [], also: [] };
    expect((await store.due(all, Number.MAX_SAFE_INTEGER)).paths).toEqual(['shop/order/7']);
    await store.close();
    const tree = await start();
    await tree.sendDurably(ORDER, add(1), { id: 'a', timeoutMs: HOUR });
    expect(await itemsOf(tree, ORDER)).toEqual([1, new Date(2)]);
  });

  it('resume a held actor from a dump of format 2, with its parked messages in order', async () => {
    await restoreDump('keyed-2');
    expect(await itemsOf(await start(), ORDER)).toEqual([1, 2, 3]);
  });

  it('keep an actor from a dump of format 3 paused, with its parked messages in order', async () => {
    await restoreDump('keyed-3');
    const tree = await start();
    const group = { supervisor: 'shop/order', state: 'open', suspended: true };
    expect(await tree.cluster.resume(group, { timeoutMs: HOUR })).toMatchObject({ applied: 1 });
    expect(await itemsOf(tree, ORDER)).toEqual([1, 2, 3]);
  });

  it.each([5, 6])('list the ages and failures in a dump of format %i', async (version) => {
    await restoreDump(`keyed-${version}`);
    expect(await versionOfTables()).toBe(version);
    const { cluster } = await start({ owns: false }, nestedShop);
    const [first] = await cluster.list('shop/order', { state: 'open' });
    expect(first).toMatchObject({ state: 'open.paid', sinceMs: dayOf(0) });
    expect(await cluster.list('shop/order', { failing: true })).toMatchObject([
      { path: 'shop/order/2', failure: expect.stringContaining('out of paper') },
    ]);
  });

  it('are checked in a dump of format 1 as it is, and shown by a command', async () => {
    await restoreDump('51a473f9');
    const journal = postgresJournal({ url: server.url, schema });
    expect(await Array.fromAsync(storedRecords(journal))).toHaveLength(2);
    expect(await versionOfTables()).toBe(1);

    const { stdout } = await mesh(['cluster', 'show', ORDER, server.url, '--schema', schema], {});
    expect(JSON.parse(stdout).snapshot.context.items).toEqual([1]);
  });

  it('return the stored outcomes from a dump of format 4', async () => {
    await restoreDump('keyed-4');
    await sql('UPDATE @.mesh_id SET at = now()');
    const tree = await start();
    const options = { id: 'a', until: 'applied', timeoutMs: HOUR };
    expect(await tree.sendDurably(ORDER, add(1), options)).toMatchObject({ isHandled: true });
    const answer = await tree.ask(ORDER, { type: 'get' }, { id: 'b', timeoutMs: HOUR });
    expect([answer.items, await itemsOf(tree, ORDER)]).toEqual([[1], [1, 2]]);
  });

  it('are read by the release check, which needs no write privilege and creates no tables', async () => {
    await sql('CREATE ROLE reader LOGIN');
    const url = Object.assign(new URL(server.url), { username: 'reader' }).href;
    const { logic } = shopOf().children.find(({ keyed }) => keyed).children[0];
    const other = createMachine({ id: logic.id, initial: 'other', states: { other: {} } });
    const check = (machine) =>
      checkRelease(savedRelease(machine), machine, { journal: postgresJournal({ url, schema }) });
    await expect(check(logic)).rejects.toMatchObject({ code: 'MESH_ERR_CLUSTER_UNAVAILABLE' });
    const tree = await start();
    await sendAll(tree, add(1));
    await everywhere(tree);
    await sql(`GRANT USAGE ON SCHEMA ${schema} TO reader; GRANT SELECT ON @.mesh_actor TO reader`);
    expect(await check(logic)).toMatchObject({ isOk: true, stored: ORDERS.length });
    expect((await check(other)).findings).toMatchObject([{ type: 'held', stored: ORDERS.length }]);
  });

  it('are listed by `mesh cluster ls`', async () => {
    using folder = scratch();
    const ls = (...args) =>
      mesh(['cluster', 'ls', server.url, '--schema', schema, ...args], { cwd: folder.path });
    expect((await ls()).stderr).toMatch(/tables[^]*MESH_ERR_CLUSTER_SETUP/);
    const tree = await start({ name: 'web-0' });
    for (const type of ['wait', 'crash']) tree.send(ORDER, { type });
    await itemsOf(tree, ORDER);
    const { stdout } = await ls();
    expect(stdout).toMatch(/web-0 +1 .* 1024 .*shop\/order\n/);
    expect(stdout).toMatch(/shop\/order\/42 +crash .*out of paper/);
    expect((await ls('--find', '4')).stdout).toMatch(/shop\/order\/42 +waiting +web-0 .* in \d/);
  });
});
