/**
 * A journal in one SQLite file, with a write-ahead log, a sync on every commit and a single writer.
 * It is append-only, because a sequential insert costs a tenth as much as an update by key. The
 * file is compacted when three quarters of it is obsolete.
 */
import { crc32 } from 'node:zlib';
import type { Clock } from '../../../../machines/kernel/clock.ts';
import type { CodedError } from '../../../../machines/kernel/coded-error.ts';
import { catchingRejection } from '../../../../supervisor/callbacks.ts';
import {
  EVENT_IDS_MAX,
  QUARANTINED_MAX,
  journalError,
  type Journal,
  type JournalEntry,
  type JournalWrite,
  type QuarantinedRecord,
} from '../../../../supervisor/index.ts';
import { rootOf } from '../../../../supervisor/former-paths.ts';
import { isHead, partChanges, type Parts } from '../../../../supervisor/durable/parts.ts';
import type { LoggedWrite } from '../../../../supervisor/durable/step-log.ts';
import { typeHashesIn, withTypeHashes } from '../../../../supervisor/durable/type-hash.ts';
import { Database } from '../../../system/sqlite/database.ts';
import { Eraser } from './eraser.ts';
import { createSplitter, isTable, joinParts, partRows } from './stored-parts.ts';
import { fields } from '../../../../machines/kernel/unknown-keys.ts';
import { checkOptions } from '../../../system/check-options.ts';

/** Options for `openJournal`. */
export interface SqliteJournalOptions {
  /**
   * The file, which is created if missing. Its directory must exist. Use `:memory:` for a temporary
   * journal.
   */
  readonly path: string;
  readonly clock: Clock;
  /** The maximum file size in bytes. A commit that would exceed it is rejected. Default: 8 GiB. */
  readonly bytesMax?: number;
  /**
   * If set, a corrupt file is renamed and replaced with an empty one, and this function is called
   * with MESH_ERR_JOURNAL_CORRUPT. Default: the file is left in place, and opening throws that error.
   */
  readonly onCorrupt?: (error: CodedError) => void;
}

/**
 * Opens a SQLite journal. Throws MESH_ERR_JOURNAL_LOCKED if the file is already open elsewhere. Can
 * also throw MESH_ERR_JOURNAL_CORRUPT, MESH_ERR_JOURNAL_SCHEMA_NEWER or MESH_ERR_JOURNAL_UNAVAILABLE.
 */
export function openJournal(options: SqliteJournalOptions): Journal {
  checkOptions('openJournal', options, fields('path clock bytesMax onCorrupt'));
  const { path, clock, bytesMax = BYTES_MAX_DEFAULT } = options;
  const warn = (error: unknown): void =>
    process.emitWarning(error instanceof Error ? error : String(error));
  const onCorrupt = (error: CodedError): void =>
    catchingRejection(options.onCorrupt?.(error), warn);
  let isOpen = false;
  const db = new Database({
    path,
    applicationId: APPLICATION_ID,
    migrations: [SCHEMA],
    bytesMax,
    ...(options.onCorrupt && { quarantine: { clock, onCorrupt } }),
    error: (fault, message, more) => {
      // Corruption found while the file is in use only fails the current call.
      const isInUse = fault === 'corrupt' && isOpen;
      return journalError(CODES[isInUse ? 'unavailable' : fault], message, more);
    },
  });
  isOpen = true;
  try {
    return db.use(() => new SqliteJournal(db, path !== ':memory:'));
  } catch (error) {
    db.close();
    throw error;
  }
}

/**
 * Returns the database behind a journal from `openJournal`, so that other tables can share the
 * file.
 */
export const databaseOf = (journal: Journal): Database | undefined =>
  journal instanceof SqliteJournal ? journal.db : undefined;

/** Removes the bytes of the deleted actors from the file of a journal from `openJournal`. */
export function eraseDeleted(journal: Journal | undefined): void {
  if (journal instanceof SqliteJournal) journal.eraser?.request();
}

/** Quarantines entries of a journal from `openJournal`, and commits `writes` in the same transaction. */
export const replaceEntries = (
  journal: Journal,
  ...change: Parameters<SqliteJournal['replace']>
): void => (journal as SqliteJournal).replace(...change);

const CODES = {
  corrupt: 'MESH_ERR_JOURNAL_CORRUPT',
  locked: 'MESH_ERR_JOURNAL_LOCKED',
  foreign: 'MESH_ERR_JOURNAL_SCHEMA_NEWER',
  newer: 'MESH_ERR_JOURNAL_SCHEMA_NEWER',
  unavailable: 'MESH_ERR_JOURNAL_UNAVAILABLE',
} as const;

/** `Myj1` in ASCII. Identifies the file as an actor journal. */
const APPLICATION_ID = 0x4d796a31;

const SCHEMA = `
  CREATE TABLE journal (
    seq    INTEGER PRIMARY KEY,
    path   TEXT NOT NULL,
    kind   TEXT NOT NULL,
    record TEXT,
    ids    TEXT,
    crc    INTEGER NOT NULL
  ) STRICT;
  CREATE TABLE quarantine (
    seq    INTEGER PRIMARY KEY,
    path   TEXT NOT NULL,
    code   TEXT NOT NULL,
    at_ms  REAL NOT NULL,
    record TEXT NOT NULL,
    ids    TEXT NOT NULL
  ) STRICT;
`;

/** The parts of each path's newest record. The table is added when it is first needed. */
const PART_TABLE =
  'CREATE TABLE IF NOT EXISTS part (path TEXT, id TEXT, text TEXT, PRIMARY KEY (path, id))';

const BYTES_MAX_DEFAULT = 8 * 1024 ** 3;
/** The number of appends to wait after a failed compaction. */
const COMPACTION_RETRY_APPENDS = 1000;

/** One row, without its `seq`. */
interface Row {
  readonly path: string;
  readonly kind: 'write' | 'forget';
  readonly record: string | null;
  /** A JSON array of strings. */
  readonly ids: string | null;
  /** The CRC-32 of the other fields. */
  readonly crc: number;
  /** Set if `record` is a head that is being written. */
  parts?: Parts;
}

function rowOf(
  path: string,
  kind: Row['kind'],
  record: string | null = null,
  ids: string | null = null,
): Row {
  return { path, kind, record, ids, crc: crc32(`${path}\n${kind}\n${record ?? ''}\n${ids ?? ''}`) };
}

function writeRow({ path, record, split, ids, typeHashes, isForgotten }: LoggedWrite): Row {
  if (isForgotten) return rowOf(path, 'forget');
  const idsText = ids.length > 0 ? withTypeHashes(JSON.stringify(ids), typeHashes) : null;
  const row = rowOf(path, 'write', split?.head ?? record, idsText);
  if (split) row.parts = split.parts;
  return row;
}

const isIntact = ({ path, kind, record, ids, crc }: Row): boolean =>
  rowOf(path, kind, record, ids).crc === crc;

class SqliteJournal implements Journal {
  readonly db: Database;
  readonly createSplitter = createSplitter;
  /** Undefined for a journal in memory. */
  readonly eraser: Eraser | undefined;
  /** The paths that have parts. The reference to the last written ones must not keep them in memory. */
  readonly #parts = new Map<string, WeakRef<Parts> | undefined>();
  readonly #selectContent: ReturnType<Database['statement']>;
  #index = new JournalIndex();
  /** The sequence number of the newest row. */
  #seq = 0;
  /** The number of appends left before compaction is tried again. */
  #appendsToCompaction = 0;
  /** Caches the last row read. Rows never change, and starting an actor reads its row twice. */
  #lastRead: { readonly seq: number; readonly row: Row | undefined } | undefined;

  constructor(db: Database, isFile: boolean) {
    this.db = db;
    if (isFile) {
      db.pragma('secure_delete = ON');
      this.eraser = new Eraser(db, () => this.#index.hasObsoleteRows && this.#compact());
    }
    // Files created by older releases lack this index.
    db.exec('CREATE INDEX IF NOT EXISTS quarantine_path ON quarantine (path, seq)');
    // A restart reads every row, and SQLite returns arrays faster than objects.
    const all = db.statement('SELECT seq, path, kind, record, ids, crc FROM journal ORDER BY seq');
    this.#selectContent = db.statement('SELECT record, ids FROM journal WHERE seq = ?');
    for (const statement of [all, this.#selectContent]) statement.setReturnArrays(true);
    for (const { 0: seq, 1: path, 2: kind, 3: record, 4: ids, 5: crc } of all.iterate()) {
      const row = { path, kind, record, ids, crc } as Row;
      this.#seq = Number(seq);
      this.#index.add(this.#seq, row, isIntact(row));
    }

    if (!isTable(db, 'part')) return;
    for (const { path } of db.statement('SELECT DISTINCT path FROM part').all())
      this.#parts.set(path as string, undefined);
    // In a file that 0.4.0 has used, a head may be quarantined without its parts, which the path's next write deletes.
    const heads = `SELECT seq, path, record FROM quarantine WHERE record GLOB '{"format":2,"chars":*'`;
    for (const { seq, path, record } of db.statement(heads).all()) {
      const joined = joinParts(record as string, partRows(db, 'part', path as string));
      if (joined.isWhole)
        db.statement('UPDATE quarantine SET record = ? WHERE seq = ?').run(joined.record, seq ?? 0);
    }
  }

  load(path: string): JournalEntry | undefined {
    const entry = this.#stored(path);
    if (!entry || !isHead(entry.record)) return entry;
    const rows = this.db.use(() => partRows(this.db, 'part', path));
    const { record, isWhole } = joinParts(entry.record, rows);
    return { ...entry, record, isSound: entry.isSound && isWhole };
  }

  /** Like `load`, but without joining the parts. */
  #stored(path: string): JournalEntry | undefined {
    return this.db.use(() => {
      const live = this.#index.live.get(path);
      if (!live) return undefined;

      const ids: string[] = [];
      const typeHashes: number[] = [];
      for (const { seq } of live.idRows) {
        const row = this.#read(seq);
        const hashes = typeHashesIn(String(row?.ids));
        for (const [at, id] of idsOf(row).entries()) {
          ids.push(id);
          typeHashes.push(hashes[at] ?? 0);
        }
      }

      const record = this.#read(live.recordSeq)?.record ?? null;
      const entry = { record, ids, isSound: live.isSound };
      return typeHashes.some(Boolean) ? { ...entry, typeHashes } : entry;
    });
  }

  #read(seq: number): Row | undefined {
    if (this.#lastRead?.seq !== seq) {
      const values = this.#selectContent.get(seq);
      this.#lastRead = { seq, row: values && ({ record: values[0], ids: values[1] } as Row) };
    }
    return this.#lastRead.row;
  }

  paths(prefix = ''): string[] {
    const paths = prefix.includes('//') ? this.#index.notes : this.#index.live.keys();
    return this.db.use(() => [...paths].filter((path) => path.startsWith(prefix)));
  }

  commit(writes: readonly JournalWrite[]): void {
    this.#append(writes.map(writeRow));
  }

  forget(path: string): void {
    if (this.#index.live.has(path)) this.#append([rowOf(path, 'forget')]);
  }

  /** See `LoggingJournal.erase`. */
  erase(path: string): void {
    const { db } = this;
    const dead = `${rootOf(path)}//dead/${path}/`;
    const letters = this.paths(dead).filter((note) => !note.includes('/', dead.length));
    const notes = [...letters, `${rootOf(path)}//ended/${path}`];

    const stored = notes.filter((note) => this.#index.live.has(note));
    this.#append(
      stored.map((note) => rowOf(note, 'forget')),
      () => {
        // Keyed actors in the same file may have sent it events.
        for (const table of ['quarantine', 'mesh_dead_letter'].filter((name) => isTable(db, name)))
          db.statement(`DELETE FROM ${table} WHERE path = ?`).run(path);
      },
    );
    this.eraser?.request();
  }

  quarantine(path: string, code: string, atMs: number): void {
    this.replace([path], [], code, atMs);
  }

  replace(paths: readonly string[], writes: readonly JournalWrite[], code: string, atMs: number) {
    const present = paths.flatMap((path) => {
      const entry = this.load(path);
      return entry ? { path, entry } : [];
    });
    const rows = [...present.map(({ path }) => rowOf(path, 'forget')), ...writes.map(writeRow)];
    this.#append(rows, () => {
      for (const { path, entry } of present) this.#addToQuarantine(path, entry, code, atMs);
    });
  }

  restore(path: string, atMs: number): boolean {
    const sql = 'SELECT seq, record, ids FROM quarantine WHERE path = ? ORDER BY seq DESC LIMIT 1';
    const found = this.db.use(() => this.db.statement(sql).get(path));
    if (!found) return false;
    const present = this.load(path);
    const { seq, record, ids } = found as { seq: number; record: string; ids: string };
    const rows = [rowOf(path, 'forget'), rowOf(path, 'write', record, ids)];
    this.#append(rows, () => {
      this.db.statement('DELETE FROM quarantine WHERE seq = ?').run(seq);
      if (present) this.#addToQuarantine(path, present, 'replaced', atMs);
    });
    return true;
  }

  #addToQuarantine(path: string, { record, ids }: JournalEntry, code: string, atMs: number): void {
    this.db
      .statement('INSERT INTO quarantine (path, code, at_ms, record, ids) VALUES (?, ?, ?, ?, ?)')
      .run(path, code, atMs, record ?? '', JSON.stringify(ids));
    this.db
      .statement(
        `DELETE FROM quarantine WHERE path = ?1 AND seq NOT IN
          (SELECT seq FROM quarantine WHERE path = ?1 ORDER BY seq DESC LIMIT ?2)`,
      )
      .run(path, QUARANTINED_MAX);
  }

  quarantined(): readonly QuarantinedRecord[] {
    const sql = 'SELECT path, code, at_ms AS atMs, record FROM quarantine ORDER BY seq';
    return this.db.use(() =>
      this.db
        .statement(sql)
        .all()
        .map((row) => ({ ...row }) as unknown as QuarantinedRecord),
    );
  }

  close(): void {
    this.eraser?.close();
    this.db.close();
  }

  /** Writes the rows and runs `also` in one transaction. */
  #write(rows: Iterable<Row>, also?: () => void): void {
    this.db.transaction(() => {
      const insert = this.db.statement('INSERT INTO journal VALUES (?, ?, ?, ?, ?, ?)');
      let seq = this.#seq;
      for (const { path, kind, record, ids, crc } of rows)
        insert.run(++seq, path, kind, record, ids, crc);
      also?.();
    });
  }

  /** Replaces the stored parts of a path with those of its newest row. */
  #writeParts({ path, parts }: Row): void {
    const { db } = this;
    const known = this.#parts.get(path)?.deref();
    if (!known) db.exec(PART_TABLE);
    const stored = known ?? new Map(partRows(db, 'part', path).map((part) => [part.id, part]));

    const { added, removed } = partChanges(stored, parts);
    for (const id of removed)
      db.statement('DELETE FROM part WHERE path = ? AND id = ?').run(path, id);
    for (const { id, text } of added)
      db.statement('INSERT OR REPLACE INTO part VALUES (?, ?, ?)').run(path, id, text);
  }

  /** Updates the index only after the write has succeeded. */
  #append(rows: readonly Row[], also?: () => void): void {
    const newest = new Map<string, Row>();
    for (const row of rows)
      if (row.parts || this.#parts.has(row.path) || newest.has(row.path)) newest.set(row.path, row);
    this.#write(rows, () => {
      for (const row of newest.values()) this.#writeParts(row);
      also?.();
    });

    for (const { path, parts } of newest.values())
      if (parts) this.#parts.set(path, new WeakRef(parts));
      else this.#parts.delete(path);
    for (const row of rows) this.#index.add(++this.#seq, row, true);
    if (!this.#index.isWasteful || this.#appendsToCompaction-- > 0) return;
    try {
      this.#compact();
    } catch {
      // The commit itself succeeded. A full disk only delays compaction.
      this.#appendsToCompaction = COMPACTION_RETRY_APPENDS;
    }
  }

  /** Compacts the file: appends one row for each live path, then deletes all older rows. */
  #compact(): void {
    const index = new JournalIndex();
    const old = this.#seq;
    this.#write(this.#liveRows(index), () =>
      this.db.statement('DELETE FROM journal WHERE seq <= ?').run(old),
    );
    this.#index = index;
    this.#seq += index.live.size;
  }

  /** Loads one entry at a time, because all of them may not fit in memory. Adds each row to `index`. */
  *#liveRows(index: JournalIndex): Generator<Row> {
    let seq = this.#seq;
    for (const path of this.#index.live.keys()) {
      const entry = this.#stored(path);
      if (!entry) continue;
      const row = writeRow({ path, ...entry });
      index.add(++seq, row, entry.isSound);
      // Keep a corrupt entry marked as corrupt, so that its reader still detects it.
      yield entry.isSound ? row : { ...row, crc: row.crc === 0 ? 1 : 0 };
    }
  }
}

function idsOf(row: Row | undefined): string[] {
  if (typeof row?.ids !== 'string') return [];
  try {
    const ids: unknown = JSON.parse(row.ids);
    return Array.isArray(ids) ? (ids as string[]) : [];
  } catch {
    // The row also fails its checksum, so the entry is reported as damaged.
    return [];
  }
}

interface Live {
  recordSeq: number;
  chars: number;
  idRows: { readonly seq: number; readonly count: number }[];
  idCount: number;
  isSound: boolean;
}

/** Smaller files are not worth compacting. */
const ROWS_MIN = 20_000;
const CHARS_MIN = 16 * 1024 * 1024;
/** The file may grow to this multiple of its live data. */
const WASTE_FACTOR = 4;

/** Tracks the live rows: each path's newest record, and the rows that hold its newest event IDs. */
class JournalIndex {
  readonly live = new Map<string, Live>();
  /** The live paths with `//`, in the same order, so that listing them does not visit every actor. */
  readonly notes = new Set<string>();
  #rows = 0;
  #chars = 0;
  #liveRows = 0;
  #liveChars = 0;

  get hasObsoleteRows(): boolean {
    return this.#rows > this.live.size;
  }

  /** Whether most of the file is obsolete. */
  get isWasteful(): boolean {
    return (
      this.#rows > Math.max(ROWS_MIN, WASTE_FACTOR * this.#liveRows) ||
      this.#chars > Math.max(CHARS_MIN, WASTE_FACTOR * this.#liveChars)
    );
  }

  add(seq: number, row: Row, isSound: boolean): void {
    const { path, kind } = row;
    const chars = (row.record?.length ?? 0) + (row.ids?.length ?? 0);
    this.#rows++;
    this.#chars += chars;
    const known = this.live.get(path);
    if (known) {
      this.#liveRows -= 1 + known.idRows.length;
      this.#liveChars -= known.chars;
    }
    // The kind of a corrupt row is unknown, so treat it as a write that marks the entry as corrupt.
    if (kind === 'forget' && isSound) {
      this.live.delete(path);
      this.notes.delete(path);
      return;
    }

    if (!known && path.includes('//')) this.notes.add(path);
    const live = known ?? { recordSeq: 0, chars: 0, idRows: [], idCount: 0, isSound: true };
    live.recordSeq = seq;
    live.chars = chars;
    live.isSound &&= isSound;
    if (row.ids !== null) this.#addIds(live, seq, row.ids);
    this.live.set(path, live);
    this.#liveRows += 1 + live.idRows.length;
    this.#liveChars += live.chars;
  }

  /** Drops rows whose IDs are all older than the newest EVENT_IDS_MAX. */
  #addIds(live: Live, seq: number, ids: string): void {
    const count = idCountOf(ids);
    live.idRows.push({ seq, count });
    live.idCount += count;
    let [oldest] = live.idRows;
    while (oldest && live.idCount - oldest.count >= EVENT_IDS_MAX) {
      live.idRows.shift();
      live.idCount -= oldest.count;
      [oldest] = live.idRows;
    }
  }
}

/** Counts the commas between strings. This is safe because JSON escapes quotes inside a string. */
function idCountOf(ids: string): number {
  let count = 1;
  for (let at = ids.indexOf('","'); at >= 0; at = ids.indexOf('","', at + 3)) count++;
  return count;
}
