/** The connections of one process: a pool for statements, and one that listens for hints. Nothing else is kept in a session. */
import { Socket } from 'node:net';
import type { Client, ClientConfig, Pool, PoolClient } from 'pg';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { clusterError } from '../../../supervisor/cluster/errors.ts';
import type { Query } from './schema.postgres.ts';

/** Each loop of a process has one statement under way. Readers have a pool of their own, so that a beat never waits. */
const OWN_MAX = 8;
const READERS_MAX = 3;
const CONNECT_MS = 10_000;
/** A connection that is silent for so long is given up. */
const STATEMENT_MS = 30_000;
/** How often the listening connection is tested, and made again if it is lost. */
const LISTEN_CHECK_MS = 2000;
/** How long connections may take to close in order. */
const CLOSE_MS = 1000;

export interface Connections {
  readonly query: Query;
  /** For calls of the program, of which any number may be under way. */
  readonly read: Query;
  /** A transaction that no other one of this kind overlaps. */
  exclusively<Result>(work: (query: Query) => Promise<Result>): Promise<Result>;
  listen(channels: readonly string[], onPayload: (payload: string) => void): void;
  /** Outside of any commit: PostgreSQL commits transactions that notify one after the other. */
  notify(channel: string, payload: string): void;
  close(): Promise<void>;
}

/** Errors of idle connections and of hints: the next statement meets the cause, and polling finds the mail. */
const ignore = (): void => {};

/** Connects at the first statement. Rejects with MESH_ERR_CLUSTER_SETUP where `pg` is not installed. */
export async function connectTo(url: string, schema: string): Promise<Connections> {
  const pg = await loadPg();
  const sockets = new Set<Socket>();
  const { INT2, INT4, INT8, FLOAT8, NUMERIC, BOOL, JSON: JSON_TYPE } = pg.types.builtins;
  // Its own, because a program may change those of `pg` for its tables.
  const parsers = new Map<number, (text: string) => unknown>([
    ...[INT2, INT4, INT8, FLOAT8, NUMERIC].map((type) => [type, Number] as const),
    [BOOL, (text) => text === 't'],
    [JSON_TYPE, JSON.parse],
  ]);
  const config: ClientConfig = {
    connectionString: url,
    fallback_application_name: 'mycelium',
    connectionTimeoutMillis: CONNECT_MS,
    query_timeout: STATEMENT_MS,
    types: { getTypeParser: (type: number) => parsers.get(type) ?? String },
    stream: () => {
      const socket = new Socket().once('close', () => sockets.delete(socket));
      sockets.add(socket);
      return socket;
    },
  };
  const poolOf = (max: number): Pool =>
    new pg.Pool({ ...config, max })
      .on('error', ignore)
      .on('connect', (client) => client.on('error', ignore));
  const [own, readers] = [poolOf(OWN_MAX), poolOf(READERS_MAX)];
  const queryOn =
    (client: Pool | PoolClient): Query =>
    async (sql, ...values) =>
      (await client.query(sql.replaceAll('@.', `"${schema}".`), values)).rows;
  const query = queryOn(own);

  let isClosed = false;
  let listener: Client | undefined;
  let timer: NodeJS.Timeout | undefined;
  const listen = async (channels: readonly string[], onPayload: (payload: string) => void) => {
    try {
      if (listener) await listener.query('');
      else {
        listener = new pg.Client(config).on('error', ignore);
        listener.on('notification', ({ payload = '' }) => onPayload(payload));
        await listener.connect();
        const { rows } = await listener.query('SELECT pg_backend_pid() AS pid');
        // A pooler makes up the process id that it tells its clients, and cannot pass notifications on.
        if (rows[0].pid !== (listener as { processID?: number }).processID)
          return await listener.end();
        await listener.query(channels.map((channel) => `LISTEN "${channel}"`).join(';'));
      }
    } catch {
      // Polling finds the mail until the next try.
      void listener?.end().catch(ignore);
      listener = undefined;
    }
    if (!isClosed) timer = setTimeout(() => void listen(channels, onPayload), LISTEN_CHECK_MS);
  };

  const hints = new Set<string>();
  let notifying: Promise<void> | undefined;
  const sendHints = async (): Promise<void> => {
    await Promise.resolve();
    while (hints.size > 0) {
      const all = [...hints];
      hints.clear();
      await query(
        `SELECT pg_notify(split_part(hint, ' ', 1), split_part(hint, ' ', 2)) FROM unnest($1::text[]) AS hint`,
        all,
      ).catch(ignore);
    }
    notifying = undefined;
  };

  return {
    query,
    read: queryOn(readers),

    async exclusively(work) {
      const client = await own.connect();
      try {
        // The lock ends with the transaction, so it works through a pooler. A paused process loses it.
        await client.query(`BEGIN ISOLATION LEVEL READ COMMITTED;
          SET LOCAL idle_in_transaction_session_timeout = ${CONNECT_MS};
          SELECT pg_advisory_xact_lock(hashtext('mycelium ${schema}'))`);
        const result = await work(queryOn(client));
        await client.query('COMMIT');
        client.release();
        return result;
      } catch (error) {
        client.release(true);
        throw error;
      }
    },

    listen: (channels, onPayload) => void listen(channels, onPayload),

    notify(channel, payload) {
      hints.add(`${channel} ${payload}`);
      notifying ??= sendHints();
    },

    async close() {
      if (isClosed) return;
      isClosed = true;
      clearTimeout(timer);
      const end = () => Promise.allSettled([own.end(), readers.end(), listener?.end()]);
      await new Promise((resolve) => {
        timer = setTimeout(resolve, CLOSE_MS);
        void Promise.resolve(notifying).then(end).then(resolve);
      });
      clearTimeout(timer);
      hints.clear();
      for (const socket of sockets) socket.destroy();
    },
  };
}

async function loadPg() {
  try {
    return (await import('pg')).default;
  } catch (cause) {
    if (!codeOf(cause)?.endsWith('MODULE_NOT_FOUND')) throw cause;
    throw clusterError(
      'MESH_ERR_CLUSTER_SETUP',
      'A journal in PostgreSQL needs the package `pg`.',
      {
        cause,
        hint: 'Run `npm install pg`.',
      },
    );
  }
}
