/** Keyed actors in a real PostgreSQL server. The clock is still virtual, and stands still while a statement runs. */
import pg from 'pg';
import { openPostgresStore } from '../../../runtime/library/storage/postgres/store.postgres.ts';
import { createKeyedTree } from '../../../supervisor/keyed/keyed-tree.ts';
import { startPostgres } from '../../support/postgres.ts';
import { settle } from '../../support/virtual-clock.ts';
import type { Storage } from './storage.ts';
import { ONLY_PROCESS, intercepted } from './stores.ts';
import type { World } from './world.ts';

const SCHEMA = 'mesh';
/** The server measures a lease in real time, so it must outlast any run on a busy computer. */
export const LEASE_MS = 3_600_000;
/** Empties the tables, which is much faster than creating them again. */
const DELETE_ACTORS = `DO $$ DECLARE name text; BEGIN
  FOR name IN SELECT table_name FROM information_schema.columns
    WHERE table_schema = '${SCHEMA}' AND column_name = 'path'  AND table_name <> 'mesh_supervisor'
  LOOP EXECUTE format('DELETE FROM ${SCHEMA}.%I', name); END LOOP;
END $$`;

let database: { url: string; client: pg.Client } | undefined;

/** Starts the server that the PostgreSQL modes use until the result is disposed of. */
export async function usePostgres(): Promise<AsyncDisposable> {
  const server = await startPostgres();
  const client = new pg.Client(server.url);
  await client.connect();
  database = { url: server.url, client };

  return {
    async [Symbol.asyncDispose]() {
      database = undefined;
      await client.end();
      await server[Symbol.asyncDispose]();
    },
  };
}

export const ageEventIds = (ms: number) =>
  database.client.query(`UPDATE ${SCHEMA}.mesh_id SET at = at - $1 * interval '1 ms'`, [ms]);

/** Opens stores on the server. Each answer counts as activity of the world. */
export function queuedPostgres(world: Pick<World, 'activity'>) {
  const { url, client } = database;
  let lastCall: Promise<unknown> = Promise.resolve();

  /** Calls run one by one, each after the program has come to rest, so the server's speed decides no order. */
  function enqueue(call: () => Promise<unknown>): Promise<unknown> {
    const result = lastCall.then(() => settle()).then(call);
    lastCall = Promise.allSettled([result]).then(() => world.activity++);
    return result;
  }

  async function open() {
    const store = await openPostgresStore({ url, schema: SCHEMA });
    return intercepted(store, (_, call) => enqueue(call));
  }

  return {
    url,
    open,
    idle: async () => void (await lastCall),
    deleteActors: () => client.query(DELETE_ACTORS),
    dropTables: async () => void (await client.query(`DROP SCHEMA IF EXISTS ${SCHEMA} CASCADE`)),
  };
}

export function inPostgres(world: World): Storage {
  const { open, idle, deleteActors } = queuedPostgres(world);
  return {
    openTree: (spec, options) =>
      createKeyedTree(spec, options, { ...ONLY_PROCESS, leaseMs: LEASE_MS, open }),
    idle,
    close: deleteActors,
  };
}
