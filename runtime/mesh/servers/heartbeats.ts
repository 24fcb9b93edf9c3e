/**
 * What this machine has heard of the others, by asking each of them. It needs no majority, which is when it matters
 * most. Nothing is decided by it.
 */
import { statfsSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { MachineLinks } from './machine-links.ts';

const ANSWER_MS = 3_000;
/** Two questions in a row. */
const UNHEARD_MS = 6_000;
/** In one round; of more machines, others tell. */
const ASKED_MAX = 8;

/** Of the etcd that a machine runs or uses: its data is gone, it does not start, or it has reached its quota. */
export type StoreTrouble = 'lost' | 'down' | 'full';

/** What a machine says of itself. */
export interface Condition {
  readonly hasMajority: boolean;
  /** Where its state or the data of apps lie, whichever is less. */
  readonly freeBytes: number | null;
  readonly storeTrouble: StoreTrouble | null;
}

interface Answer extends Condition {
  readonly nowMs: number;
  /** How long ago it has heard each of the others, and who told it. */
  readonly heard: Readonly<Record<string, { readonly agoMs: number; readonly by: string }>>;
}

interface Known {
  /** Monotonic, as is the next. */
  heardMs?: number;
  askedMs?: number;
  heardBy?: string;
  hasFailed?: boolean;
  isAsked?: boolean;
  condition?: Condition & { readonly clockOffsetMs: number };
}

export interface HearingParts {
  readonly name: string;
  readonly address: string;
  readonly links: Pick<MachineLinks, 'json'>;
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

  /** For that machine, which is heard by asking. */
  answer(caller: string): Answer {
    const nowMs = performance.now();
    this.#hear(caller, nowMs, this.#parts.name);
    const heard = [...this.#known].flatMap(([name, { heardMs, heardBy = '' }]) =>
      heardMs === undefined ? [] : [[name, { agoMs: nowMs - heardMs, by: heardBy }] as const],
    );
    return { ...this.#parts.own(), nowMs: Date.now(), heard: Object.fromEntries(heard) };
  }

  /** Somebody has heard it within the last seconds. */
  isHeard(machine: string): boolean {
    return performance.now() - (this.#known.get(machine)?.heardMs ?? -Infinity) < UNHEARD_MS;
  }

  /** It was asked in vain, and nobody else has heard it. */
  isUnreachable(machine: string): boolean {
    return this.#known.get(machine)?.hasFailed === true && !this.isHeard(machine);
  }

  /** Its condition is the last that it has told this machine. */
  of(machine: string) {
    const { name, own } = this.#parts;
    const known: Known =
      machine === name
        ? { heardMs: performance.now(), heardBy: name, condition: { ...own(), clockOffsetMs: 0 } }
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

  /** Asks the other servers, without waiting for their answers. To be called every two seconds. */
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
      const path = `/condition?${new URLSearchParams({ address }).toString()}`;
      const answer = await links.json<Answer>(machine, path, {
        timeoutMs: ANSWER_MS,
        signal,
        isRepeated: true,
      });
      const { hasMajority, freeBytes, storeTrouble, heard } = answer;
      const nowMs = performance.now();
      const clockOffsetMs = Math.round(answer.nowMs - Date.now() + (nowMs - askedMs) / 2);
      known.condition = { hasMajority, freeBytes, storeTrouble, clockOffsetMs };
      known.hasFailed = false;
      this.#hear(machine, nowMs, name);
      // From when it was asked, so that what goes to and fro never gets younger.
      for (const [other, { agoMs, by }] of Object.entries(heard))
        if (other !== name) this.#hear(other, askedMs - agoMs, by);
    } catch (error) {
      // An earlier release does not know the question, and is there all the same.
      known.hasFailed = codeOf(error) !== 'MESH_ERR_MACHINE_REFUSED';
      if (!known.hasFailed) this.#hear(machine, performance.now(), name);
    } finally {
      known.isAsked = false;
    }
  }
}

const UNKNOWN = { hasMajority: null, freeBytes: null, storeTrouble: null, clockOffsetMs: null };

/** The least of those folders that are there. */
export function freeBytesIn(folders: readonly string[]): number | null {
  const found = folders.flatMap((folder) => {
    try {
      const { bavail, bsize } = statfsSync(folder);
      return [bavail * bsize];
    } catch {
      // Where there is no data yet, none needs room.
      return [];
    }
  });
  return found.length === 0 ? null : Math.min(...found);
}
