/** The options of a journal in PostgreSQL. Loads neither `pg` nor the protocol. */
import { clusterError } from '../../../supervisor/cluster/errors.ts';

export interface PostgresJournalOptions {
  /** `postgres://USER:PASSWORD@HOST:PORT/DATABASE`, with the parameters that `pg` knows. There is no default. */
  readonly url: string;
  /** Holds the tables; made where it is missing. Default `mesh`. */
  readonly schema?: string;
  /** How long a process may be silent before others take over its actors. Default 10 000, at least 500. */
  readonly leaseMs?: number;
  /**
   * A name that this process has again after a restart, and no other has. It then takes over from its predecessor at once,
   * not after the lease. Default: `MESH_SLOT`, which `mesh` sets; without it, none.
   */
  readonly name?: string | undefined;
  /** False for a process that sends, asks and reads, but runs no keyed actor. Default true. */
  readonly owns?: boolean;
}

/** For the option `journal` of `startTree`, which connects. */
export interface PostgresJournal extends Required<PostgresJournalOptions> {
  readonly type: 'postgres';
}

const isPostgresUrl = (text: unknown): boolean =>
  typeof text === 'string' && /^postgres(ql)?:\/\/./i.test(text);

/**
 * The long form of `journal: 'postgres://…'`. Throws MESH_ERR_CLUSTER_SETUP.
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
  ...unknown
}: PostgresJournalOptions): PostgresJournal {
  // No message repeats a value: the URL holds a password.
  const demand = (holds: boolean, rule: string): void => {
    if (!holds) throw clusterError('MESH_ERR_CLUSTER_SETUP', `The journal was refused: ${rule}.`);
  };
  demand(isPostgresUrl(url), 'url must start with postgres:// and name a server');
  demand(/^[a-z_][a-z\d_]{0,39}$/.test(schema), 'schema must be 1 to 40 of a-z, 0-9 and _');
  demand(Number.isFinite(leaseMs) && leaseMs >= 500, 'leaseMs must be a number of at least 500');
  const isName = typeof name === 'string' && /^\P{Cc}{1,200}$/u.test(name);
  demand(name === undefined || isName, 'name must be a string of 1 to 200 characters');
  demand(typeof owns === 'boolean', 'owns must be true or false');
  for (const field of Object.keys(unknown)) demand(false, `there is no option ${field}`);
  return { type: 'postgres', url, schema, leaseMs, name, owns };
}
