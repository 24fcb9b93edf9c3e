// The last lines of a test run: the slowest files, what failed, the counts, and what was skipped with the way to enable it.
import debian from './debian.json' with { type: 'json' };
import { slowestFirst, type Durations } from './durations.ts';

const SLOWEST_FILES = 20;
/** Vitest's own output has all failures. */
const FAILURES_MAX = 20;

/** The result of one spec file, or a failure that belongs to no file. */
export interface StepResult {
  readonly file?: string;
  /** The time from loading the file to the end of its last hook. */
  readonly seconds?: number;
  /** The number of specs that ran, whatever their result. */
  readonly started?: number;
  /** The failures of the file's first run, if its second run passed. */
  readonly flaky?: readonly string[];
  readonly passed: number;
  readonly failed: number;
  readonly failures: readonly string[];
  /** The number of skipped specs for each reason. */
  readonly skipped: Readonly<Record<string, number>>;
}

/** Whether the reason for a skip names a package that `.ci/debian.ts` installs. */
const namesOurPackage = (reason: string): boolean =>
  [...reason.matchAll(/apt-get install ([\w.+-]+)/g)].some(([, name = '']) =>
    Object.values(debian.test).includes(name),
  );

export const fileDurations = (results: readonly StepResult[]): Durations =>
  new Map(results.flatMap(({ file, seconds }) => (file && seconds ? [[file, seconds]] : [])));

const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0);

function listSlowest(durations: Durations): string[] {
  if (durations.size === 0) return [];
  const total = Math.round(sum([...durations.values()]));
  const rows = slowestFirst(durations)
    .slice(0, SLOWEST_FILES)
    .map(([file, seconds]) => `${seconds.toFixed(1).padStart(8)} s  ${file}`);
  return [`Slowest files (all files add up to ${total} s):`, ...rows];
}

export function countSkips(results: readonly StepResult[]): [string, number][] {
  const counts = new Map<string, number>();
  for (const [reason, count] of results.flatMap(({ skipped }) => Object.entries(skipped)))
    counts.set(reason, (counts.get(reason) ?? 0) + count);
  return [...counts];
}

/** With `requirePackages`, a spec that was skipped for one of our Debian packages counts as failed. */
export function summarize(results: readonly StepResult[], requirePackages: boolean) {
  const skips = countSkips(results);
  const forbidden = skips.filter(([reason]) => requirePackages && namesOurPackage(reason));
  const allowed = skips.filter((skip) => !forbidden.includes(skip));
  const passed = sum(results.map((result) => result.passed));
  const failed = sum([...results.map((result) => result.failed), ...forbidden.map(([, n]) => n)]);

  return {
    isOk: failed === 0,
    lines: [
      ...listSlowest(fileDurations(results)),
      ...results.flatMap(({ flaky = [] }) => flaky).map((failure) => `FLAKY ${failure}`),
      ...results
        .flatMap(({ failures }) => failures)
        .slice(0, FAILURES_MAX)
        .map((failure) => `FAILED ${failure}`),
      ...forbidden.map(([reason, n]) => `FAILED ${n} skipped for a required package: ${reason}`),
      `${passed} passed, ${failed} failed, ${sum(allowed.map(([, n]) => n))} skipped`,
      ...allowed.map(([reason, n]) => `Skipped ${n}: ${reason}`),
      ...(allowed.length === 0 ? ['Nothing was skipped.'] : []),
    ],
  };
}
