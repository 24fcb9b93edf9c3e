/**
 * Tracks which servers are reachable by polling them directly. This works without a quorum, which
 * is when it matters most. No cluster decision depends on it.
 */
import { statfsSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { ServerLinks } from './server-links.ts';
import { PADDING } from './stalled-links.ts';

const RESPONSE_MS = 3_000;
/** Two consecutive heartbeats. */
const RECENT_MS = 6_000;
/** The number of servers polled per round. The rest are learned about second-hand. */
const POLLED_MAX = 8;
/** This many heartbeats take longer than `RECENT_MS`, so a dead server is not a broken link. */
const BROKEN_HEARTBEATS = 4;

/**
 * A problem with the etcd that a server runs or uses: its data is lost, it does not start, or it
 * has reached its quota.
 */
export type StoreTrouble = 'lost' | 'down' | 'full';

/** A server's report on its own health. */
export interface Condition {
  readonly hasMajority: boolean;
  /** The free space for the state directory or the volumes, whichever is less. */
  readonly freeBytes: number | null;
  readonly storeTrouble: StoreTrouble | null;
}

/** A server that is alive, but to which the reporting server cannot connect directly. */
export interface BrokenLink {
  readonly to: string;
  /** The server that relays the traffic, or null if none can. */
  readonly via: string | null;
}

interface HeartbeatResponse extends Condition {
  readonly brokenLinks: readonly BrokenLink[];
  readonly nowMs: number;
  readonly padding?: string;
  /** How long ago each other server was last seen, and by which server. */
  readonly heard: Readonly<Record<string, { readonly agoMs: number; readonly by: string }>>;
}

interface ServerState {
  /** Both times are monotonic. */
  lastSeenMs?: number;
  polledMs?: number;
  seenBy?: string;
  hasFailed?: boolean;
  isPolling?: boolean;
  /** The number of heartbeats in a row that could not be sent directly although it was alive. */
  indirect?: number;
  condition?: Condition & {
    readonly clockOffsetMs: number;
    readonly brokenLinks: readonly BrokenLink[];
  };
}

export interface HeartbeatsParts {
  readonly name: string;
  readonly address: string;
  readonly links: Pick<ServerLinks, 'json' | 'relayOf'>;
  readonly others: () => readonly string[];
  readonly own: () => Condition;
}

export class Heartbeats {
  readonly #parts: HeartbeatsParts;
  readonly #known = new Map<string, ServerState>();
  readonly #closing = new AbortController();

  constructor(parts: HeartbeatsParts) {
    this.#parts = parts;
  }

  close(): void {
    this.#closing.abort();
  }

  /** Responds to a heartbeat, which also shows that the caller is alive. */
  respond(caller: string): HeartbeatResponse {
    const nowMs = performance.now();
    this.#markSeen(caller, nowMs, this.#parts.name);
    const sightings = [...this.#known].flatMap(([name, { lastSeenMs, seenBy = '' }]) =>
      lastSeenMs === undefined ? [] : [[name, { agoMs: nowMs - lastSeenMs, by: seenBy }] as const],
    );
    return {
      ...this.#own(),
      nowMs: Date.now(),
      heard: Object.fromEntries(sightings),
      padding: PADDING,
    };
  }

  #own() {
    const brokenLinks = [...this.#known].flatMap(([to, { indirect = 0 }]) =>
      indirect >= BROKEN_HEARTBEATS ? [{ to, via: this.#parts.links.relayOf(to) ?? null }] : [],
    );
    return { ...this.#parts.own(), brokenLinks };
  }

  /** Whether any server has seen this one in the last few seconds. */
  wasSeenRecently(server: string): boolean {
    return performance.now() - (this.#known.get(server)?.lastSeenMs ?? -Infinity) < RECENT_MS;
  }

  /** Whether the last heartbeat failed and no other server has seen this one recently. */
  isDown(server: string): boolean {
    return this.#known.get(server)?.hasFailed === true && !this.wasSeenRecently(server);
  }

  /** When a server was last seen, and the condition that it last reported. */
  of(server: string) {
    const { name } = this.#parts;
    const known: ServerState =
      server === name
        ? {
            lastSeenMs: performance.now(),
            seenBy: name,
            condition: { ...this.#own(), clockOffsetMs: 0 },
          }
        : (this.#known.get(server) ?? {});
    const { lastSeenMs, seenBy = null, condition } = known;
    const agoMs = lastSeenMs === undefined ? null : performance.now() - lastSeenMs;
    return {
      heardAt: agoMs === null ? null : new Date(Date.now() - agoMs).toISOString(),
      heardBy: seenBy,
      ...UNKNOWN,
      ...condition,
    };
  }

  #knownOf(server: string): ServerState {
    const known = this.#known.get(server) ?? {};
    this.#known.set(server, known);
    return known;
  }

  #markSeen(server: string, lastSeenMs: number, seenBy: string): void {
    const known = this.#knownOf(server);
    if (lastSeenMs > (known.lastSeenMs ?? -Infinity)) Object.assign(known, { lastSeenMs, seenBy });
  }

  /** Sends heartbeats without waiting for the responses. Call it every two seconds. */
  round(): void {
    const others = this.#parts.others();
    for (const server of this.#known.keys())
      if (!others.includes(server)) this.#known.delete(server);
    const polledMs = (server: string): number => this.#knownOf(server).polledMs ?? 0;
    const due = others.filter((server) => this.#knownOf(server).isPolling !== true);
    for (const server of due.toSorted((a, b) => polledMs(a) - polledMs(b)).slice(0, POLLED_MAX))
      void this.#poll(server);
  }

  async #poll(server: string): Promise<void> {
    const { name, address, links } = this.#parts;
    const known = this.#knownOf(server);
    const polledMs = performance.now();
    Object.assign(known, { polledMs, isPolling: true });
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(RESPONSE_MS)]);
    try {
      const path = `/condition?${new URLSearchParams({ address, padding: PADDING }).toString()}`;
      const response = await links.json<HeartbeatResponse>(server, path, {
        timeoutMs: RESPONSE_MS,
        signal,
        isRepeated: true,
      });
      const { hasMajority, freeBytes, storeTrouble, heard: sightings, brokenLinks } = response;
      const nowMs = performance.now();
      const clockOffsetMs = Math.round(response.nowMs - Date.now() + (nowMs - polledMs) / 2);
      known.condition = { hasMajority, freeBytes, storeTrouble, clockOffsetMs, brokenLinks };
      known.hasFailed = false;
      this.#markSeen(server, nowMs, name);
      // Count from when the request was sent, so that a sighting passed back and forth never
      // appears more recent.
      for (const [other, { agoMs, by }] of Object.entries(sightings))
        if (other !== name) this.#markSeen(other, polledMs - agoMs, by);
    } catch (error) {
      // A server that has not yet heard that this one joined refuses it, but is alive.
      known.hasFailed = codeOf(error) !== 'MESH_ERR_MACHINE_REFUSED';
      if (!known.hasFailed) this.#markSeen(server, performance.now(), name);
    } finally {
      known.isPolling = false;
      const isIndirect = known.hasFailed
        ? this.wasSeenRecently(server)
        : links.relayOf(server) !== undefined;
      known.indirect = isIndirect ? (known.indirect ?? 0) + 1 : 0;
    }
  }
}

const UNKNOWN = {
  hasMajority: null,
  freeBytes: null,
  storeTrouble: null,
  clockOffsetMs: null,
  brokenLinks: [] as readonly BrokenLink[],
};

/** The smallest free space among the directories that exist. */
export function freeBytesIn(folders: readonly string[]): number | null {
  const found = folders.flatMap((folder) => {
    try {
      const { bavail, bsize } = statfsSync(folder);
      return [bavail * bsize];
    } catch {
      // A directory that does not exist yet needs no space.
      return [];
    }
  });
  return found.length === 0 ? null : Math.min(...found);
}
