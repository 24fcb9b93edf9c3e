/**
 * Computes each app's request rates and resource usage from the differences between counter
 * samples.
 */
import type { AppCountersSnapshot } from '../../edge/telemetry.ts';
import type { GroupUsage } from '../../workload/process/usage.ts';
import type { UsageLine } from '../ui/views.types.ts';

/** One sample of an app's counters. */
export interface AppSample {
  /** Undefined if the edge has no counters for the app. */
  readonly counters: AppCountersSnapshot | undefined;
  /** The usage of each process group, keyed by the leader's pid. */
  readonly processes: ReadonlyMap<number, GroupUsage>;
}

/**
 * The window for rates: long enough to include sparse traffic, and short enough to follow changes.
 */
const WINDOW_MS = 10_000;
/** Samples closer together than this give no meaningful rate. */
const SPACING_MS = 900;
const PERCENTILE = 0.95;

type Sample = { readonly atMs: number; readonly apps: ReadonlyMap<string, AppSample> };

export class AppUsage {
  readonly #windowMs: number;
  #samples: readonly Sample[] = [];

  /** The window defaults to ten seconds. */
  constructor(windowMs = WINDOW_MS) {
    this.#windowMs = windowMs;
  }

  /**
   * Adds a sample and returns each app's usage since the oldest sample in the window. `atMs` is
   * monotonic.
   */
  since(atMs: number, apps: ReadonlyMap<string, AppSample>): ReadonlyMap<string, UsageLine> {
    const recent = this.#samples.filter((sample) => atMs - sample.atMs <= this.#windowMs);
    const [oldest] = recent;
    const last = recent.at(-1);
    if (last === undefined || atMs - last.atMs >= SPACING_MS)
      this.#samples = [...recent, { atMs, apps }];
    return new Map(
      [...apps].map(([app, now]) => [app, usageBetween(oldest, { atMs, apps }, app, now)]),
    );
  }
}

function usageBetween(
  before: Sample | undefined,
  { atMs }: Sample,
  app: string,
  now: AppSample,
): UsageLine {
  const { counters, processes } = now;
  const memoryBytes = [...processes.values()].reduce((sum, one) => sum + one.memoryBytes, 0);
  const memory = processes.size === 0 ? null : memoryBytes;
  const old = before?.apps.get(app);
  const seconds = (atMs - (before?.atMs ?? atMs)) / 1_000;
  if (old === undefined || seconds < SPACING_MS / 1_000) return { ...NOTHING, memoryBytes: memory };
  const per = (count: number): number => Math.max(0, count) / seconds;
  return {
    requestsPerSecond: counters ? per(counters.requests - (old.counters?.requests ?? 0)) : null,
    failuresPerSecond: counters
      ? per(counters.byClass['5xx'] - (old.counters?.byClass['5xx'] ?? 0))
      : null,
    p95Ms: counters ? percentileSince(counters, old.counters) : null,
    cpuPercent: processes.size === 0 ? null : per(cpuBetween(old.processes, processes)) / 10,
    memoryBytes: memory,
  };
}

const NOTHING: UsageLine = {
  requestsPerSecond: null,
  failuresPerSecond: null,
  p95Ms: null,
  cpuPercent: null,
  memoryBytes: null,
};

/**
 * Counts only process groups that are in both samples. A new group is counted from the next sample.
 */
const cpuBetween = (
  before: ReadonlyMap<number, GroupUsage>,
  now: ReadonlyMap<number, GroupUsage>,
): number =>
  [...now].reduce((sum, [pid, { cpuMs }]) => {
    const old = before.get(pid);
    return old === undefined ? sum : sum + Math.max(0, cpuMs - old.cpuMs);
  }, 0);

function percentileSince(
  now: AppCountersSnapshot,
  before: AppCountersSnapshot | undefined,
): number | null {
  const { boundsMs, counts } = now.latency;
  const added = counts.map((count, at) => Math.max(0, count - (before?.latency.counts[at] ?? 0)));
  return percentileOf(boundsMs, added);
}

/**
 * Returns the 95th percentile, interpolated within its bucket as in Prometheus. Null if there were
 * no requests.
 */
export function percentileOf(
  boundsMs: readonly number[],
  counts: readonly number[],
): number | null {
  const wanted = counts.reduce((sum, count) => sum + count, 0) * PERCENTILE;
  if (wanted === 0) return null;
  let passed = 0;
  for (const [at, count] of counts.entries()) {
    const [from, to] = [boundsMs[at - 1] ?? 0, boundsMs[at]];
    // The last bucket has no upper bound.
    if (to === undefined) return from;
    if (passed + count >= wanted) return from + (to - from) * ((wanted - passed) / count);
    passed += count;
  }
  return null;
}
