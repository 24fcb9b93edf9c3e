/**
 * Tracks which servers are reachable by polling them directly. This works without a quorum, which
 * is when it matters most. No cluster decision depends on it.
 */
import { statfsSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { MachineLinks } from './machine-links.ts';
import { PADDING } from './stalled-links.ts';

const ANSWER_MS = 3_000;
/** Two consecutive heartbeats. */
const UNHEARD_MS = 6_000;
/** The number of servers polled per round. The rest are learned about second-hand. */
const ASKED_MAX = 8;
/** This many heartbeats take longer than `UNHEARD_MS`, so a dead server is not a broken link. */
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

interface Answer extends Condition {
  /** Older releases omit this. */
  readonly brokenLinks?: readonly BrokenLink[];
  readonly nowMs: number;
  readonly padding?: string;
  /** How long ago each other server was last seen, and by which server. */
  readonly heard: Readonly<Record<string, { readonly agoMs: number; readonly by: string }>>;
}

interface Known {
  /** Both times are monotonic. */
  heardMs?: number;
  askedMs?: number;
  heardBy?: string;
  hasFailed?: boolean;
  isAsked?: boolean;
  /** The number of heartbeats in a row that could not be sent directly although it was alive. */
  indirect?: number;
  condition?: Condition & {
    readonly clockOffsetMs: number;
    readonly brokenLinks: readonly BrokenLink[];
  };
}

export interface HearingParts {
  readonly name: string;
  readonly address: string;
  readonly links: Pick<MachineLinks, 'json' | 'relayOf'>;
  readonly others: () => readonly string[];
  readonly own: () => Condition;
}

export class Heartbeats {
  readonly #parts: HearingParts;
  readonly #known = new Map<string, Known>();
  readonly #closing = new AbortController();

  constructor(parts: HearingParts) {
    this.#parts = parts;
  }

  close(): void {
    this.#closing.abort();
  }

  /** Responds to a heartbeat, which also shows that the caller is alive. */
  answer(caller: string): Answer {
    const nowMs = performance.now();
    this.#hear(caller, nowMs, this.#parts.name);
    const heard = [...this.#known].flatMap(([name, { heardMs, heardBy = '' }]) =>
      heardMs === undefined ? [] : [[name, { agoMs: nowMs - heardMs, by: heardBy }] as const],
    );
    return {
      ...this.#own(),
      nowMs: Date.now(),
      heard: Object.fromEntries(heard),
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
  isHeard(machine: string): boolean {
    return performance.now() - (this.#known.get(machine)?.heardMs ?? -Infinity) < UNHEARD_MS;
  }

  /** Whether the last heartbeat failed and no other server has seen this one recently. */
  isUnreachable(machine: string): boolean {
    return this.#known.get(machine)?.hasFailed === true && !this.isHeard(machine);
  }

  /** When a server was last seen, and the condition that it last reported. */
  of(machine: string) {
    const { name } = this.#parts;
    const known: Known =
      machine === name
        ? {
            heardMs: performance.now(),
            heardBy: name,
            condition: { ...this.#own(), clockOffsetMs: 0 },
          }
        : (this.#known.get(machine) ?? {});
    const { heardMs, heardBy = null, condition } = known;
    const agoMs = heardMs === undefined ? null : performance.now() - heardMs;
    return {
      heardAt: agoMs === null ? null : new Date(Date.now() - agoMs).toISOString(),
      heardBy,
      ...UNKNOWN,
      ...condition,
    };
  }

  #knownOf(machine: string): Known {
    const known = this.#known.get(machine) ?? {};
    this.#known.set(machine, known);
    return known;
  }

  #hear(machine: string, heardMs: number, heardBy: string): void {
    const known = this.#knownOf(machine);
    if (heardMs > (known.heardMs ?? -Infinity)) Object.assign(known, { heardMs, heardBy });
  }

  /** Sends heartbeats without waiting for the responses. Call it every two seconds. */
  round(): void {
    const others = this.#parts.others();
    for (const machine of this.#known.keys())
      if (!others.includes(machine)) this.#known.delete(machine);
    const askedMs = (machine: string): number => this.#knownOf(machine).askedMs ?? 0;
    const due = others.filter((machine) => this.#knownOf(machine).isAsked !== true);
    for (const machine of due.toSorted((a, b) => askedMs(a) - askedMs(b)).slice(0, ASKED_MAX))
      void this.#ask(machine);
  }

  async #ask(machine: string): Promise<void> {
    const { name, address, links } = this.#parts;
    const known = this.#knownOf(machine);
    const askedMs = performance.now();
    Object.assign(known, { askedMs, isAsked: true });
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(ANSWER_MS)]);
    try {
      const path = `/condition?${new URLSearchParams({ address, padding: PADDING }).toString()}`;
      const answer = await links.json<Answer>(machine, path, {
        timeoutMs: ANSWER_MS,
        signal,
        isRepeated: true,
      });
      const { hasMajority, freeBytes, storeTrouble, heard, brokenLinks = [] } = answer;
      const nowMs = performance.now();
      const clockOffsetMs = Math.round(answer.nowMs - Date.now() + (nowMs - askedMs) / 2);
      known.condition = { hasMajority, freeBytes, storeTrouble, clockOffsetMs, brokenLinks };
      known.hasFailed = false;
      this.#hear(machine, nowMs, name);
      // Count from when the request was sent, so that a sighting passed back and forth never
      // appears more recent.
      for (const [other, { agoMs, by }] of Object.entries(heard))
        if (other !== name) this.#hear(other, askedMs - agoMs, by);
    } catch (error) {
      // An older release rejects this route, which still shows that it is alive.
      known.hasFailed = codeOf(error) !== 'MESH_ERR_MACHINE_REFUSED';
      if (!known.hasFailed) this.#hear(machine, performance.now(), name);
    } finally {
      known.isAsked = false;
      const isIndirect = known.hasFailed
        ? this.isHeard(machine)
        : links.relayOf(machine) !== undefined;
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
