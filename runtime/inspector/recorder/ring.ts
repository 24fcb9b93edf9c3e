/** Log lines that are kept; at 5,000 events a second, four seconds. */
export const LOG_ROWS_MAX = 20_000;
/** Steps of a watched actor. */
export const STEPS_MAX = 300;
/** Steps of every other machine: enough to see how it got where it is. */
export const UNWATCHED_STEPS_MAX = 10;
/** How often viewers are told what changed. */
export const DELTA_PERIOD_MS = 100;
/** The newest items, in order; an older one gives way to each new one once it is full. */
export class Ring<Item> {
  readonly #items: Item[] = [];
  readonly #max: number;
  /** Place of the oldest, once it is full. */
  #from = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get size(): number {
    return this.#items.length;
  }

  push(item: Item): void {
    if (this.#items.length < this.#max) {
      this.#items.push(item);
      return;
    }
    this.#items[this.#from] = item;
    this.#from = (this.#from + 1) % this.#max;
  }

  /** Oldest first. */
  toArray(): Item[] {
    return [...this.#items.slice(this.#from), ...this.#items.slice(0, this.#from)];
  }

  /** Returns up to `count` of the newest items, oldest first. */
  newest(count: number): Item[] {
    if (count <= this.#from) return this.#items.slice(this.#from - count, this.#from);
    const older = this.#items.slice(Math.max(this.#from, this.#items.length + this.#from - count));
    return older.concat(this.#items.slice(0, this.#from));
  }

  clear(): void {
    this.#items.length = 0;
    this.#from = 0;
  }
}
