import type { SQLInputValue } from 'node:sqlite';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { Database as SqliteDatabase } from '../../system/sqlite/database.ts';
import { BUSY_TIMEOUT_MS } from './limits.ts';
import { APPLICATION_ID, MIGRATIONS } from './schema.ts';

export type Parameters = Readonly<Record<string, SQLInputValue>>;

const CODES = {
  corrupt: 'MESH_ERR_FABRIC_CORRUPT',
  newer: 'MESH_ERR_FABRIC_SCHEMA_NEWER',
  foreign: 'MESH_ERR_FABRIC_UNAVAILABLE',
  locked: 'MESH_ERR_FABRIC_UNAVAILABLE',
  unavailable: 'MESH_ERR_FABRIC_UNAVAILABLE',
} as const;

const CHANGED_ROWS = { INSERT: ['NEW'], UPDATE: ['OLD', 'NEW'], DELETE: ['OLD'] };

/**
 * The control plane's database, which several processes may share. A corrupt file is renamed, and
 * opening it fails.
 */
export class Database extends SqliteDatabase {
  readonly #upserts = new Map<string, string>();
  #isSyncing = true;

  constructor(path: string, clock: Clock) {
    const onCorrupt = (error: Error): never => {
      throw error;
    };
    super({
      path,
      applicationId: APPLICATION_ID,
      migrations: MIGRATIONS,
      shared: { timeoutMs: BUSY_TIMEOUT_MS },
      quarantine: { clock, onCorrupt },
      error: (fault, message, options) => {
        const hint = fault === 'foreign' && { hint: 'Use a different state directory.' };
        return fabricError(CODES[fault], message, { ...options, ...hint });
      },
    });
  }

  get<Row>(sql: string, parameters: Parameters = {}): Row | undefined {
    const row = this.use(() => this.statement(sql).get(parameters));
    return row && ({ ...row } as Row);
  }

  all<Row>(sql: string, parameters: Parameters = {}): Row[] {
    return this.use(() => this.statement(sql).all(parameters)).map((row) => ({ ...row }) as Row);
  }

  /** Returns the number of changed rows. */
  run(sql: string, parameters: Parameters = {}): number {
    return this.use(() => Number(this.statement(sql).run(parameters).changes));
  }

  /**
   * Inserts or updates a row. Each field is a column. Nested values are stored as JSON, and missing
   * fields as NULL.
   */
  put(table: string, record: object): void {
    const values = Object.entries(record).map(([field, value]) => [
      field,
      typeof value === 'object' && value !== null ? JSON.stringify(value) : value,
    ]);
    this.run(this.#upserts.get(table) ?? this.#upsert(table), Object.fromEntries(values));
  }

  #upsert(table: string): string {
    const columns = this.all<{ name: string; pk: number }>(`PRAGMA table_info(${table})`);
    const names = columns.map(({ name }) => name);
    const keys = columns.filter(({ pk }) => pk > 0).map(({ name }) => name);
    const updates = columns.filter(({ pk }) => pk === 0).map(({ name }) => `${name} = :${name}`);
    const sql = `INSERT INTO ${table} (${names.join()}) VALUES (:${names.join(', :')})
      ON CONFLICT (${keys.join()}) DO UPDATE SET ${updates.join()}`;
    this.#upserts.set(table, sql);
    return sql;
  }

  /** Runs one transaction. Once it returns, this and all earlier writes survive a power loss. */
  write<Result>(work: () => Result, isSynced = true): Result {
    // With a write-ahead log, NORMAL skips the sync on each commit but preserves commit order.
    if (isSynced !== this.#isSyncing)
      this.use(() => this.exec(`PRAGMA synchronous = ${isSynced ? 'FULL' : 'NORMAL'}`));
    this.#isSyncing = isSynced;
    return this.transaction(work);
  }

  /** Like `write`, but the transaction is only guaranteed to survive a process crash. */
  writeUnsynced<Result>(work: () => Result): Result {
    return this.write(work, false);
  }

  /** Runs several reads against one consistent snapshot. */
  read<Result>(work: () => Result): Result {
    this.run('BEGIN');
    try {
      return work();
    } finally {
      if (this.isTransaction) this.run('COMMIT');
    }
  }

  /**
   * Calls `listener` for each app whose rows in these tables are changed by this connection, even
   * if the change is rolled back.
   */
  onAppChanged(tables: readonly string[], listener: (app: string, table: string) => void): void {
    this.use(() => {
      this.define('appChanged', listener);
      for (const table of tables)
        for (const [event, rows] of Object.entries(CHANGED_ROWS))
          this.exec(`CREATE TEMP TRIGGER tell${event}${table} AFTER ${event} ON main.${table}
            BEGIN SELECT ${rows.map((row) => `appChanged(${row}.app, '${table}')`).join()}; END`);
    });
  }

  /** A number that changes when another connection has committed. */
  foreignCommits(): number {
    return this.get<{ data_version: number }>('PRAGMA data_version')?.data_version ?? 0;
  }
}

/** Opens the database for the duration of `work`. */
export function withDatabase<Result>(
  path: string,
  clock: Clock,
  work: (db: Database) => Result,
): Result {
  const db = new Database(path, clock);
  try {
    return work(db);
  } finally {
    db.close();
  }
}
