/** Counts the outcomes and queue times of a pool's tasks, for the metrics. */
import type { TaskStats } from '../../../actors/pool/ports.ts';

/** Histogram buckets, from an idle worker up to the longest wait for restarting threads. */
const BOUNDS_MS = [1, 5, 25, 100, 500, 2_500, 10_000];

export type TaskOutcome = keyof TaskStats['outcomes'];

const nothingCounted = () => ({
  outcomes: { succeeded: 0, failed: 0, cancelled: 0 },
  queueTime: { boundsMs: BOUNDS_MS, counts: [0, ...BOUNDS_MS.map(() => 0)], sumMs: 0 },
});

export class TaskCounts {
  readonly #byKind = new Map<string, ReturnType<typeof nothingCounted>>();

  countBegin(kind: string, queuedMs: number): void {
    const { queueTime } = this.#of(kind);
    const bucket = BOUNDS_MS.filter((boundMs) => boundMs < queuedMs).length;
    queueTime.counts[bucket] = (queueTime.counts[bucket] ?? 0) + 1;
    queueTime.sumMs += queuedMs;
  }

  countEnd(kind: string, outcome: TaskOutcome): void {
    this.#of(kind).outcomes[outcome]++;
  }

  snapshot(): Readonly<Record<string, TaskStats>> {
    return structuredClone(Object.fromEntries(this.#byKind));
  }

  #of(kind: string) {
    const counted = this.#byKind.get(kind) ?? nothingCounted();
    this.#byKind.set(kind, counted);
    return counted;
  }
}
