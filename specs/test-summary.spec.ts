import { describe, expect, it } from 'vitest';
import { summarize } from '../.ci/summary.ts';

const ETCD = 'etcd is missing (apt-get install etcd-server)';
const OTHER = 'cobc is missing (apt-get install gnucobol)';
const specs = { passed: 5, failed: 0, failures: [], skipped: { [ETCD]: 2, [OTHER]: 1 } };

describe('summarize', () => {
  it('passes with skipped specs, and lists the reasons last', () => {
    expect(summarize([specs], false)).toEqual({
      isOk: true,
      lines: ['5 passed, 0 failed, 3 skipped', `Skipped 2: ${ETCD}`, `Skipped 1: ${OTHER}`],
    });
  });

  it('fails in CI for specs that lack a package which CI installs', () => {
    const { isOk, lines } = summarize([specs], true);
    expect(isOk).toBe(false);
    expect(lines.slice(0, 2)).toEqual([
      expect.stringContaining(ETCD),
      '5 passed, 2 failed, 1 skipped',
    ]);
  });

  it('fails if any step fails', () => {
    const lint = { passed: 0, failed: 1, failures: ['lint'], skipped: {} };
    expect(summarize([lint, specs], false).isOk).toBe(false);
  });
});
