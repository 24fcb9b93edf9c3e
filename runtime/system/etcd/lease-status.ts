/** Tracks whether this server's lease is still valid, using the local monotonic clock. */
export class LeaseStatus {
  readonly #listeners = new Set<() => void>();
  readonly #first = Promise.withResolvers<void>();
  #timer: NodeJS.Timeout | undefined;
  #isGood = false;
  #untilMs = 0;

  get isGood(): boolean {
    return this.#isGood;
  }

  get leftMs(): number {
    return this.#untilMs - performance.now();
  }

  /** Resolves when the lease first becomes valid. */
  get first(): Promise<void> {
    return this.#first.promise;
  }

  /** `listener` is called after each change. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Marks the lease as valid until `untilMs`, a `performance.now()` time. */
  renew(untilMs: number): void {
    this.#untilMs = untilMs;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#set(false), untilMs - performance.now()).unref();
    this.#set(true);
    this.#first.resolve();
  }

  /** Cancels the expiry timer, so listeners are not notified of the expiry. */
  close(): void {
    clearTimeout(this.#timer);
    this.#first.resolve();
  }

  #set(isGood: boolean): void {
    if (isGood === this.#isGood) return;
    this.#isGood = isGood;
    for (const listener of this.#listeners) listener();
  }
}
