/**
 * Opens every SQLite file in the same way: private from creation, checked, migrated, with a
 * write-ahead log and a sync on every commit. The caller supplies the tables and the error codes.
 */
import {
  accessSync,
  chmodSync,
  closeSync,
  constants,
  existsSync,
  fsyncSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { dirname } from 'node:path';
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { CodedError, type CodedErrorOptions } from '../../../machines/kernel/coded-error.ts';
import { sqlite } from './driver.ts';

/** `foreign`: the file belongs to another program. `newer`: a newer version wrote it. */
export type DatabaseFault = 'corrupt' | 'locked' | 'foreign' | 'newer' | 'unavailable';

export interface DatabaseOptions {
  /**
   * The file, which is created with mode 0600 if missing. Its directory must exist. Use `:memory:`
   * for a temporary database.
   */
  readonly path: string;
  /**
   * Four ASCII characters as a number, which distinguish this database from other programs'
   * databases.
   */
  readonly applicationId: number;
  /** The SQL for each schema version. The first entry creates the tables of version 1. */
  readonly migrations: readonly string[];
  /**
   * Lets several programs use the file, each waiting up to `timeoutMs` for a lock. Default:
   * exclusive access.
   */
  readonly shared?: { readonly timeoutMs: number };
  /** The maximum file size. A commit that would exceed it is rejected. */
  readonly bytesMax?: number;
  /** Whether to check the integrity of all pages on opening. Default: true. */
  readonly isChecked?: boolean;
  /** Whether `shrink` can release free pages. Default: false. */
  readonly isShrinkable?: boolean;
  /**
   * If the file is corrupt on opening, renames it and calls `onCorrupt`. Unless that throws, a new
   * file is created. Default: the file is left in place, and opening fails.
   */
  readonly quarantine?: { readonly clock: Clock; readonly onCorrupt: (error: CodedError) => void };
  readonly error: (fault: DatabaseFault, message: string, options: CodedErrorOptions) => CodedError;
}

/** Primary result codes; https://sqlite.org/rescode.html */
export const SQLITE = { busy: 5, ioError: 10, corrupt: 11, notADatabase: 26 } as const;

/** A writer that was just killed may still hold its lock. */
const LOCK_TIMEOUT_MS = 250;
/** The number of attempts to enable the write-ahead log while another process is doing the same. */
const WAL_TRIES = 50;
const WAL_PAUSE_MS = 20;
const CHECKPOINT_PAGES = 10_000;
const WAL_BYTES_KEPT_MAX = 64 * 1024 * 1024;
/** SQLite's default. */
const PAGE_BYTES = 4096;
/** 32 MiB, which blocks the writer for tens of milliseconds. */
const SHRINK_PAGES_MAX = 8192;
/** A larger file from an older version is not rewritten at start-up. */
const VACUUM_PAGES_MAX = 65_536;
const INCREMENTAL = 2;

/** An integrity check found invalid data. This counts as `corrupt`. */
export class UnsoundFile extends Error {}

export class Database {
  readonly #options: DatabaseOptions;
  readonly #statements = new Map<string, StatementSync>();
  #connection!: DatabaseSync;
  #checkpointTimer: NodeJS.Timeout | undefined;

  /** A rejected file is left unchanged. */
  constructor(options: DatabaseOptions) {
    this.#options = options;
    try {
      this.#openOrReplace();
    } catch (error) {
      throw this.#coded(error);
    }
  }

  get isOpen(): boolean {
    return this.#connection.isOpen;
  }

  /** See `deferCheckpoints`. */
  get defersCheckpoints(): boolean {
    return this.use(() => this.pragma('wal_autocheckpoint')) === 0;
  }

  get isTransaction(): boolean {
    return this.#connection.isTransaction;
  }

  /**
   * Runs `work`, converting SQLite and file system errors to coded errors. Programming errors pass
   * through unchanged.
   */
  use<Result>(work: () => Result): Result {
    if (!this.isOpen)
      throw this.#error('unavailable', `Cannot use ${this.#options.path}: the database is closed.`);
    try {
      return work();
    } catch (error) {
      throw this.#coded(error);
    }
  }

  /**
   * Like `use`, but atomic. The write lock is taken at the start, so two writers cannot act on the
   * same read.
   */
  transaction<Result>(work: () => Result): Result {
    return this.use(() => this.#transact(work));
  }

  /**
   * Returns a cached prepared statement. This method, `exec`, `pragma` and `shrink` may be called only inside `use`
   * or `transaction`.
   */
  statement(sql: string): StatementSync {
    let statement = this.#statements.get(sql);
    if (statement === undefined) {
      statement = this.#connection.prepare(sql);
      // Allow passing a whole record to a statement that uses only some of its fields.
      statement.setAllowUnknownNamedParameters(true);
      this.#statements.set(sql, statement);
    }
    return statement;
  }

  exec(sql: string): void {
    this.#connection.exec(sql);
  }

  /**
   * Registers `listener` as a SQL function for this connection's statements and temporary triggers.
   */
  define(name: string, listener: (...texts: string[]) => void): void {
    this.#connection.function(name, { varargs: true }, (...values) => {
      listener(...values.map(String));
      return null;
    });
  }

  /**
   * Runs a PRAGMA and returns its value. It is not cached, because many PRAGMAs take effect when
   * they are prepared.
   */
  pragma(name: string): unknown {
    return Object.values(this.#connection.prepare(`PRAGMA ${name}`).get() ?? {})[0];
  }

  /** Returns free pages to the file system if they make up more than a quarter of the file. */
  shrink(): void {
    if (4 * Number(this.pragma('freelist_count')) > Number(this.pragma('page_count')))
      this.exec(`PRAGMA incremental_vacuum(${SHRINK_PAGES_MAX})`);
  }

  /** Lets the write-ahead log of an exclusive database grow for this long, so that it can be copied. */
  deferCheckpoints(forMs: number): void {
    const setPages = (pages: number) =>
      this.use(() => this.pragma(`wal_autocheckpoint = ${pages}`));
    setPages(0);
    clearTimeout(this.#checkpointTimer);
    this.#checkpointTimer = setTimeout(setPages, forMs, CHECKPOINT_PAGES).unref();
  }

  /** Idempotent. */
  close(): void {
    clearTimeout(this.#checkpointTimer);
    this.#statements.clear();
    if (this.isOpen) this.use(() => this.#connection.close());
  }

  #openOrReplace(): void {
    const { path, quarantine, error } = this.#options;
    try {
      this.#open();
    } catch (cause) {
      if (quarantine === undefined || !isCorruption(cause)) throw cause;
      const movedTo = `${path}.corrupt-${quarantine.clock.now()}`;
      for (const suffix of ['', '-wal', '-shm'])
        if (existsSync(path + suffix)) renameSync(path + suffix, movedTo + suffix);
      const message = `The database ${path} is damaged. It was renamed to ${movedTo}.`;
      quarantine.onCorrupt(
        error('corrupt', message, { cause, details: { path, keptAt: movedTo } }),
      );
      this.#open();
    }
  }

  #open(): void {
    const { path, shared, bytesMax, isShrinkable = false } = this.#options;
    if (path !== ':memory:') makePrivate(path);
    this.#connection = new (sqlite().DatabaseSync)(path, {
      timeout: shared?.timeoutMs ?? LOCK_TIMEOUT_MS,
    });
    try {
      // Set this before enabling the write-ahead log, which then needs no shared memory.
      if (!shared) this.exec('PRAGMA locking_mode = EXCLUSIVE');
      this.#check();
      if (isShrinkable) this.#makeShrinkable();
      if (path !== ':memory:') this.#switchToWal(shared ? WAL_TRIES : 1);
      this.exec('PRAGMA synchronous = FULL');
      if (!shared)
        this.exec(
          `PRAGMA wal_autocheckpoint = ${CHECKPOINT_PAGES}; PRAGMA journal_size_limit = ${WAL_BYTES_KEPT_MAX}`,
        );
      if (bytesMax !== undefined)
        this.exec(`PRAGMA max_page_count = ${Math.ceil(bytesMax / PAGE_BYTES)}`);
      this.#migrate();
    } catch (error) {
      this.#connection.close();
      throw error;
    }
  }

  #check(): void {
    const { path, applicationId, migrations, isChecked = true } = this.#options;
    const version = Number(this.pragma('user_version'));
    const owner = Number(this.pragma('application_id'));
    if (owner !== applicationId && this.pragma('schema_version') !== 0)
      throw this.#error(
        'foreign',
        `Cannot open ${path}: the database belongs to another program (application ID ${owner}).`,
      );
    if (version > migrations.length)
      throw this.#error(
        'newer',
        `Cannot open ${path}: it has schema ${version}, but this version supports only schema ${migrations.length}.`,
      );
    const verdict = isChecked ? String(this.pragma('quick_check(1)')) : 'ok';
    if (verdict !== 'ok') throw new UnsoundFile(verdict);
  }

  /** This setting takes effect only on a file without tables or a log, or after a VACUUM. */
  #makeShrinkable(): void {
    if (this.pragma('auto_vacuum') === INCREMENTAL) return;
    this.exec(`PRAGMA auto_vacuum = ${INCREMENTAL}`);
    const isOld = this.pragma('schema_version') !== 0;
    if (isOld && Number(this.pragma('page_count')) <= VACUUM_PAGES_MAX) this.exec('VACUUM');
  }

  /** Retries, because SQLite ignores the busy timeout when it switches the journal mode. */
  #switchToWal(tries: number): void {
    for (let attempt = 1; ; attempt++) {
      try {
        if (this.pragma('journal_mode = WAL') === 'wal') return;
        throw this.#error(
          'unavailable',
          `Cannot open ${this.#options.path}: the file system does not support a write-ahead log.`,
        );
      } catch (error) {
        if (sqliteCodeOf(error) !== SQLITE.busy || attempt === tries) throw error;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, WAL_PAUSE_MS);
      }
    }
  }

  #migrate(): void {
    const { path, applicationId, migrations } = this.#options;
    const found = Number(this.pragma('user_version'));
    if (found === migrations.length) return;
    if (found > 0 && path !== ':memory:') this.#saveCopy(`${path}.v${found}`);
    this.#transact(() => {
      // Another process may have migrated the file while this one waited for the lock.
      const from = Number(this.pragma('user_version'));
      if (from > migrations.length) this.#check();
      for (const step of migrations.slice(from)) this.exec(step);
      this.exec(`PRAGMA application_id = ${applicationId}`);
      this.exec(`PRAGMA user_version = ${migrations.length}`);
    });
  }

  /** Atomically saves a copy of the file as it was before the migration. */
  #saveCopy(path: string): void {
    if (existsSync(path)) return;
    const partial = `${path}.${process.pid}.tmp`;
    rmSync(partial, { force: true });
    makePrivate(partial);
    try {
      this.#connection.prepare('VACUUM INTO ?').run(partial);
      renameSync(partial, path);
    } finally {
      rmSync(partial, { force: true });
    }
  }

  #transact<Result>(work: () => Result): Result {
    this.exec('BEGIN IMMEDIATE');
    try {
      const result = work();
      this.exec('COMMIT');
      return result;
    } catch (error) {
      // SQLite has already rolled back if the disk was full or failed.
      if (this.isTransaction) this.exec('ROLLBACK');
      throw error;
    }
  }

  #coded(error: unknown): unknown {
    const { path, shared } = this.#options;
    if (error instanceof CodedError) return error;
    if (isCorruption(error))
      return this.#error('corrupt', `The database ${path} has damaged pages.`, error);
    if (!shared && sqliteCodeOf(error) === SQLITE.busy)
      return this.#error('locked', `Cannot open ${path}: another program has it open.`, error);
    if (!(error instanceof Error && 'code' in error)) return error;
    return this.#error('unavailable', `Cannot use ${path}: ${error.message}.`, error);
  }

  #error(fault: DatabaseFault, message: string, cause?: unknown): CodedError {
    return this.#options.error(fault, message, { cause, details: { path: this.#options.path } });
  }
}

/** Returns the primary result code of a SQLite error, and undefined for any other error. */
export function sqliteCodeOf(error: unknown): number | undefined {
  if (!(error instanceof Error) || !('errcode' in error)) return undefined;
  // The upper bytes are the extended code.
  return typeof error.errcode === 'number' ? error.errcode & 0xff : undefined;
}

/** Whether the error means that the file is corrupt. */
export function isCorruption(error: unknown): boolean {
  const code = sqliteCodeOf(error);
  return error instanceof UnsoundFile || code === SQLITE.corrupt || code === SQLITE.notADatabase;
}

/**
 * Makes the file private before SQLite writes to it, since -wal and -shm inherit its mode. For a
 * new file, also syncs the directory.
 */
function makePrivate(path: string): void {
  const isNew = statSync(path, { throwIfNoEntry: false })?.isFile() !== true;
  // Closing any descriptor of an existing file would release the locks that this process holds on it.
  if (isNew) closeSync(openSync(path, 'a', 0o600));
  else accessSync(path, constants.W_OK);
  if ((statSync(path).mode & 0o077) !== 0) chmodSync(path, 0o600);
  if (!isNew) return;
  const folder = openSync(dirname(path), 'r');
  try {
    fsyncSync(folder);
  } finally {
    closeSync(folder);
  }
}
