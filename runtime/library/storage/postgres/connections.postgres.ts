/**
 * Manages a process's PostgreSQL connections: at most 12, all to the primary. A connection keeps
 * session state only if no pooler is in between.
 */
import { Socket } from 'node:net';
import type Pg from 'pg';
import type { ClientConfig, Pool, PoolClient } from 'pg';
import { pause, withTimeout } from '../../../../machines/kernel/clock.ts';
import { codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { DatabaseFailure, STATEMENT_TIMEOUT } from '../../../../supervisor/keyed/database-hints.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { parseExact } from './floats.postgres.ts';
import { secure } from './tls.postgres.ts';
import { parseConnectionUrl } from './url.postgres.ts';

/**
 * Each of a process's loops runs one statement at a time. Readers have their own pool, so a
 * heartbeat never waits.
 */
const OWN_MAX = 7;
const READERS_MAX = 3;
/** The number of statement texts that are prepared. Each takes memory in every backend. */
const PREPARED_MAX = 32;
const CONNECT_MS = 10_000;
/** A statement fails if the server has not answered it within this time. */
const STATEMENT_MS = 30_000;
/** While a statement waits, a new connection checks at this interval whether the primary has changed. */
const PROBE_MS = 2000;
/** A probe tries the next server sooner than other connections, because it is repeated anyway. */
const PROBE_CONNECT_MS = 3000;
/** For how long, and at which interval, a read is repeated after its connection has failed. */
const REREAD_MS = 2000;
const REREAD_PAUSE_MS = 100;
/** How often the listening connection is checked, and reopened if it was lost. */
const LISTEN_CHECK_MS = 2000;
/** The timeout for closing connections gracefully. */
const CLOSE_MS = 1000;
/** SQLSTATEs after which the primary may be another server: read-only, shutting down, connection failure. */
const SERVER_CHANGED = /^(25006|57P|08)/;
/** The SQLSTATEs with which the server would report the failures that this module detects. */
const READ_ONLY = '25006';
const CONNECTION_FAILURE = '08006';
/** Identifies one run of one server. */
export const SERVER_RUN = `extract(epoch FROM pg_postmaster_start_time())::text`;

export type Query = <Row>(sql: string, ...values: unknown[]) => Promise<Row[]>;

interface Listener {
  readonly channels: readonly string[];
  /** The name of an advisory lock. The connection holds it, so the server releases it when the process dies. */
  readonly lock: string;
  onPayload(payload: string): void;
  onLock(isLocked: boolean): void;
}

export interface Connections {
  readonly query: Query;
  /**
   * Like `query`, but the server keeps the statement's plan unless a pooler is in between. Use it only
   * if the best plan does not depend on the parameters or on the size of the tables.
   */
  readonly prepared: Query;
  /**
   * Runs queries for the application, which may issue any number concurrently. A query is repeated
   * if its connection fails, as it does when a proxy in front of the server restarts.
   */
  readonly read: Query;
  /** Runs a statement that may be slow on the readers' connections. It is never repeated. */
  readonly writeSlowly: Query;
  /** Writes a statement to the idle connections at once, for a process that is about to exit. It must be safe to repeat. */
  sendNow(sql: string): void;
  /** Runs a transaction that excludes all other `exclusively` transactions. */
  exclusively<Result>(work: (query: Query) => Promise<Result>): Promise<Result>;
  listen(listener: Listener): void;
  readonly unlisten: () => void;
  /** Notifies outside any commit, because PostgreSQL serializes transactions that notify. */
  notify(channel: string, payload: string): void;
  /** Replaces each connection before its next use, because it may point to a former primary. */
  reconnect(): void;
  close(): Promise<void>;
}

/**
 * Ignores errors from idle connections and notifications. The next statement hits the same problem,
 * and polling still finds new messages.
 */
const ignore = (): void => {};

const backendPidOf = (client: PoolClient): unknown => (client as { processID?: number }).processID;

/**
 * Connects lazily, on the first statement. Rejects with MESH_ERR_CLUSTER_SETUP if `pg` is not
 * installed or `parseConnectionUrl` rejects the URL. `acceptsStandby` is for commands that tolerate
 * stale data, and applies only to a URL with one host.
 */
export async function connectTo(
  url: string,
  schema: string,
  { acceptsStandby = false, statementMs = STATEMENT_MS } = {},
): Promise<Connections> {
  const { servers, enableChannelBinding } = parseConnectionUrl(url);
  const pg = await loadPg();
  const closing = new AbortController();
  const sockets = new Set<Socket>();
  const { INT2, INT4, INT8, FLOAT8, NUMERIC, BIT, BOOL, JSON: JSON_TYPE } = pg.types.builtins;
  // Use private type parsers, because the application may override the global ones in `pg`.
  const parsers = new Map<number, (text: string) => unknown>([
    ...[INT2, INT4, INT8, FLOAT8, NUMERIC].map((type) => [type, Number] as const),
    [BIT, parseExact],
    [BOOL, (text) => text === 't'],
    [JSON_TYPE, JSON.parse],
  ]);
  const config: ClientConfig = {
    fallback_application_name: 'mycelium',
    enableChannelBinding,
    types: { getTypeParser: (type: number) => parsers.get(type) ?? String },
    stream: () => {
      const socket = new Socket().once('close', () => sockets.delete(socket));
      sockets.add(socket);
      return socket;
    },
  };
  /** The index of the server that new connections go to. */
  let current = 0;
  const server = () => servers[current] as (typeof servers)[number];
  class Client extends pg.Client {
    readonly #server = server();

    constructor({ connectMs = CONNECT_MS }: ClientConfig & { connectMs?: number } = {}) {
      super({
        ...config,
        connectionTimeoutMillis: connectMs,
        connectionString: server().url,
      });
      this.on('error', ignore);
    }

    /** A pool always passes a callback, and does not catch exceptions. */
    override connect(callback?: unknown): never {
      try {
        secure(this, this.#server);
      } catch (error) {
        return process.nextTick(callback as () => void, error) as never;
      }
      return super.connect(callback as () => void) as never;
    }
  }
  const poolOf = (max: number, options = {}): Pool =>
    new pg.Pool({ Client, max, connectionTimeoutMillis: CONNECT_MS, ...options }).on(
      'error',
      ignore,
    );
  const probes = poolOf(1, { maxUses: 1, connectMs: PROBE_CONNECT_MS });
  const pools = [poolOf(OWN_MAX), poolOf(READERS_MAX), poolOf(1), probes] as const;
  const [own, readers, listeners] = pools;
  const idle = new Set<PoolClient>();
  for (const pool of [own, readers])
    pool
      .on('release', (_, client) => idle.add(client))
      .on('acquire', (client) => idle.delete(client))
      .on('remove', (client) => idle.delete(client));

  /** Only connections that were checked in the current generation are used. */
  let generation = 0;
  const generations = new WeakMap<PoolClient, number>();
  /** The connections without a pooler in between. */
  const direct = new WeakSet<PoolClient>();

  /** The `SERVER_RUN` of each connection to a primary, and of the newest one. */
  const runs = new WeakMap<PoolClient, string>();
  let primaryRun: string | undefined;
  let probing: Promise<void> | undefined;

  /** A host that is lost closes no connection, so only a new one can tell it from a slow server. */
  async function resultOf<Result>(client: PoolClient, statement: Promise<Result>): Promise<Result> {
    for (let leftMs = statementMs; leftMs > 0; leftMs -= PROBE_MS) {
      const result = await withTimeout(systemClock, Math.min(leftMs, PROBE_MS), statement);
      if (result !== undefined) return result;
      if (!runs.has(client)) continue;

      if (runs.get(client) !== primaryRun)
        throw new DatabaseFailure('the primary has changed or restarted', [CONNECTION_FAILURE]);
      probing ??= acquire(probes)
        .then((probe) => probe.release(), ignore)
        .finally(() => (probing = undefined));
    }
    throw new DatabaseFailure(`the server did not respond within ${statementMs} ms`, [
      STATEMENT_TIMEOUT,
    ]);
  }

  function foundPrimary(client: PoolClient, run: string): void {
    if (primaryRun !== undefined && run !== primaryRun) generations.set(client, ++generation);
    primaryRun = run;
    runs.set(client, run);
  }

  async function checkOut(pool: Pool): Promise<PoolClient> {
    const client = await pool.connect();
    if (generations.get(client) === generation) return client;
    if (generations.has(client)) {
      client.release(true);
      return checkOut(pool);
    }
    generations.set(client, generation);
    try {
      const sql = `SELECT current_setting('transaction_read_only') AS "readOnly", pg_backend_pid() AS pid, ${SERVER_RUN} AS run`;
      const [{ readOnly, pid, run }] = (await resultOf(client, client.query(sql))).rows;
      // A connection pooler reports a fake process ID to its clients.
      if (pid === backendPidOf(client)) direct.add(client);
      if (readOnly === 'off') foundPrimary(client, run);
      if (readOnly === 'off' || (acceptsStandby && servers.length === 1)) return client;
      throw new DatabaseFailure('the server is read-only, and keyed actors need the primary', [
        READ_ONLY,
      ]);
    } catch (error) {
      client.release(true);
      throw error;
    }
  }

  /** Tries each server once, starting with the one that worked last. */
  async function acquire(pool: Pool): Promise<PoolClient> {
    if (servers.length === 1) return checkOut(pool);

    const failures: string[] = [];
    const sqlStates: string[] = [];
    while (failures.length < servers.length) {
      const tried = current;
      try {
        return await checkOut(pool);
      } catch (error) {
        const cause: unknown = error instanceof AggregateError ? error.errors[0] : error;
        failures.push(`${servers[tried]?.host}: ${errorMessage(cause)}`);
        if (cause instanceof DatabaseFailure) sqlStates.push(...cause.sqlStates);
        if (current === tried) current = (tried + 1) % servers.length;
      }
    }
    throw new DatabaseFailure(failures.join('; '), sqlStates);
  }

  const isConnectionError = (error: unknown): boolean =>
    !(error instanceof pg.DatabaseError) || SERVER_CHANGED.test(error.code ?? '');

  /** Runs statements on one connection, which is closed if any of them fails. */
  async function withConnection<Result>(
    pool: Pool,
    work: (query: Query, client: PoolClient) => Promise<Result>,
    name?: string,
  ): Promise<Result> {
    const client = await acquire(pool);
    let pending: Promise<unknown> | undefined;
    const query: Query = async (sql, ...values) => {
      const text = sql.replaceAll('@.', `"${schema}".`);
      const statement =
        name && direct.has(client)
          ? client.query({ name, text, values })
          : client.query(text, values);
      pending = statement;
      return (
        await resultOf(
          client,
          statement.finally(() => (pending = undefined)),
        )
      ).rows;
    };
    try {
      const result = await work(query, client);
      client.release();
      return result;
    } catch (error) {
      if (isConnectionError(error)) generation++;
      if (pending && pool !== probes) void releaseWhenIdle(client, pending);
      else client.release(true);
      throw error;
    }
  }

  /**
   * A backend that is waiting for a lock or a standby does not notice that its connection was
   * closed, so the connection keeps its place in the pool while the server is working on it.
   * Cancelling the statement would confirm a commit that no standby has.
   */
  async function releaseWhenIdle(client: PoolClient, statement: Promise<unknown>): Promise<void> {
    const settled = Promise.allSettled([statement]);
    const sql = `SELECT FROM pg_stat_activity WHERE pid = $1 AND state <> 'idle'`;
    while (!closing.signal.aborted) {
      // If the probe fails, a new connection would fail too.
      const busy = await queryOn(probes)(sql, backendPidOf(client)).catch(ignore);
      if (busy?.length === 0 || (await withTimeout(systemClock, statementMs / 3, settled))) break;
    }
    client.release(true);
  }

  const queryOn =
    (pool: Pool): Query =>
    (sql, ...values) =>
      withConnection(pool, (query) => query(sql, ...values));
  const query = queryOn(own);

  const names = new Map<string, string>();
  const prepared: Query = (sql, ...values) => {
    if (!names.has(sql) && names.size < PREPARED_MAX) names.set(sql, `mesh${names.size}`);
    return withConnection(own, (query) => query(sql, ...values), names.get(sql));
  };

  const read: Query = async (sql, ...values) => {
    // This ends before a statement times out, so a server that stalls gets no additional work.
    const untilMs = systemClock.monotonicNow() + Math.min(REREAD_MS, statementMs / 2);
    for (;;) {
      try {
        return await queryOn(readers)(sql, ...values);
      } catch (error) {
        if (!isConnectionError(error) || systemClock.monotonicNow() > untilMs) throw error;
        await pause(systemClock, REREAD_PAUSE_MS, closing.signal);
        if (closing.signal.aborted) throw error;
      }
    }
  };

  let listening: AbortController | undefined;
  async function listen({ channels, lock, onPayload, onLock }: Listener) {
    listening = new AbortController();
    const signal = AbortSignal.any([closing.signal, listening.signal]);
    const listenOn = async (query: Query, client: PoolClient): Promise<'pooler' | 'outdated'> => {
      // A connection pooler cannot forward notifications.
      if (!direct.has(client)) return 'pooler';
      client.on('notification', ({ payload = '' }) => onPayload(payload));
      await query(channels.map((channel) => `LISTEN "${channel}"`).join(';'));
      // The lock of an earlier connection remains until the server notices that it was lost.
      const take = 'SELECT WHERE pg_try_advisory_lock(hashtextextended($1, 0))';
      let isLocked = false;
      while (!signal.aborted && generations.get(client) === generation) {
        if (isLocked) await query('');
        else if ((isLocked = (await query(take, lock)).length > 0)) {
          client.once('end', () => onLock(false));
          onLock(true);
        }
        await pause(systemClock, LISTEN_CHECK_MS, signal);
      }
      return 'outdated';
    };
    // Polling still finds new messages while no connection is listening.
    while (
      !signal.aborted &&
      (await withConnection(listeners, listenOn).catch(ignore)) !== 'pooler'
    )
      await pause(systemClock, LISTEN_CHECK_MS, signal);
  }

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
    prepared,
    read,
    writeSlowly: queryOn(readers),

    sendNow(sql) {
      for (const client of idle) client.query(sql.replaceAll('@.', `"${schema}".`)).catch(ignore);
    },

    exclusively: (work) =>
      withConnection(own, async (query) => {
        // The lock is transaction-scoped, so it works through a pooler. A paused process loses it.
        await query(`BEGIN ISOLATION LEVEL READ COMMITTED;
          SET LOCAL idle_in_transaction_session_timeout = ${CONNECT_MS};
          SET LOCAL lock_timeout = 0;
          SELECT pg_advisory_xact_lock(hashtext('mycelium ${schema}'))`);
        const result = await work(query);
        await query('COMMIT');
        return result;
      }),

    listen: (listener) => void listen(listener),

    unlisten() {
      listening?.abort();
      // The pools close idle connections. Until then, the next listener must not reuse this one.
      generation++;
    },

    notify(channel, payload) {
      hints.add(`${channel} ${payload}`);
      notifying ??= sendHints();
    },

    reconnect: () => void generation++,

    async close() {
      if (closing.signal.aborted) return;
      closing.abort();
      const end = () => Promise.allSettled(pools.map((pool) => pool.end()));
      await withTimeout(systemClock, CLOSE_MS, Promise.resolve(notifying).then(end));
      hints.clear();
      for (const socket of sockets) socket.destroy();
    },
  };
}

let loaded: typeof Pg | undefined;

/** Imports `pg` only once, because each import reads the package's folder, which a process may have lost access to. */
export async function loadPg() {
  try {
    return (loaded ??= (await import('pg')).default);
  } catch (cause) {
    if (!codeOf(cause)?.endsWith('MODULE_NOT_FOUND')) throw cause;
    throw clusterError(
      'MESH_ERR_CLUSTER_SETUP',
      'A PostgreSQL journal requires the `pg` package.',
      {
        cause,
        hint: 'Run `npm install pg`.',
      },
    );
  }
}
