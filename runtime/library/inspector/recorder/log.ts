import type { LogRow } from '../ui/wire.types.ts';
import type { OpenRow } from './actor-table.ts';
import { LOG_ROWS_MAX, Ring } from './ring.ts';

/** A bounded log that tracks which rows have not been sent yet. */
export class Log {
  readonly #rows = new Ring<LogRow>(LOG_ROWS_MAX);
  #seq = 0;
  #sentSeq = 0;

  get hasFresh(): boolean {
    return this.#seq > this.#sentSeq;
  }

  /** The sequence number of the newest row. */
  get seq(): number {
    return this.#seq;
  }

  /** Appends a row. Its state and guard can be filled in while `isOpen` returns true. */
  write(row: Omit<LogRow, 'seq'>): OpenRow {
    // The row is numbered in place, because a copy would be made for every event.
    const numbered = row as OpenRow;
    numbered.seq = ++this.#seq;
    this.#rows.push(numbered);
    return numbered;
  }

  isOpen({ seq }: LogRow): boolean {
    return seq > this.#sentSeq;
  }

  all(): LogRow[] {
    return this.#rows.toArray();
  }

  takeFresh(): LogRow[] {
    const fresh = this.#rows.newest(this.#seq - this.#sentSeq);
    this.#sentSeq = this.#seq;
    return fresh;
  }
}
