/**
 * Stores a Coordinator's history in one SQLite file that several processes can share. A
 * compare-and-swap is one transaction. Acknowledged writes are on disk (WAL, synchronous FULL).
 */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { SQLInputValue } from 'node:sqlite';
import { DELIVERIES_MAX, type History } from '../../../actors/coordinator/ports/history.ts';
import { messageOf, historyError } from '../../../machines/coordinator/errors.ts';
import { decodeLatest, encodeLatest } from '../../../machines/coordinator/transition.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { isDigest, type Digest } from '../../../machines/kernel/ids.ts';
import { Database, SQLITE, isCorruption, sqliteCodeOf } from '../../system/sqlite/database.ts';
import { Watchers, checkedContent, compareLatest, digestOf, unavailable } from './content.ts';

/** How long a writer waits for another writer's transaction, which normally takes milliseconds. */
const BUSY_TIMEOUT_MS = 5_000;
/** How often the store polls for commits by other processes. */
const POLL_MS = 100;
/** "MeHi", so that another program's database is not mistaken for a history. */
const APPLICATION_ID = 0x4d654869;
const SCHEMA = `
  CREATE TABLE IF NOT EXISTS content (
    kind TEXT NOT NULL, digest TEXT NOT NULL, bytes BLOB NOT NULL,
    PRIMARY KEY (kind, digest)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS latest (
    id INTEGER PRIMARY KEY CHECK (id = 1), record BLOB NOT NULL
  ) STRICT;
  CREATE TABLE IF NOT EXISTS delivery (
    sequence INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL UNIQUE, bytes BLOB NOT NULL
  ) STRICT;
`;

export interface SqliteHistoryOptions {
  readonly path: string;
  readonly clock: Clock;
}

/** Opens or creates the file (0600). Throws MESH_ERR_HISTORY_UNAVAILABLE. */
export function createSqliteHistory({ path, clock }: SqliteHistoryOptions): History {
  let database = openHistory(path);
  let identity = identityOf(path);
  let [opened, isClosed] = [1, false];
  /**
   * Runs `work` after checking that the open file is still the one at the path. SQLite keeps a
   * deleted or replaced file open, and writes to it would be lost.
   */
  const use = <Result>(work: () => Result): Result => {
    try {
      if (isClosed) throw new Error('The history is closed.');
      const found = identityOf(path);
      if (!database.isOpen || found !== identity) {
        database.close();
        database = openHistory(path);
        identity = found;
        opened++;
      }
      return work();
    } catch (error) {
      const cause = error instanceof CodedError ? error.cause : error;
      // Reopen next time, because SQLite would keep damaged pages cached after the file is
      // repaired.
      if (isCorruption(cause) || sqliteCodeOf(cause) === SQLITE.ioError) database.close();
      throw unavailable(`Accessing the history ${path}`, error);
    }
  };
  const write = <Result>(work: () => Result): Result => use(() => database.transaction(work));
  const run = (sql: string, ...values: SQLInputValue[]) => database.statement(sql).run(...values);
  const watchers = new Watchers();
  let timer: unknown;
  let seen = '';

  const poll = (): void => {
    try {
      // `data_version` is per connection, so include the number of the connection.
      const version = use(() => `${opened}:${String(database.pragma('data_version'))}`);
      if (version !== seen) watchers.changed();
      seen = version;
      timer = watchers.size === 0 ? undefined : clock.setTimeout(poll, POLL_MS);
    } catch (error) {
      timer = undefined;
      watchers.fail(messageOf(error));
    }
  };
  const stopPolling = (): void => {
    clock.clearTimeout(timer);
    timer = undefined;
  };

  return {
    put: async (kind, bytes) => {
      const digest = digestOf(kind, bytes);
      // Writing intact content repairs a damaged row.
      const sql =
        'INSERT INTO content (kind, digest, bytes) VALUES (?, ?, ?) ' +
        'ON CONFLICT DO UPDATE SET bytes = excluded.bytes WHERE bytes <> excluded.bytes';
      use(() => run(sql, kind, digest, bytes));
      return digest;
    },
    get: async (kind, digest) => {
      const sql = 'SELECT bytes FROM content WHERE kind = ? AND digest = ?';
      const row = use(() => database.statement(sql).get(kind, digest));
      return checkedContent(kind, digest, bytesOf(row?.['bytes']));
    },
    saveDelivery: async (id, bytes) => {
      digestOf('deliveries', bytes);
      write(() => {
        run('INSERT OR REPLACE INTO delivery (id, bytes) VALUES (?, ?)', id, bytes);
        const newest = 'SELECT sequence FROM delivery ORDER BY sequence DESC LIMIT ?';
        run(`DELETE FROM delivery WHERE sequence NOT IN (${newest})`, DELIVERIES_MAX);
      });
    },
    deliveries: async () => {
      const sql = 'SELECT id, bytes FROM delivery ORDER BY sequence DESC';
      const rows = use(() => database.statement(sql).all());
      return rows.map((row) => ({ id: row['id'] as Digest, bytes: row['bytes'] as Uint8Array }));
    },
    dropDelivery: async (id) => void use(() => run('DELETE FROM delivery WHERE id = ?', id)),
    latest: async () => {
      const bytes = use(() => latestBytes(database));
      return bytes === undefined ? null : decodeLatest(bytes);
    },
    async compareAndSwap(expected, next) {
      try {
        const { isExpected, found } = write(() => {
          const before = compareLatest(expected, latestBytes(database));
          if (before.isExpected)
            run('INSERT OR REPLACE INTO latest VALUES (1, ?)', encodeLatest(next));
          return before;
        });
        if (!isExpected) return { type: 'mismatch', found };
      } catch (cause) {
        return {
          type: 'unavailable',
          cause: unavailable(`Updating the latest transition in ${path}`, cause),
        };
      }
      watchers.changed();
      return { type: 'swapped' };
    },
    watch(listener) {
      const stop = watchers.add(listener);
      timer ??= clock.setTimeout(poll, POLL_MS);
      return () => {
        stop();
        if (watchers.size === 0) stopPolling();
      };
    },
    close: async () => {
      watchers.clear();
      stopPolling();
      isClosed = true;
      database.close();
    },
  };
}

/** Throws ENOENT for a deleted file, because recreating it would yield an empty history. */
function identityOf(path: string): string {
  const { dev, ino } = statSync(path, { bigint: true });
  return `${dev}:${ino}`;
}

function openHistory(path: string): Database {
  try {
    const database = new Database({
      path,
      applicationId: APPLICATION_ID,
      migrations: [SCHEMA],
      shared: { timeoutMs: BUSY_TIMEOUT_MS },
      // Skip the integrity check. The content is signed, and damaged rows are restored
      // individually.
      isChecked: false,
      error: (fault, message, { cause }) =>
        fault === 'foreign' || fault === 'newer'
          ? historyError('MESH_ERR_HISTORY_UNAVAILABLE', message, {
              hint: 'Specify another file, or upgrade to the version that wrote this one.',
            })
          : historyError('MESH_ERR_HISTORY_UNAVAILABLE', message, { cause }),
    });
    importFiles(database, dirname(path));
    return database;
  } catch (cause) {
    throw unavailable(`Opening the history ${path}`, cause);
  }
}

/**
 * Imports, once, the files that the store `fs` of 0.1.0 kept in the same directory:
 * `manifests/SHA256`, `policies/SHA256`, `transitions/SHA256`, `transitions/latest` and
 * `deliveries/ID`. The files are left in place.
 */
function importFiles(database: Database, folder: string): void {
  const latest = join(folder, 'transitions', 'latest');
  if (!existsSync(latest) || latestBytes(database) !== undefined) return;
  const filesOf = (kind: string): (readonly [name: string, bytes: Uint8Array])[] =>
    existsSync(join(folder, kind))
      ? readdirSync(join(folder, kind))
          .filter(isDigest)
          .map((name) => [name, readFileSync(join(folder, kind, name))])
      : [];
  database.transaction(() => {
    const content = database.statement('INSERT OR REPLACE INTO content VALUES (?, ?, ?)');
    for (const kind of ['manifests', 'policies', 'transitions'])
      for (const [name, bytes] of filesOf(kind)) content.run(kind, name, bytes);
    const delivery = database.statement('INSERT OR IGNORE INTO delivery (id, bytes) VALUES (?, ?)');
    for (const [name, bytes] of filesOf('deliveries')) delivery.run(name, bytes);
    database.statement('INSERT INTO latest VALUES (1, ?)').run(readFileSync(latest));
  });
}

const latestBytes = (database: Database): Uint8Array | undefined =>
  bytesOf(database.statement('SELECT record FROM latest WHERE id = 1').get()?.['record']);

const bytesOf = (value: unknown): Uint8Array | undefined =>
  value instanceof Uint8Array ? value : undefined;
