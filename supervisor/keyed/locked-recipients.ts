/**
 * Holds back the recipients of a batch that failed because an open transaction has one of its IDs.
 * The store cannot say which ID, so the recipients are retried in halves until one is left.
 */
import { clusterError } from './errors.ts';
import type { ClusterScope } from './loop.ts';
import type { Message } from './store.ts';

/** The pause before a single recipient is retried. */
const RETRY_MS = 250;
/** A lock is reported when it has lasted for this many attempts, which take about three seconds. */
const REPORTED_ATTEMPTS = 10;

interface LockedGroup {
  readonly paths: readonly string[];
  /** A monotonic time. */
  readonly retryMs: number;
  readonly attempts: number;
}

export class LockedRecipients {
  readonly #scope: ClusterScope;
  /** By path, with the groups in the order of their last attempt. */
  readonly #groups = new Map<string, LockedGroup>();
  #wasRetry = false;

  constructor(scope: ClusterScope) {
    this.#scope = scope;
  }

  get isEmpty(): boolean {
    return this.#groups.size === 0;
  }

  /** The time until the next retry. */
  get delayMs(): number {
    const nextMs = this.#groups
      .values()
      .reduce((ms, group) => Math.min(ms, group.retryMs), Infinity);
    return nextMs - this.#scope.clock.monotonicNow();
  }

  /** Chooses the messages for one turn. At most every second turn releases a group and retries it. */
  choose<Queued extends Message>(queue: readonly Queued[]) {
    const nowMs = this.#scope.clock.monotonicNow();
    const group = this.#wasRetry
      ? undefined
      : this.#groups.values().find(({ retryMs }) => retryMs <= nowMs);
    this.#wasRetry = group !== undefined;

    const messages = queue.filter(({ path }) => this.#groups.get(path) === group);
    for (const path of group?.paths ?? []) this.#groups.delete(path);
    return { messages, group };
  }

  /** `retried` is the group that the batch was chosen from. */
  add(batch: readonly Message[], retried: LockedGroup | undefined): void {
    const all = [...new Set(batch.map(({ path }) => path))];
    const isSingle = all.length === 1;
    const retryMs = this.#scope.clock.monotonicNow() + (isSingle ? RETRY_MS : 0);
    const attempts = isSingle ? (retried?.attempts ?? 0) + 1 : 0;
    if (attempts === REPORTED_ATTEMPTS) this.#scope.report(idLocked(all[0] as string));

    const middle = Math.ceil(all.length / 2);
    for (const paths of [all.slice(0, middle), all.slice(middle)]) {
      const group = { paths, retryMs, attempts };
      for (const path of paths) this.#groups.set(path, group);
    }
  }
}

const idLocked = (path: string) =>
  clusterError(
    'MESH_ERR_CLUSTER_UNAVAILABLE',
    `Events for ${path} are waiting for an open transaction that has sent an event with the same id.`,
    { hint: 'Find the transaction in pg_stat_activity, and end it.', details: { path } },
  );
