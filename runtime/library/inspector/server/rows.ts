import type { ActorRow, LogRow } from '../ui/wire.types.ts';
import { LOG_ROWS_MAX, Ring } from '../recorder/ring.ts';
import type { Delta } from '../recorder/recorder.ts';

/** The most deltas kept for viewers that reconnect, which is ten seconds' worth. */
const DELTAS_MAX = 100;

/** The server thread's copy of the recorder's rows. */
export class Rows {
  readonly #actors = new Map<string, ActorRow>();
  readonly #log = new Ring<LogRow>(LOG_ROWS_MAX);
  readonly #deltas = new Ring<Delta>(DELTAS_MAX);
  cursor = 0;
  ended: readonly ActorRow[] = [];

  apply(delta: Delta, isAll: boolean): void {
    if (isAll) {
      this.#actors.clear();
      this.#log.clear();
      this.#deltas.clear();
    } else this.#deltas.push(delta);
    for (const row of delta.actors) this.#actors.set(row.path, row);
    for (const path of delta.gone) this.#actors.delete(path);
    for (const row of delta.log) this.#log.push(row);
    this.cursor = delta.cursor;
    this.ended = delta.ended ?? this.ended;
  }

  actors(): ActorRow[] {
    return [...this.#actors.values()];
  }

  log(): LogRow[] {
    return this.#log.toArray();
  }

  /** Returns the deltas after a cursor, or undefined if some have been evicted. */
  since(cursor: number): Delta[] | undefined {
    if (cursor === this.cursor) return [];
    const missed = this.#deltas.toArray().filter((delta) => delta.cursor > cursor);
    return missed[0]?.cursor === cursor + 1 ? missed : undefined;
  }
}
