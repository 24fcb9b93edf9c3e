/** Deletes expired rows in the background, and reports every dead letter that it deletes. */
import type { Sample } from '../metric-text.ts';
import { clusterError } from './errors.ts';
import { Loop, type ClusterScope } from './loop.ts';
import { MS_MAX, promisedBy } from './retention.ts';
import { DEAD_LETTER_LIMITS, type DeadLetterRule } from './store.ts';
import type { Trial } from './trial.ts';

const CLEAN_UP_MS = 60_000;
/** This takes the place of Infinity. */
const COUNT_MAX = 2 ** 31 - 1;

export class Cleaner {
  readonly #scope: ClusterScope;
  readonly #trial: Trial | undefined;
  readonly #loop: Loop;
  /** The number of dead letters that this process has deleted by each rule. */
  readonly #dropped = new Map<DeadLetterRule, number>();
  #cleanedMs = -Infinity;

  /** A release on trial deletes nothing, because its limits for dead letters may be reverted. */
  constructor(scope: ClusterScope, trial?: Trial) {
    this.#scope = scope;
    this.#trial = trial;
    for (const { path, deadLetters } of [
      ...scope.kinds,
      { path: '', deadLetters: DEAD_LETTER_LIMITS },
    ]) {
      const keepMs = Math.min(deadLetters.keepMs, MS_MAX);
      const max = Math.min(deadLetters.max, COUNT_MAX);
      const limits = { supervisor: path, keepMs, min: Math.min(deadLetters.min, max), max };
      for (const isRecipientGone of [false, true])
        this.#dropped.set({ ...limits, isRecipientGone }, 0);
    }
    this.#loop = new Loop(scope, 'cleanup', () => this.#turn());
  }

  get dropped(): Sample[] {
    return Array.from(this.#dropped, ([{ supervisor, isRecipientGone }, count]) => [
      count,
      { supervisor, reason: isRecipientGone ? 'gone' : 'failed' },
    ]);
  }

  /** Called on heartbeats and commits, so that an idle SQLite tree needs no timer. */
  runIfDue(): void {
    const nowMs = this.#scope.clock.monotonicNow();
    if (nowMs - this.#cleanedMs < CLEAN_UP_MS) return;
    this.#cleanedMs = nowMs;
    this.#loop.wake();
  }

  /**
   * Called before actors are loaded. A SQLite tree has no heartbeats, so after a quiet period it
   * still has the actors that have expired. An ordinary turn would come after the load.
   */
  catchUp(): void {
    const { clock, pollMs } = this.#scope;
    if (pollMs < Infinity || clock.monotonicNow() - this.#cleanedMs < CLEAN_UP_MS) return;
    this.#loop.interject(async () => {
      this.#cleanedMs = clock.monotonicNow();
      if ((await this.#turn()) === 0) this.#loop.wake();
    });
  }

  stop(): void {
    this.#loop.stop();
  }

  async #turn(): Promise<number> {
    const { store, clock, kinds } = this.#scope;
    // A loop takes its first turn without being woken.
    if (this.#cleanedMs === -Infinity || this.#trial?.isOver() === false) return Infinity;
    const rules = [...this.#dropped.keys()];
    const retention = kinds.flatMap((kind) =>
      promisedBy(kind).map((promise) => ({ ...promise, path: kind.path })),
    );
    const { hasMore } = await this.#loop.retry('Cleaning up', async () => {
      const cleaned = await store.cleanUp(clock.now(), rules, retention);
      // Report here, because `retry` does not return once the loop has stopped.
      rules.forEach((rule, at) => this.#report(rule, cleaned.dropped[at] ?? 0));
      return cleaned;
    });
    return hasMore ? 0 : Infinity;
  }

  #report(rule: DeadLetterRule, count: number): void {
    if (count === 0) return;
    this.#dropped.set(rule, (this.#dropped.get(rule) ?? 0) + count);
    const { supervisor: path, isRecipientGone, keepMs, max } = rule;
    const which = isRecipientGone
      ? 'were sent to finished or deleted actors'
      : 'failed and were never applied';
    const message = `Deleted ${count} dead letters of ${path || 'actors that are not keyed'}, because they were older than ${keepMs} ms or there were more than ${max}. Their events ${which}.`;
    const details = { path, count, isRecipientGone };
    this.#scope.report(clusterError('MESH_ERR_CLUSTER_DEAD_LETTERS_DROPPED', message, { details }));
  }
}
