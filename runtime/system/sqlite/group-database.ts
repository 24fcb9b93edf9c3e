/**
 * A single-writer SQLite file with group commit. Syncing a commit costs as much as writing hundreds
 * of rows, so all writes requested in one event loop turn share a commit.
 */
import type { SQLInputValue, SQLOutputValue } from 'node:sqlite';
import { Database, sqliteCodeOf, type DatabaseOptions } from './database.ts';
import { databaseError } from './errors.ts';

export interface GroupDatabaseOptions extends Omit<DatabaseOptions, 'error' | 'shared'> {
  /** The page cache size in bytes. Default: 16 MiB. */
  readonly cacheBytes?: number;
}

interface Job {
  readonly work: () => unknown;
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: unknown) => void;
  outcome?: PromiseSettledResult<unknown>;
}

/**
 * The maximum number of writes per group. More would delay the first writer and block the event
 * loop.
 */
const GROUP_MAX = 512;
/** Large enough for an index of 100,000 IDs. */
const CACHE_BYTES_DEFAULT = 16 * 1024 * 1024;

const CODES = {
  corrupt: 'MESH_ERR_DATABASE_CORRUPT',
  locked: 'MESH_ERR_DATABASE_LOCKED',
  foreign: 'MESH_ERR_DATABASE_SCHEMA_NEWER',
  newer: 'MESH_ERR_DATABASE_SCHEMA_NEWER',
  unavailable: 'MESH_ERR_DATABASE_UNAVAILABLE',
} as const;

export class GroupDatabase extends Database {
  readonly #afterCommit: (() => void)[] = [];
  #waiting: Job[] = [];
  #isScheduled = false;

  /** Opens, checks and migrates the file. Throws MESH_ERR_DATABASE_*. */
  constructor({ cacheBytes = CACHE_BYTES_DEFAULT, ...file }: GroupDatabaseOptions) {
    super({
      ...file,
      isShrinkable: true,
      error: (fault, ...rest) => databaseError(CODES[fault], ...rest),
    });
    this.exec(`PRAGMA cache_size = -${cacheBytes / 1024}`);
  }

  /**
   * Runs `work` in a shared transaction, and resolves once that is on disk. If `work` throws, only
   * its own changes are rolled back and its promise rejects. If the commit fails, the whole group
   * rejects.
   */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller's result.
  write<Result>(work: () => Result): Promise<Result> {
    return new Promise<Result>((resolve, reject) => {
      this.#waiting.push({ work, resolve: resolve as (value: unknown) => void, reject });
      if (this.#isScheduled) return;
      this.#isScheduled = true;
      setImmediate(() => this.#flush());
    });
  }

  /** Reads committed data. Queued writes are not visible. */
  read<Result>(work: () => Result): Result {
    return this.use(work);
  }

  get(sql: string, ...values: SQLInputValue[]): Record<string, unknown> | undefined {
    return this.statement(sql).get(...values);
  }

  /** Write a bound limit as `LIMIT +?`. With a bare parameter, SQLite prepares the statement again on every run. */
  all(sql: string, ...values: SQLInputValue[]): Record<string, unknown>[] {
    return this.statement(sql).all(...values);
  }

  /**
   * Returns rows as arrays, which takes a third of the time for many small rows. Do not use it with
   * SQL that `get` or `all` also runs.
   */
  lists(sql: string, ...values: SQLInputValue[]): readonly (readonly SQLOutputValue[])[] {
    const statement = this.statement(sql);
    statement.setReturnArrays(true);
    return statement.all(...values) as unknown as SQLOutputValue[][];
  }

  /** Returns the number of changed rows. */
  run(sql: string, ...values: SQLInputValue[]): number {
    return Number(this.statement(sql).run(...values).changes);
  }

  /**
   * Call this inside `write`. `act` runs once the group is on disk, before its promises resolve.
   * This is how a peer's outbox learns of a post, and `mesh msg tail` of a new message
   * (gossip/store/peer-store.sqlite.ts), so nothing is sent or shown that a crash could undo.
   */
  afterCommit(act: () => void): void {
    this.#afterCommit.push(act);
  }

  /** Commits the queued writes, then closes. Idempotent. */
  override close(): void {
    while (this.#waiting.length > 0) this.#flush();
    super.close();
  }

  #flush(): void {
    const group = this.#waiting.splice(0, GROUP_MAX);
    this.#isScheduled = this.#waiting.length > 0;
    if (this.#isScheduled) setImmediate(() => this.#flush());
    if (group.length === 0) return;
    this.#afterCommit.length = 0;
    try {
      this.transaction(() => {
        for (const job of group) job.outcome = this.attempt(job.work);
      });
    } catch (error) {
      for (const { reject } of group) reject(error);
      return;
    }
    for (const act of this.#afterCommit.splice(0)) act();
    for (const { outcome, resolve, reject } of group)
      if (outcome?.status === 'rejected') reject(outcome.reason);
      else resolve(outcome?.value);
  }

  /** Call this inside `write`. A SQLite error fails the whole group. Any other error undoes only `work`. */
  attempt<Result>(work: () => Result): PromiseSettledResult<Result> {
    let outcome: PromiseSettledResult<Result>;
    this.exec('SAVEPOINT job');
    const callbackCount = this.#afterCommit.length;
    try {
      outcome = { status: 'fulfilled', value: work() };
    } catch (error) {
      if (!this.isTransaction || sqliteCodeOf(error) !== undefined) throw error;
      this.exec('ROLLBACK TO job');
      this.#afterCommit.length = callbackCount;
      outcome = { status: 'rejected', reason: error };
    }
    this.exec('RELEASE job');
    return outcome;
  }
}
