/** The grace period after a server's lease expires, which allows for a restart. */
const LOST_AFTER_MS = 5_000;
/**
 * After connecting or reconnecting, a server waits this long before declaring others lost, because
 * they may reconnect later.
 */
const RECONNECT_GRACE_MS = 15_000;

/** A live server and the information it publishes about itself. */
export interface LiveServer {
  readonly server: string;
  readonly info: string;
}

/** True if a change to this key can mean that a server joined or left. */
export const affectsMembership = (key: string): boolean =>
  !/^(reported\/|wanted\/(?!nodes\/))/.test(key);

/** Tracks the servers of a mesh, using this server's monotonic clock. */
export class LiveServers {
  /** The keys that are neither plans nor reports, such as `here/beta` and `leader`. */
  readonly records = new Map<string, string>();
  readonly #server: string;
  readonly #missingSinceMs = new Map<string, number>();
  /** Undefined while there is no contact. */
  #followsSinceMs: number | undefined;

  constructor(server: string) {
    this.#server = server;
  }

  get alive(): readonly LiveServer[] {
    return [...this.records]
      .filter(([key]) => key.startsWith('here/'))
      .map(([key, info]) => ({ server: key.slice('here/'.length), info }));
  }

  get isLeading(): boolean {
    return this.#followsSinceMs !== undefined && this.records.get('leader') === this.#server;
  }

  /** Call after `records` has changed. `known` lists the servers that have agents. */
  update(known: readonly string[]): void {
    const nowMs = performance.now();
    this.#followsSinceMs ??= nowMs;
    const present = new Set(this.alive.map(({ server }) => server));
    for (const server of known)
      if (present.has(server)) this.#missingSinceMs.delete(server);
      else if (!this.#missingSinceMs.has(server)) this.#missingSinceMs.set(server, nowMs);
    for (const server of this.#missingSinceMs.keys())
      if (!known.includes(server)) this.#missingSinceMs.delete(server);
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
    if (!this.isLeading || nowMs - (this.#followsSinceMs ?? nowMs) < RECONNECT_GRACE_MS) return [];
    // If most servers disappear at once, assume a network failure.
    if (this.#missingSinceMs.size > this.alive.length) return [];
    return [...this.#missingSinceMs]
      .filter(([, sinceMs]) => nowMs - sinceMs > LOST_AFTER_MS)
      .map(([server]) => server);
  }
}
