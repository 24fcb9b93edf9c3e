/** The grace period after a server's lease expires, which allows for a restart. */
const LOST_AFTER_MS = 5_000;
/**
 * After connecting or reconnecting, a server waits this long before declaring others lost, because
 * they may reconnect later.
 */
const NEWCOMER_MS = 15_000;

/** A live server and the information it publishes about itself. */
export interface Neighbour {
  readonly machine: string;
  readonly about: string;
}

/** True if a change to this key can mean that a server joined or left. */
export const isAboutMachines = (key: string): boolean =>
  !/^(reported\/|wanted\/(?!nodes\/))/.test(key);

/** Tracks the servers of a mesh, using this server's monotonic clock. */
export class Neighbours {
  /** The keys that are neither plans nor reports, such as `here/beta` and `leader`. */
  readonly records = new Map<string, string>();
  readonly #machine: string;
  readonly #missingSinceMs = new Map<string, number>();
  /** Undefined while there is no contact. */
  #followsSinceMs: number | undefined;

  constructor(machine: string) {
    this.#machine = machine;
  }

  get alive(): readonly Neighbour[] {
    return [...this.records]
      .filter(([key]) => key.startsWith('here/'))
      .map(([key, about]) => ({ machine: key.slice('here/'.length), about }));
  }

  get isLeading(): boolean {
    return this.#followsSinceMs !== undefined && this.records.get('leader') === this.#machine;
  }

  /** Call after `records` has changed. `known` lists the servers that have agents. */
  update(known: readonly string[]): void {
    const nowMs = performance.now();
    this.#followsSinceMs ??= nowMs;
    const here = new Set(this.alive.map(({ machine }) => machine));
    for (const machine of known)
      if (here.has(machine)) this.#missingSinceMs.delete(machine);
      else if (!this.#missingSinceMs.has(machine)) this.#missingSinceMs.set(machine, nowMs);
    for (const machine of this.#missingSinceMs.keys())
      if (!known.includes(machine)) this.#missingSinceMs.delete(machine);
  }

  /** Forgets which servers were missing, because they may have been up the whole time. */
  loseContact(): void {
    this.#missingSinceMs.clear();
    this.#followsSinceMs = undefined;
  }

  /**
   * Returns the servers whose agents should be replaced. Empty unless this server is the leader.
   */
  lost(): readonly string[] {
    const nowMs = performance.now();
    if (!this.isLeading || nowMs - (this.#followsSinceMs ?? nowMs) < NEWCOMER_MS) return [];
    // If most servers disappear at once, assume a network failure.
    if (this.#missingSinceMs.size > this.alive.length) return [];
    return [...this.#missingSinceMs]
      .filter(([, sinceMs]) => nowMs - sinceMs > LOST_AFTER_MS)
      .map(([machine]) => machine);
  }
}
