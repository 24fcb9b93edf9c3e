/**
 * Removes the bytes of deleted rows from a SQLite file. `secure_delete` overwrites what a deletion frees,
 * but the write-ahead log still has the old pages, and a page keeps stale copies of rows that have moved
 * out of it. Only a rewrite of the file removes those.
 */
import { CodedError } from '../../../../machines/kernel/coded-error.ts';
import type { Database } from '../../../system/sqlite/database.ts';

/** A file of this size is rewritten in about a tenth of a second, during which no actor runs. */
const RUNNING_BYTES_MAX = 32 * 1024 ** 2;
/** A program that stops can spare a few seconds. */
const CLOSING_BYTES_MAX = 1024 ** 3;
/** Erasing may take this share of the time, once it has used BURST_MS. */
const TIME_SHARE = 0.02;
const BURST_MS = 250;
/** The pause after a failure, or while a backup reads the file. */
const RETRY_MS = 5000;

export class Eraser {
  readonly #db: Database;
  readonly #compact: () => void;
  /** When the time that erasing has taken is back within its share. */
  #repaidAtMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #needsRewrite = false;

  /** `compact` deletes the obsolete rows. */
  constructor(db: Database, compact: () => void) {
    this.#db = db;
    this.#compact = compact;
  }

  /** Call this after the commit of a deletion. It erases at once, unless deletions are frequent. */
  request(): void {
    this.#needsRewrite = true;
    if (this.#timer) return;

    const startMs = performance.now();
    const waitMs = this.#repaidAtMs - startMs - BURST_MS / TIME_SHARE;
    if (waitMs > 0) return this.#postpone(waitMs);
    if (this.#db.defersCheckpoints || !this.#erase(RUNNING_BYTES_MAX)) this.#postpone(RETRY_MS);
    const tookMs = performance.now() - startMs;
    this.#repaidAtMs = Math.max(this.#repaidAtMs, startMs) + tookMs / TIME_SHARE;
  }

  close(): void {
    clearTimeout(this.#timer);
    if (this.#needsRewrite) this.#erase(CLOSING_BYTES_MAX);
    this.#needsRewrite = false;
  }

  #postpone(ms: number): void {
    const resume = (): void => {
      this.#timer = undefined;
      if (this.#db.isOpen) this.request();
    };
    this.#timer = setTimeout(resume, ms).unref();
  }

  /** Returns false if the disk is full or fails. The deletion is committed, and must not fail with it. */
  #erase(bytesMax: number): boolean {
    const db = this.#db;
    try {
      db.use(() => {
        this.#compact();
        const fits = Number(db.pragma('page_count')) * Number(db.pragma('page_size')) <= bytesMax;
        try {
          if (fits) db.exec('VACUUM');
        } finally {
          db.pragma('wal_checkpoint(TRUNCATE)');
        }
        this.#needsRewrite = !fits;
      });
      return true;
    } catch (error) {
      if (error instanceof CodedError) return false;
      throw error;
    }
  }
}
