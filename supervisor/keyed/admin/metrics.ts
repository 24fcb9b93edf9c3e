/** The Prometheus metrics of keyed actors. Keys are never labels, because their number is unbounded. */
import { formatMetric, type Sample } from '../../metric-text.ts';
import type { Cluster } from '../keyed.types.ts';
import { once, type ClusterScope } from '../loop.ts';
import { CACHED_MS_MAX, UNCACHED_MAX, countAll } from './state-counts.ts';
import { SLOTS, indexName } from '../store.ts';

const COMMIT_BOUNDS_MS = [1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000, Infinity];
const ALL = Number.MAX_SAFE_INTEGER;

export class ClusterMetrics {
  readonly #scope: ClusterScope;
  readonly #buckets = COMMIT_BOUNDS_MS.map((boundMs) => ({ boundMs, commits: 0 }));
  readonly #largeCounts = new Map<string, { untilMs: number; result: unknown }>();
  #commitsMs = 0;

  constructor(scope: ClusterScope) {
    this.#scope = scope;
  }

  committed(ms: number): void {
    this.#commitsMs += ms;
    for (const bucket of this.#buckets) if (ms <= bucket.boundMs) bucket.commits++;
  }

  /** Rejects with `MESH_ERR_CLUSTER_UNAVAILABLE`. */
  text(cluster: Cluster, dropped: readonly Sample[]): Promise<string> {
    return once('Reading the cluster', () => this.#text(cluster, dropped));
  }

  /** Counts at most once a minute if the result is large. */
  async #cached<Result>(
    key: string,
    count: () => Promise<Result>,
    isLarge: (result: Result) => boolean = () => true,
  ): Promise<Result> {
    const nowMs = this.#scope.clock.monotonicNow();
    const cached = this.#largeCounts.get(key);
    if (cached && nowMs < cached.untilMs) return cached.result as Result;

    const result = await count();
    if (isLarge(result)) this.#largeCounts.set(key, { untilMs: nowMs + CACHED_MS_MAX, result });
    return result;
  }

  async #text(cluster: Cluster, dropped: readonly Sample[]): Promise<string> {
    const { store } = this.#scope;
    const { supervisors, parkedMs, unparkedMs, ...sizes } = await store.gauges(UNCACHED_MAX);
    for (const name of ['waiting', 'dead'] as const)
      if (sizes[name] === UNCACHED_MAX)
        sizes[name] = (await this.#cached(name, () => store.gauges(ALL)))[name];
    const suspects = (await store.attempts()).filter(({ isWaiting }) => isWaiting);
    const failing = await store.failingCounts();

    const counts = await this.#cached(
      'states',
      () => countAll(cluster, supervisors),
      (states) => states.reduce((sum, { actors }) => sum + actors, 0) > UNCACHED_MAX,
    );
    const byState = (field: 'actors' | 'suspended'): Sample[] =>
      counts.map((count) => [count[field], { supervisor: count.supervisor, state: count.state }]);
    const oldestMs = Math.max(0, parkedMs, unparkedMs);

    return [
      gauge('actors', 'Stored keyed actors by state.', byState('actors')),
      gauge('actors_suspended', 'Suspended or paused keyed actors by state.', byState('suspended')),
      gauge(
        'actors_failing',
        'Keyed actors that keep crashing, or are suspended because of an error.',
        failing.map(({ path, actors }) => [actors, { supervisor: path }]),
      ),
      gauge(
        'suspects_waiting',
        'Actors that wait to start after repeated crashes of their process.',
        [[suspects.length]],
      ),
      gauge(
        'slots_unowned',
        'Slots whose actors no process runs.',
        supervisors.map(({ path, unowned }) => [unowned, { supervisor: path }]),
      ),
      gauge('messages_waiting', 'Messages that are queued for keyed actors.', [[sizes.waiting]]),
      gauge('message_age_seconds', 'The age of the oldest queued message.', [[oldestMs / 1000]]),
      gauge(
        'message_lag_seconds',
        'The age of the oldest message for an actor that is not suspended.',
        [[Math.max(0, unparkedMs) / 1000]],
      ),
      await this.#formatCalls(),
      gauge('timer_lag_seconds', 'The delay of the most overdue timer.', await this.#timerLags()),
      gauge('dead_letters', 'Dead letters in the journal.', [[sizes.dead]]),
      formatMetric(
        'mesh_keyed_dead_letters_dropped_total',
        'counter',
        'Dead letters that this process has deleted.',
        dropped,
      ),
      this.#formatCommits(),
    ].join('');
  }

  /** Reads the journal, so that the lag also grows while no process runs the actors. */
  async #timerLags(): Promise<Sample[]> {
    const { store, kinds, clock } = this.#scope;
    const length = Math.max(0, ...kinds.map(({ firstSlot }) => firstSlot)) + SLOTS;
    const lags: Sample[] = [];
    for (const { path, firstSlot } of kinds) {
      const slots = new Uint8Array(length).fill(1, firstSlot, firstSlot + SLOTS);
      // A wake time of 0 marks work in progress, so the first one after it is a timer.
      const read = () => store.due({ slots, except: [], also: [], fromMs: 1 }, 0);
      const { nextMs } = await once('Reading timers', read);
      lags.push([Math.max(0, clock.now() - (nextMs ?? Infinity)) / 1000, { supervisor: path }]);
    }
    return lags;
  }

  async #formatCalls(): Promise<string> {
    const { store, kinds, clock } = this.#scope;
    const lengths: Sample[] = [];
    const lags: Sample[] = [];
    for (const kind of kinds)
      for (const call of Object.keys(kind.template.calls ?? {})) {
        const name = indexName(kind, call);
        const measure = async () => {
          const { waiting, dueAtMs } = await store.callQueue(name, ALL);
          return { waiting, lagMs: Math.max(0, clock.now() - (dueAtMs ?? Infinity)) };
        };
        const queue = await this.#cached(name, measure, ({ waiting }) => waiting > UNCACHED_MAX);

        const labels = { supervisor: kind.path, call };
        lengths.push([queue.waiting, labels]);
        lags.push([queue.lagMs / 1000, labels]);
      }

    if (lengths.length === 0) return '';
    return (
      gauge('calls_waiting', 'Calls that wait for their turn or their next attempt.', lengths) +
      gauge('call_lag_seconds', 'How long the most overdue call has waited for its turn.', lags)
    );
  }

  #formatCommits(): string {
    const buckets = this.#buckets.map(({ boundMs, commits }): Sample => {
      const le = boundMs === Infinity ? '+Inf' : String(boundMs / 1000);
      return [commits, { le }, '_bucket'];
    });
    return formatMetric('mesh_keyed_commit_seconds', 'histogram', 'Commit time in this process.', [
      ...buckets,
      [this.#commitsMs / 1000, {}, '_sum'],
      [this.#buckets.at(-1)?.commits ?? 0, {}, '_count'],
    ]);
  }
}

const gauge = (name: string, help: string, samples: readonly Sample[]): string =>
  formatMetric(`mesh_keyed_${name}`, 'gauge', help, samples);
