/** Decides how much a process without work may leave the database alone. */
import type { Kind } from './kind.ts';
import type { ClusterScope } from './loop.ts';
import { ALL_INBOXES, SLOTS, indexName } from './store.ts';

/** After this long without a commit or a hint, a process that receives hints polls at SLOW_POLL_MS. */
const QUIET_MS = 10_000;
const SLOW_POLL_MS = 1000;
/** The shortest time between two hints from `requestPolling`. */
const ANNOUNCE_MS = 5000;
/** A disconnected process looks for the work of others at this interval. */
const ABSENT_MS_MAX = 3_600_000;

export class Idleness {
  readonly #scope: ClusterScope;
  readonly #idleMs: number;
  #activeMs: number;
  #announcedMs = -Infinity;

  constructor(scope: ClusterScope, idleMs = Infinity) {
    this.#scope = scope;
    this.#idleMs = idleMs;
    this.#activeMs = scope.clock.monotonicNow();
  }

  reset(): void {
    this.#activeMs = this.#scope.clock.monotonicNow();
  }

  get pollMs(): number {
    const { store, clock, pollMs } = this.#scope;
    const isQuiet = clock.monotonicNow() - this.#activeMs >= QUIET_MS;
    return isQuiet && store.isListening?.() ? SLOW_POLL_MS : pollMs;
  }

  get isIdle(): boolean {
    return this.#scope.clock.monotonicNow() - this.#activeMs >= this.#idleMs;
  }

  /** For a message without a hint: it is in the application's transaction, or its owner is not known yet. */
  requestPolling(): void {
    const { store, clock } = this.#scope;
    if (clock.monotonicNow() - this.#announcedMs < ANNOUNCE_MS) return;
    this.#announcedMs = clock.monotonicNow();
    store.notify?.(ALL_INBOXES, 'mail');
  }

  /**
   * Returns how long the process may stay away, or 0. It looks at all slots of these kinds, because
   * their other owners may stop in the meantime.
   */
  async absenceMs(kinds: readonly Kind[]): Promise<number> {
    const { store, clock } = this.#scope;
    const slots = new Uint8Array(Math.max(0, ...kinds.map(({ firstSlot }) => firstSlot)) + SLOTS);
    for (const { firstSlot } of kinds) slots.fill(1, firstSlot, firstSlot + SLOTS);
    const all = { slots, except: [], also: [] };

    const { paths, nextMs } = await store.due(all, clock.now());
    if (paths.length > 0 || (await store.messages(all)).length > 0) return 0;

    let dueMs = nextMs ?? Infinity;
    for (const kind of kinds)
      for (const name of Object.keys(kind.template.calls ?? {})) {
        const [first] = await store.waitingCalls(all, indexName(kind, name), 1);
        dueMs = Math.min(dueMs, first?.dueAtMs ?? Infinity);
      }
    const leftMs = dueMs - clock.now();
    return leftMs > this.#idleMs ? Math.min(leftMs, ABSENT_MS_MAX) : 0;
  }
}
