/**
 * Stores app tallies on this server: at five-minute resolution for two days, then hourly for five
 * weeks.
 */
import type { Clock } from '../../../machines/kernel/clock.ts';
import { Database } from '../../system/sqlite/database.ts';
import { databaseError } from '../../system/sqlite/errors.ts';
import { sumOf, type Addend, type Tally } from './tally.ts';
import { RETENTION_MS } from './usage-control.ts';

export const FINE_MS = 300_000;
export const HOUR_MS = 3_600_000;
const FINE_RETENTION_MS = 48 * HOUR_MS;
/**
 * Beyond this size, the oldest data is dropped. An app takes 0.3 MB, or up to 7 MB with thousands
 * of visitors around the clock.
 */
const BYTES_MAX = 256 * 1024 * 1024;
/** A backup may be reading the file. */
const BUSY_TIMEOUT_MS = 100;
/** `MUSE` in ASCII. */
const APPLICATION_ID = 0x4d_55_53_45;

const MIGRATIONS = [
  `CREATE TABLE tallies (
     atMs INTEGER NOT NULL, app TEXT NOT NULL, counts TEXT NOT NULL, visitors BLOB NOT NULL,
     PRIMARY KEY (app, atMs)
   ) STRICT;
   CREATE INDEX fine ON tallies (atMs) WHERE atMs % ${HOUR_MS} <> 0;`,
];

type Row = { app: string; atMs: number; counts: string; visitors: Uint8Array };

const floor = (atMs: number, stepMs: number): number => atMs - (atMs % stepMs);

/** The start of the tally period that contains this time. */
export const tallyStartOf = (atMs: number, nowMs: number): number =>
  floor(atMs, atMs < nowMs - FINE_RETENTION_MS ? HOUR_MS : FINE_MS);

const tallyIn = ({ counts, visitors }: Row): Addend =>
  Object.assign(JSON.parse(counts) as Addend, {
    visitors: new Uint32Array(visitors.slice().buffer),
  });

export interface TalliesOptions {
  readonly path: string;
  readonly clock: Clock;
  /** Called after a damaged file was quarantined. */
  readonly onCorrupt: (error: Error) => void;
  /** Default: 256 MiB. */
  readonly bytesMax?: number;
}

/** All methods throw MESH_ERR_DATABASE_UNAVAILABLE. */
export class Tallies {
  readonly #database: Database;
  readonly #bytesMax: number;

  constructor({ path, clock, onCorrupt, bytesMax = BYTES_MAX }: TalliesOptions) {
    this.#bytesMax = bytesMax;
    const database = new Database({
      path,
      applicationId: APPLICATION_ID,
      migrations: MIGRATIONS,
      shared: { timeoutMs: BUSY_TIMEOUT_MS },
      isShrinkable: true,
      quarantine: { clock, onCorrupt },
      error: (_, message, options) =>
        databaseError('MESH_ERR_DATABASE_UNAVAILABLE', message, options),
    });
    // A power failure may lose the last few minutes, but no request waits for a disk sync.
    database.use(() => database.exec('PRAGMA synchronous = NORMAL'));
    this.#database = database;
  }

  /** Adds to each app's tally for the period that contains `atMs`. */
  add(atMs: number, tallies: Iterable<readonly [string, Tally]>): void {
    this.#database.transaction(() => {
      for (const [app, tally] of tallies) this.#add(app, floor(atMs, FINE_MS), tally);
    });
  }

  /**
   * Returns one tally per period. A stored tally that starts earlier but overlaps the first period
   * is included.
   */
  read(app: string, startsMs: readonly number[], nowMs: number): Tally[] {
    const periods = startsMs.map((): Addend[] => []);
    const fromMs = tallyStartOf(startsMs[0] ?? 0, nowMs);
    const sql = 'SELECT * FROM tallies WHERE app = ? AND atMs >= ? ORDER BY atMs';
    let at = 0;
    for (const row of this.#rows(sql, app, fromMs)) {
      while (row.atMs >= (startsMs[at + 1] ?? Infinity)) at++;
      periods[at]?.push(tallyIn(row));
    }
    return periods.map(sumOf);
  }

  apps(): readonly string[] {
    return this.#rows('SELECT DISTINCT app FROM tallies').map(({ app }) => app);
  }

  /** Deletes the tallies that ended by `untilMs`, by default all. */
  forget(app: string, untilMs = Infinity): void {
    this.#run('DELETE FROM tallies WHERE app = ? AND atMs + ? <= ?', app, FINE_MS, untilMs);
  }

  /**
   * Merges the five-minute tallies of one hour that is two days old. Returns false if there was
   * none.
   */
  joinHour(nowMs: number): boolean {
    const fine = `FROM tallies WHERE atMs % ${HOUR_MS} <> 0 AND atMs < ?`;
    const untilMs = floor(nowMs - FINE_RETENTION_MS, HOUR_MS);
    const [oldest] = this.#rows(`SELECT atMs ${fine} ORDER BY atMs LIMIT 1`, untilMs);
    if (oldest === undefined) return false;
    const hourMs = floor(oldest.atMs, HOUR_MS);
    this.#database.transaction(() => {
      const rows = this.#rows(`DELETE ${fine} RETURNING *`, hourMs + HOUR_MS);
      for (const [app, own] of Map.groupBy(rows, (row) => row.app))
        this.#add(app, hourMs, sumOf(own.map(tallyIn)));
    });
    return true;
  }

  /** Deletes expired tallies, then the oldest ones until the database is within its size limit. */
  prune(nowMs: number): void {
    const database = this.#database;
    const bytes = (): number =>
      (Number(database.pragma('page_count')) - Number(database.pragma('freelist_count'))) *
      Number(database.pragma('page_size'));
    let fromMs = floor(nowMs - RETENTION_MS, HOUR_MS);
    do {
      this.#run('DELETE FROM tallies WHERE atMs < ?', fromMs);
      fromMs += 24 * HOUR_MS;
    } while (fromMs < nowMs && database.use(bytes) > this.#bytesMax);
    database.use(() => database.shrink());
  }

  close(): void {
    this.#database.close();
  }

  #add(app: string, atMs: number, more: Tally): void {
    const [row] = this.#rows('SELECT * FROM tallies WHERE app = ? AND atMs = ?', app, atMs);
    const { visitors, ...counts } = row ? sumOf([tallyIn(row), more]) : more;
    // Omit zero fields, which are read back as zero.
    const nonZero = Object.entries(counts).filter(([, value]) => [value].flat().some(Boolean));
    const text = JSON.stringify(Object.fromEntries(nonZero));
    const hashes = Buffer.from(Uint32Array.from(visitors).buffer);
    const sql = "REPLACE INTO tallies VALUES (?, ?, ?, coalesce(?, x''))";
    this.#run(sql, atMs, app, text, hashes);
  }

  #rows(sql: string, ...values: (string | number)[]): Row[] {
    return this.#database.use(() => this.#database.statement(sql).all(...values) as Row[]);
  }

  #run(sql: string, ...values: (string | number | Uint8Array)[]): void {
    this.#database.use(() => this.#database.statement(sql).run(...values));
  }
}
