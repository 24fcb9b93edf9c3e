// The last lines of a test run: what failed, the counts, and what was skipped with the way to enable it.
import debian from './debian.json' with { type: 'json' };

export interface StepResult {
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

/** With `requirePackages`, a spec that was skipped for one of our Debian packages counts as failed. */
export function summarize(results: readonly StepResult[], requirePackages: boolean) {
  const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0);
  const skips = results.flatMap(({ skipped }) => Object.entries(skipped));
  const forbidden = skips.filter(([reason]) => requirePackages && namesOurPackage(reason));
  const allowed = skips.filter((skip) => !forbidden.includes(skip));
  const passed = sum(results.map((result) => result.passed));
  const failed = sum([...results.map((result) => result.failed), ...forbidden.map(([, n]) => n)]);
  return {
    isOk: failed === 0,
    lines: [
      ...results.flatMap(({ failures }) => failures.map((failure) => `FAILED ${failure}`)),
      ...forbidden.map(([reason, n]) => `FAILED ${n} skipped for a required package: ${reason}`),
      `${passed} passed, ${failed} failed, ${sum(allowed.map(([, n]) => n))} skipped`,
      ...allowed.map(([reason, n]) => `Skipped ${n}: ${reason}`),
      ...(allowed.length === 0 ? ['Nothing was skipped.'] : []),
    ],
  };
}
