/** The most log rows kept. This is four seconds' worth at 5,000 events per second. */
export const LOG_ROWS_MAX = 20_000;
/** The steps kept for a watched actor. */
export const STEPS_MAX = 300;
/** The steps kept for every other actor, enough to show how it reached its state. */
export const UNWATCHED_STEPS_MAX = 10;
/** How often changes are sent to viewers. */
export const DELTA_PERIOD_MS = 100;
/** A ring buffer. Once it is full, each new item replaces the oldest. */
export class Ring<Item> {
  readonly #items: Item[] = [];
  readonly #max: number;
  /** The index of the oldest item once the buffer is full. */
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
