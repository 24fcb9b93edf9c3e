/**
 * A FIFO queue with constant-time operations. It fills no arrays while it holds at most one item.
 */
export class Fifo<T> {
  /** The oldest item, if it was pushed onto an empty queue. */
  #only: T | undefined = undefined;
  #in: T[] = [];
  #out: (T | undefined)[] = [];
  #at = 0;
  #size = 0;

  get isEmpty(): boolean {
    return this.#size === 0;
  }

  get size(): number {
    return this.#size;
  }

  push(item: T): void {
    if (this.#size++ === 0) this.#only = item;
    else this.#in.push(item);
  }

  shift(): T | undefined {
    if (this.#size === 0) return undefined;
    this.#size--;
    const only = this.#only;
    if (only === undefined) return this.#next();
    this.#only = undefined;
    return only;
  }

  #next(): T | undefined {
    if (this.#at === this.#out.length) {
      this.#out = this.#in;
      this.#in = [];
      this.#at = 0;
    }
    const item = this.#out[this.#at];
    // Release the item for garbage collection, and the array too once the queue is empty.
    this.#out[this.#at++] = undefined;
    if (this.#size === 0) {
      this.#out = [];
      this.#at = 0;
    }
    return item;
  }
}
