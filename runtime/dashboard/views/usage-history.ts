/** Keeps 30 minutes of each app's usage, sampled every ten seconds. */
import type { Series, Trend, UsageLine } from '../ui/views.types.ts';

/** The sampling interval. */
export const SAMPLE_MS = 10_000;
const SAMPLES_MAX = 180;
const SAMPLES_PER_MINUTE = 6;

/** Samples in time order. Missed samples are null. */
export class SampleRing {
  #values: (number | null)[] = [];
  #lastMs = Number.NaN;

  get series(): Series {
    return this.#values;
  }

  /** `atMs` is monotonic. */
  add(atMs: number, value: number | null): void {
    const missed = Math.round((atMs - this.#lastMs) / SAMPLE_MS) - 1;
    for (let count = Math.min(missed, SAMPLES_MAX); count > 0; count--) this.#values.push(null);
    this.#values.push(value === null ? null : rounded(value));
    this.#values = this.#values.slice(-SAMPLES_MAX);
    this.#lastMs = atMs;
  }
}

type Rings = { readonly [Name in keyof UsageLine]: SampleRing };

const newRings = (): Rings => ({
  requestsPerSecond: new SampleRing(),
  failuresPerSecond: new SampleRing(),
  p95Ms: new SampleRing(),
  cpuPercent: new SampleRing(),
  memoryBytes: new SampleRing(),
});

const NAMES = Object.keys(newRings()) as readonly (keyof UsageLine)[];

export class UsageHistory {
  #apps = new Map<string, Rings>();

  /** Adds a sample, and drops the history of apps that are not in it. */
  add(atMs: number, usage: ReadonlyMap<string, UsageLine>): void {
    this.#apps = new Map([...usage.keys()].map((app) => [app, this.#apps.get(app) ?? newRings()]));
    for (const [app, rings] of this.#apps)
      for (const name of NAMES) rings[name].add(atMs, usage.get(app)?.[name] ?? null);
  }

  forget(app: string): void {
    this.#apps.delete(app);
  }

  /** Null for an app without samples. */
  of(app: string): Trend | null {
    const rings = this.#apps.get(app);
    return rings ? trendOf((name) => rings[name].series) : null;
  }
}

const trendOf = (of: (name: keyof UsageLine) => Series): Trend =>
  Object.fromEntries(NAMES.map((name) => [name, of(name)])) as unknown as Trend;

/** Returns the mean of each minute, counting back from the newest sample. */
export function byMinute(series: Series): Series {
  const minutes: (number | null)[] = [];
  for (let end = series.length; end > 0; end -= SAMPLES_PER_MINUTE)
    minutes.unshift(meanOf(series.slice(Math.max(0, end - SAMPLES_PER_MINUTE), end)));
  return minutes;
}

function meanOf(series: Series): number | null {
  const known = series.filter((value) => value !== null);
  const sum = known.reduce((total, value) => total + value, 0);
  return known.length === 0 ? null : rounded(sum / known.length);
}

/**
 * Rounds to three significant digits. More would not be displayed, and would cause needless
 * updates.
 */
const rounded = (value: number): number => Number(value.toPrecision(3));

export const roundedUsage = (usage: UsageLine): UsageLine =>
  Object.fromEntries(
    NAMES.map((name) => [name, usage[name] === null ? null : rounded(usage[name])]),
  ) as unknown as UsageLine;

/** Sums the usage of several servers. The p95 is that of the slowest server. */
export const usageOfAll = (all: readonly UsageLine[]): UsageLine =>
  Object.fromEntries(
    NAMES.map((name) => [name, together(name)(all.map((one) => one[name]))]),
  ) as unknown as UsageLine;

const together =
  (name: keyof UsageLine) =>
  (values: Series): number | null => {
    const known = values.filter((value) => value !== null);
    if (known.length === 0) return null;
    return name === 'p95Ms' ? Math.max(...known) : known.reduce((sum, value) => sum + value, 0);
  };
