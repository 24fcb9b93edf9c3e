/** Options for a PostgreSQL journal. This module loads neither `pg` nor the cluster protocol. */
import { suggestionFor } from '../../../../machines/kernel/unknown-keys.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';

export interface PostgresJournalOptions {
  /**
   * `postgres://USER:PASSWORD@HOST:PORT/DATABASE`, with any parameters that `pg` supports.
   * Required.
   */
  readonly url: string;
  /** The schema that holds the tables. It is created if missing. Default: `mesh`. */
  readonly schema?: string;
  /**
   * How long a process may be unreachable before others take over its actors, in milliseconds.
   * Default: 10,000. Minimum: 500.
   */
  readonly leaseMs?: number;
  /**
   * A unique process name that stays the same across restarts. With a name, a restarted process
   * takes over from its predecessor immediately instead of waiting for the lease to expire.
   * Default: `MESH_SLOT` (which `mesh` sets), or none.
   */
  readonly name?: string | undefined;
  /**
   * Set to false for a process that sends, asks and reads, but runs no keyed actors. Default: true.
   */
  readonly owns?: boolean;
  /**
   * After this many milliseconds without work, the process leaves the cluster and disconnects, so that
   * a serverless database can pause. It rejoins when it sends an event, when a timer is due, and once
   * an hour. Default: never. Minimum: 500.
   */
  readonly idleMs?: number | undefined;
}

/** A value for the `journal` option of `startTree`, which opens the connection. */
export interface PostgresJournal
  extends Required<Omit<PostgresJournalOptions, 'idleMs'>>, Pick<PostgresJournalOptions, 'idleMs'> {
  readonly type: 'postgres';
}

const isPostgresUrl = (text: unknown): boolean =>
  typeof text === 'string' && /^postgres(ql)?:\/\/./i.test(text);

/**
 * Configures a PostgreSQL journal. This is the long form of `journal: 'postgres://…'`. Throws
 * MESH_ERR_CLUSTER_SETUP for invalid options.
 *
 * @example
 * await startTree(shop, { journal: postgresJournal({ url, owns: false }) });
 */
export function postgresJournal({
  url,
  schema = 'mesh',
  leaseMs = 10_000,
  name = process.env['MESH_SLOT'] || undefined,
  owns = true,
  idleMs,
  ...unknown
}: PostgresJournalOptions): PostgresJournal {
  // Messages never include the values, because the URL contains a password.
  const check = (isValid: boolean, rule: string): void => {
    if (!isValid) throw clusterError('MESH_ERR_CLUSTER_SETUP', `Invalid journal options: ${rule}.`);
  };
  check(isPostgresUrl(url), 'url must start with postgres:// and specify a server');
  check(
    /^[a-z_][a-z\d_]{0,39}$/.test(schema),
    'schema must be 1 to 40 characters from a-z, 0-9 and _',
  );
  check(Number.isFinite(leaseMs) && leaseMs >= 500, 'leaseMs must be a number of at least 500');
  const isName = typeof name === 'string' && /^\P{Cc}{1,200}$/u.test(name);
  check(name === undefined || isName, 'name must be a string of 1 to 200 characters');
  check(typeof owns === 'boolean', 'owns must be true or false');
  const isIdleTime = typeof idleMs === 'number' && idleMs >= 500;
  check(idleMs === undefined || isIdleTime, 'idleMs must be a number of at least 500');
  const names = ['url', 'schema', 'leaseMs', 'name', 'owns', 'idleMs'];
  for (const field of Object.keys(unknown))
    check(false, `there is no option ${field}${suggestionFor(field, names)}`);
  return { type: 'postgres', url, schema, leaseMs, name, owns, ...(idleMs && { idleMs }) };
}

/**
 * Returns the database that a journal's location refers to. Every URL counts as PostgreSQL, so that
 * a misspelt scheme is rejected, instead of being treated as a file path and logged with its password.
 */
export const storageType = (location: string): 'sqlite' | 'postgres' =>
  location.includes('://') ? 'postgres' : 'sqlite';
