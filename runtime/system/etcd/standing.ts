/** Whether the others still count on this machine: its lease has not ended, by its own monotonic clock. */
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

  /** Resolves when it is good for the first time. */
  get first(): Promise<void> {
    return this.#first.promise;
  }

  /** `listener` is called after each change. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Good until then, as `performance.now()` has it. */
  renew(untilMs: number): void {
    this.#untilMs = untilMs;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#set(false), untilMs - performance.now()).unref();
    this.#set(true);
    this.#first.resolve();
  }

  /** Nobody is told anything from here on. */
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
