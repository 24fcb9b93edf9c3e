/** Gossip statistics, including rejections by error code and by delivering peer. */

/** Counters other than rejections. */
export type GossipTally =
  | 'sessionsStarted'
  | 'sessionsDone'
  | 'sessionsRefused'
  | 'sessionsTimedOut'
  | 'sessionsMisbehaved'
  | 'messagesStored'
  | 'messagesQuarantined'
  | 'messagesBackfilled'
  | 'messagesServed'
  | 'duplicates'
  | 'replays'
  | 'sent'
  | 'deadLetters'
  | 'pruned';

/** A snapshot of the counters. */
export interface GossipCounts {
  readonly tallies: Readonly<Partial<Record<GossipTally, number>>>;
  /** By MESH_ERR_* code. */
  readonly refusals: Readonly<Record<string, number>>;
  /** Rejections by delivering peer, for the peers with the most. */
  readonly byPeer: Readonly<Record<string, number>>;
}

/** The number of peers counted individually. A new peer evicts the one with the lowest count. */
const COUNTED_DELIVERERS_MAX = 1024;

/** Monotonic counters since the process started. */
export class GossipCounters {
  readonly #tallies = new Map<GossipTally, number>();
  readonly #refusals = new Map<string, number>();
  readonly #byPeer = new Map<string, number>();

  count(what: GossipTally, by = 1): void {
    if (by > 0) this.#tallies.set(what, (this.#tallies.get(what) ?? 0) + by);
  }

  /** Counts a rejection. `from` is the delivering peer, if its identity is verified. */
  refuse(code: string, from?: string, by = 1): void {
    if (by <= 0) return;
    this.#refusals.set(code, (this.#refusals.get(code) ?? 0) + by);
    if (from === undefined) return;
    if (!this.#byPeer.has(from) && this.#byPeer.size >= COUNTED_DELIVERERS_MAX) this.#dropFewest();
    this.#byPeer.set(from, (this.#byPeer.get(from) ?? 0) + by);
  }

  counts(): GossipCounts {
    return {
      tallies: Object.fromEntries(this.#tallies),
      refusals: Object.fromEntries(this.#refusals),
      byPeer: Object.fromEntries(this.#byPeer),
    };
  }

  #dropFewest(): void {
    let fewest: [string, number] | undefined;
    for (const entry of this.#byPeer) if (!fewest || entry[1] < fewest[1]) fewest = entry;
    if (fewest) this.#byPeer.delete(fewest[0]);
  }
}
