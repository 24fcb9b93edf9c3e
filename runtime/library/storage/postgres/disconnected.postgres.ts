/**
 * Evicts the processes whose connection has closed. Such a process must be seen twice without its
 * advisory lock, with the same lease and at least `RECONNECT_MS` apart. PostgreSQL does not record
 * when a connection closed, so the wait cannot begin before the first of these reads.
 */
import { pause, type Clock } from '../../../../machines/kernel/clock.ts';
import { TAKES_COMMANDS } from '../../../../supervisor/keyed/admin/operations-store.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { SERVER_RUN, type Query } from './connections.postgres.ts';

/**
 * A live process renews its lease as soon as its connection closes. It has this long to do so before a
 * starting process evicts it.
 */
const RECONNECT_MS = 250;

const IS_GONE = `CASE WHEN versions ->> '${TAKES_COMMANDS}' = ${SERVER_RUN}
  THEN pg_try_advisory_xact_lock_shared(hashtextextended($1 || inbox, 0)) END`;
const LEASE = `node || ' ' || extract(epoch FROM lease_until)`;

/** A process holds the advisory lock whose name is this prefix followed by its inbox. */
export const lockPrefixOf = (schema: string): string => `mycelium ${schema} `;

export class Disconnected {
  readonly #query: Query;
  readonly #lockPrefix: string;
  readonly #clock: Clock;
  /** The wait that `beginWait` has begun, and the leases to which it applies. */
  #wait: { readonly leases: readonly string[]; readonly ended: Promise<unknown> } | undefined;

  constructor(query: Query, schema: string, clock: Clock = systemClock) {
    this.#query = query;
    this.#clock = clock;
    this.#lockPrefix = lockPrefixOf(schema);
  }

  /** Begins the wait of the next `evict`, so that it overlaps the rest of this process's start. It writes nothing. */
  async beginWait(): Promise<void> {
    // If this fails, `evict` does all the waiting.
    const leases = await this.#leases().catch(() => []);
    if (leases.length === 0) return;

    // A wait that ends during an outage does not count, because nobody could have renewed a lease.
    const ended = pause(this.#clock, RECONNECT_MS).then(() => this.#query('SELECT'));
    // `evict` passes the error on, and its caller then starts over.
    ended.catch(() => {});
    this.#wait = { leases, ended };
  }

  /** See `ClusterStore.evictDisconnected`. */
  async evict(): Promise<string[]> {
    const wait = this.#wait;
    this.#wait = undefined;
    const leases = await this.#leases();
    if (leases.length === 0) return [];

    if (wait && leases.every((lease) => wait.leases.includes(lease))) await wait.ended;
    else await pause(this.#clock, RECONNECT_MS);

    const rows = await this.#query<{ name: string }>(
      `DELETE FROM @.mesh_node WHERE node IN (SELECT node FROM @.mesh_node
        WHERE ${LEASE} = ANY ($2::text[]) AND ${IS_GONE} FOR UPDATE SKIP LOCKED) RETURNING name`,
      this.#lockPrefix,
      leases,
    );
    return rows.map(({ name }) => name);
  }

  async #leases(): Promise<string[]> {
    const sql = `SELECT ${LEASE} AS lease FROM @.mesh_node WHERE ${IS_GONE}`;
    const rows = await this.#query<{ lease: string }>(sql, this.#lockPrefix);
    return rows.map(({ lease }) => lease);
  }
}
