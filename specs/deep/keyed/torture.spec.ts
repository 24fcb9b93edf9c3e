/**
 * Three processes send to 1,000 keyed actors. One is paused beyond its lease, one is killed, one is cut off, and
 * PostgreSQL crashes and fails over. Meanwhile a release rolls out, and the old one holds actors of the new one.
 * Each step waits for what it has caused, so a busy machine only makes it longer.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openPostgresStore } from '../../../runtime/library/storage/postgres/store.postgres.ts';
import { createOperations } from '../../../supervisor/keyed/admin/operations.ts';
import { audit } from '../../support/keyed/audit.ts';
import { ordersOf } from '../../support/keyed/shop.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { NIGHTLY } from '../../support/repetitions.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';

const ACTORS = 1000;
const PROGRAM = new URL('../../support/keyed/tortured.ts', import.meta.url);

/** Passes connections on. While it is cut, all bytes wait, as in a network that has lost its route. */
async function cableTo(port) {
  let waiting;
  const pass = (from, to) =>
    from
      .on('data', (bytes) => (waiting ? waiting.push(() => to.write(bytes)) : to.write(bytes)))
      .on('error', () => {})
      .on('close', () => to.destroy());
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port, host: '127.0.0.1', noDelay: true });
    pass(near, far);
    pass(far, near);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    port: server.address().port,
    cut: () => (waiting = []),
    mend() {
      for (const write of waiting) write();
      waiting = undefined;
    },
    [Symbol.dispose]: () => server.close(),
  };
}

async function torture(pauseOrder) {
  using folder = scratch();
  await using server = await startPostgres();
  const isFenced = pauseOrder === 'pause';
  await using standby = isFenced ? await startPostgres({ standbyOf: server.url }) : undefined;
  using cable = await cableTo(server.port);
  await using stack = new AsyncDisposableStack();
  await (await openPostgresStore({ url: server.url, schema: 'mesh' })).close();
  const adminOf = ({ url }) =>
    stack.adopt(
      new pg.Pool({ connectionString: url }).on('error', () => {}),
      (pool) => pool.end(),
    );
  let admin = adminOf(server);
  const sql = async (text) => (await admin.query({ text, rowMode: 'array' })).rows;
  if (standby) await sql(`ALTER SYSTEM SET synchronous_standby_names = '*'`);
  await sql('SELECT pg_reload_conf()');

  const log = folder.file('log');
  writeFileSync(log, '');
  const lines = (kind) =>
    Array.from(
      readFileSync(log, 'utf8').matchAll(new RegExp(`^${kind} ?(.*)\n`, 'gm')),
      (one) => one[1],
    );
  const start = (name, release, { port } = server) => {
    const url = `postgres://mesh@127.0.0.1:${port},127.0.0.1:${standby?.port ?? port}/postgres`;
    const child = fork(PROGRAM, [url, name, log, String(ACTORS), release], { execArgv: [] });
    const exited = once(child, 'exit');
    stack.defer(() => (child.kill('SIGKILL'), exited));
    return child;
  };
  /** Until these processes own all slots, and have done some work. */
  const sharedBy = async (names) => {
    const owners = `SELECT DISTINCT coalesce(name, '?') FROM mesh.mesh_slot
      LEFT JOIN mesh.mesh_node ON node = owner ORDER BY 1`;
    await until(async () => (await sql(owners)).join('') === names, `owners ${names}`);
    const before = lines('effect').length;
    await until(() => lines('effect').length > before + 300);
  };

  const [a, b, c] = [start('a', 'old'), start('b', 'old'), start('c', 'renamed', cable)];
  await sharedBy('abc');

  // An operator pauses and resumes actors while they get messages.
  const store = await openPostgresStore({ url: server.url, schema: 'mesh' });
  const cluster = createOperations({ store, clock: systemClock });
  const supervisor = 'shop/order';
  const patient = { timeoutMs: 600_000 };
  await cluster.pause({ supervisor, state: 'idle' }, patient);
  await until(async () => (await sql('SELECT FROM mesh.mesh_mail WHERE seq < 0')).length > 0);
  await cluster.resume({ supervisor, suspended: true }, patient);
  await store.close();

  a.send(pauseOrder);
  await until(() => lines('paused').length > 0);
  b.kill('SIGKILL');
  const d = start('d', 'renamed');
  await sharedBy('cd');
  // Others have done the work of its commit by the time it continues.
  const [[newest]] = await sql('SELECT coalesce(max(seq), 0) FROM mesh.mesh_mail');
  await until(
    async () => (await sql(`SELECT FROM mesh.mesh_mail WHERE seq <= ${newest}`)).length === 0,
  );
  await until(() => a.kill('SIGCONT') && lines('continued').length > 0);
  await sharedBy('acd');

  if (isFenced) {
    // The old release gets slots in which the new one has just started timers.
    do {
      cable.cut();
      await sharedBy('ad');
      cable.mend();
      await sharedBy('acd');
    } while (lines('held').length === 0);

    await server.crash();
    await server.start();
    await sharedBy('acd');

    await server.crash();
    await server.startAsStandby();
    await standby.promote();
    admin = adminOf(standby);
    await sharedBy('acd');
  }
  a.kill('SIGKILL');
  await sharedBy('cd');

  for (const child of [c, d]) child.send('hush');
  await until(() => lines('hushed').length === 2);
  // A commit without a fence may leave timers that no owner knows of.
  const left = `SELECT FROM mesh.mesh_mail UNION ALL
    SELECT FROM mesh.mesh_actor WHERE wake_at >= 0 AND ${isFenced}`;
  await until(async () => (await sql(left)).length === 0);
  const rows = new Map(await sql(`SELECT path, record::json -> 'snapshot' FROM mesh.mesh_actor`));
  const snapshots = ordersOf(ACTORS).map((path) => rows.get(path));
  expect(lines('duplicate')).toEqual([]);
  return audit({ snapshots, acknowledged: lines('acknowledged'), effects: lines('effect') });
}

describe('keyed actors under torture', needs('postgres'), () => {
  it('lose, duplicate and reorder no message', async () => {
    expect(await torture('pause')).toEqual([]);
  });

  // This plants a bug, to show that the spec above can fail.
  it('receive a message twice if a paused process commits without fencing', NIGHTLY, async () => {
    expect(await torture('pause unfenced')).toContainEqual(
      expect.stringContaining('got mail twice'),
    );
  });
});
