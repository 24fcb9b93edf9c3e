/** The Prometheus metrics of keyed actors. Keys are never labels, because their number is unbounded. */
import { formatMetric, type Sample } from '../../metric-text.ts';
import type { Cluster } from '../keyed.types.ts';
import { once, type ClusterScope } from '../loop.ts';
import { stateCounts } from './state-counts.ts';
import { SLOTS } from '../store.ts';

const COMMIT_BOUNDS_MS = [1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000, Infinity];

export class ClusterMetrics {
  readonly #scope: ClusterScope;
  readonly #buckets = COMMIT_BOUNDS_MS.map((boundMs) => ({ boundMs, commits: 0 }));
  #commitsMs = 0;

  constructor(scope: ClusterScope) {
    this.#scope = scope;
  }

  committed(ms: number): void {
    this.#commitsMs += ms;
    for (const bucket of this.#buckets) if (ms <= bucket.boundMs) bucket.commits++;
  }

  /** Rejects with `MESH_ERR_CLUSTER_UNAVAILABLE`. */
  async text(cluster: Cluster, dropped: readonly Sample[]): Promise<string> {
    const { supervisors, mail: messages, deadLetters, waitingSuspects } = await cluster.overview();
    const counts = await stateCounts(cluster, supervisors, this.#scope.clock.monotonicNow());
    const byState = (field: 'actors' | 'held'): Sample[] =>
      counts.map((one) => [one[field], { supervisor: one.supervisor, state: one.state }]);
    const oldestMs = Math.max(0, ...messages.oldest.map(({ ageMs }) => ageMs));
    return [
      gauge('actors', 'Stored keyed actors by state.', byState('actors')),
      gauge('actors_suspended', 'Suspended or paused keyed actors by state.', byState('held')),
      gauge(
        'suspects_waiting',
        'Actors that wait to start after repeated crashes of their process.',
        [[waitingSuspects.count]],
      ),
      gauge(
        'slots_unowned',
        'Slots whose actors no process runs.',
        supervisors.map(({ path, unowned }) => [unowned, { supervisor: path }]),
      ),
      gauge('messages_waiting', 'Messages that are queued for keyed actors.', [[messages.waiting]]),
      gauge('message_age_seconds', 'The age of the oldest queued message.', [[oldestMs / 1000]]),
      gauge('timer_lag_seconds', 'The delay of the most overdue timer.', await this.#timerLags()),
      gauge('dead_letters', 'Dead letters in the journal.', [[deadLetters.count]]),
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
      const read = () => store.due({ slots, except: [], also: [] }, 0);
      const { nextMs } = await once('Reading timers', read);
      lags.push([Math.max(0, clock.now() - (nextMs ?? Infinity)) / 1000, { supervisor: path }]);
    }
    return lags;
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
