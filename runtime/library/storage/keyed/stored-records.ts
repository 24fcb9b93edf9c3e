/** Reads the records of all durable actors, keyed or not, without changing, migrating or locking their journal. */
import { constants, copyFileSync, existsSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { once } from '../../../../supervisor/keyed/loop.ts';
import { journalError } from '../../../../supervisor/index.ts';
import { isHead } from '../../../../supervisor/durable/parts.ts';
import { isTable, joinParts, partRows } from '../journal/stored-parts.ts';
import { wholeRecord } from './checksum.ts';
import { connectTo } from '../postgres/connections.postgres.ts';
import { recordReader } from '../postgres/parts.postgres.ts';
import {
  postgresJournal,
  storageType,
  type PostgresJournal,
} from '../postgres/postgres-journal.ts';

export interface StoredRecord {
  readonly path: string;
  readonly record: string;
}

/** The maximum number of rows fetched at a time. */
const PAGE_ROWS = 200;
/** The number of attempts to copy a file that a running program keeps changing. */
const COPIES_MAX = 5;

/**
 * `journal` is the path of a SQLite file, or a PostgreSQL journal as for `startTree`. Throws
 * MESH_ERR_JOURNAL_UNAVAILABLE, MESH_ERR_CLUSTER_UNAVAILABLE or MESH_ERR_CLUSTER_SETUP.
 */
export function storedRecords(
  journal: string | PostgresJournal,
): AsyncIterable<StoredRecord> | Iterable<StoredRecord> {
  if (typeof journal !== 'string') return inPostgres(journal);
  return storageType(journal) === 'postgres'
    ? inPostgres(postgresJournal({ url: journal }))
    : inSqlite(journal);
}

async function* inPostgres({ url, schema }: PostgresJournal): AsyncGenerator<StoredRecord> {
  const connections = await connectTo(url, schema, { acceptsStandby: true });
  const next = `SELECT path, record FROM @.mesh_actor WHERE path > $1 AND record IS NOT NULL ORDER BY path LIMIT ${PAGE_ROWS}`;
  const readRecords = recordReader(connections.read);
  try {
    for (let last: string | undefined = ''; last !== undefined;) {
      const after: string = last;
      const rows = await once('Reading the stored actors', () =>
        readRecords<StoredRecord>((page) => [page(next, 'path'), after]),
      );
      for (const [{ path, record }, parts] of rows)
        yield { path, record: wholeRecord(record, parts) as string };
      last = rows.at(-1)?.[0].path;
    }
  } finally {
    await connections.close();
  }
}

/**
 * Reads a copy, because a running program locks its file and even a read-only connection creates
 * files next to it.
 */
function* inSqlite(path: string): Generator<StoredRecord> {
  const folder = mkdtempSync(join(tmpdir(), 'mesh-check-'));
  try {
    using db = new DatabaseSync(copyTo(join(folder, 'journal'), path));
    const rowsOf = (sql: string) =>
      db.prepare(sql).iterate() as Iterable<unknown> as Iterable<StoredRecord>;
    const reader = { statement: (sql: string) => db.prepare(sql) };

    const newest = `SELECT path, record FROM journal WHERE seq IN (SELECT max(seq) FROM journal GROUP BY path)
      AND record IS NOT NULL AND instr(path, '//') = 0`;
    for (const row of rowsOf(newest)) {
      const joined =
        isHead(row.record) && joinParts(row.record, partRows(reader, 'part', row.path));
      yield joined ? { path: row.path, record: joined.record } : row;
    }

    if (!isTable(reader, 'mesh_actor')) return;
    for (const row of rowsOf('SELECT path, record FROM mesh_actor WHERE record IS NOT NULL')) {
      const record = wholeRecord(row.record, () => partRows(reader, 'mesh_part', row.path));
      yield { path: row.path, record: record as string };
    }
  } catch (cause) {
    throw journalError(
      'MESH_ERR_JOURNAL_UNAVAILABLE',
      `Reading the journal ${path} failed: ${errorMessage(cause)}.`,
      {
        cause,
        hint: 'Check that the file is a journal, that you can read it, and that a copy fits in the temporary directory.',
      },
    );
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * The copies of the file and its write-ahead log are consistent only if no checkpoint changed the
 * file in between.
 */
function copyTo(copy: string, path: string): string {
  const changedAt = (): bigint => statSync(path, { bigint: true }).mtimeNs;
  for (let attempt = 0; attempt < COPIES_MAX; attempt++) {
    const before = changedAt();
    rmSync(`${copy}-wal`, { force: true });
    copyFileSync(path, copy, constants.COPYFILE_FICLONE);
    if (existsSync(`${path}-wal`))
      copyFileSync(`${path}-wal`, `${copy}-wal`, constants.COPYFILE_FICLONE);
    if (changedAt() === before) return copy;
  }
  throw new Error(`it changed during each of ${COPIES_MAX} attempts to copy it`);
}
