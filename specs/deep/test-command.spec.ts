/** Runs `.ci/test.ts` with the real Vitest, reporter and order, in a project with a few tiny specs. */
import { cpSync, globSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { ROOT } from '../support/built-package.ts';
import RunReporter from '../support/run-reporter.ts';
import { put, scratch } from '../support/scratch.ts';

const configFor = (project) => `import RunOrder from '${ROOT}specs/support/run-order.ts';
export default { test: {
  name: '${project}', fileParallelism: false, tags: [{ name: 'nightly' }],
  reporters: ['${ROOT}specs/support/run-reporter.ts'], sequence: { sequencer: RunOrder },
} };`;
const specWith = (name, body) => `import { appendFileSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
const isFirstRun = !readFileSync('runs', 'utf8').includes('${name}');
appendFileSync('runs', '${name} ');
it('is left out', { tags: ['nightly'] }, () => expect(isFirstRun).toBe(true));
${body}`;

const PASSES = `it('passes', () => {});`;
const FAILS = `it('fails', () => expect.fail('always'));`;
const FAILS_ONCE = `it('reads early', () => isFirstRun && expect.fail('too early'));`;

async function runSuite(args, specs, { table = '', env = {} } = {}) {
  using folder = scratch();
  for (const file of globSync('.ci/*.{ts,json}', { cwd: ROOT }))
    cpSync(join(ROOT, file), folder.file(file));
  put(folder.path, {
    runs: '',
    'package.json': '{ "type": "module" }',
    'node_modules/.bin/.keep': '',
    'specs/durations.tsv': table,
    'vitest.config.js': configFor(args[0] === 'proof' ? 'proof' : 'core'),
  });
  for (const [name, body] of Object.entries(specs))
    put(folder.path, { [`specs/${name}.spec.js`]: specWith(name, body) });
  for (const path of ['node_modules/vitest', 'node_modules/.bin/vitest'])
    symlinkSync(join(ROOT, path), folder.file(path));
  for (const tool of ['tsc', 'oxfmt', 'oxlint', 'knip'])
    symlinkSync('/bin/true', folder.file(`node_modules/.bin/${tool}`));

  const { exitCode, stdout } = await execa(process.execPath, ['.ci/test.ts', ...args], {
    cwd: folder.path,
    preferLocal: true,
    reject: false,
    env: { MESH_SAVE_DURATIONS: '', ...env },
  });
  const read = (file) => readFileSync(folder.file(file), 'utf8');
  return { exitCode, stdout, runs: read('runs').trim(), table: read('specs/durations.tsv') };
}

describe('npm run proof', () => {
  it('starts the longest file first, repeats a failed file alone, and names it as flaky', async () => {
    const table = '9\tspecs/flaky.spec.js\n80\tspecs/long.spec.js\n';
    const specs = { flaky: FAILS_ONCE, long: PASSES, unlisted: PASSES };
    const run = await runSuite(['proof', 'spec.js'], specs, { table });

    expect(run, run.stdout).toMatchObject({
      exitCode: 0,
      runs: 'long flaky unlisted flaky',
      table,
    });
    expect(run.stdout).toContain('FLAKY specs/flaky.spec.js > reads early: too early');
    expect(run.stdout).toContain('3 passed, 0 failed');
    expect(run.stdout).toMatch(/^ +\d+\.\d s {2}specs\/long\.spec\.js$/m);
  });

  it('fails if a spec fails twice, or is skipped in its second run', async () => {
    const skipped = `${PASSES} it('vanishes', ({ skip }) => isFirstRun ? expect.fail('once') : skip());`;
    const { exitCode, stdout } = await runSuite(['proof'], { broken: FAILS, skipped });

    expect(exitCode).toBe(1);
    expect(stdout).toContain('1 passed, 2 failed');
    expect(stdout).not.toContain('FLAKY');
  });

  it('does not pass a run that ended before its last file', async () => {
    const run = await runSuite(['proof', '--bail=1'], { flaky: FAILS_ONCE, later: PASSES });
    expect(run.exitCode).toBe(1);
    expect(run.runs.match(/flaky/g)).toHaveLength(1);
  });

  it('updates the durations of the files that ran, and forgets deleted files', async () => {
    const rows = ['deleted', 'measured', 'other'].map((name) => `9999\tspecs/${name}.spec.js\n`);
    const options = { table: rows.join(''), env: { MESH_SAVE_DURATIONS: '1' } };
    const run = await runSuite(['proof', 'measured'], { measured: PASSES, other: PASSES }, options);

    expect(rows.filter((row) => run.table.includes(row))).toEqual([rows[2]]);
  });
});

describe('npm test', () => {
  it('never repeats a spec', async () => {
    const run = await runSuite(['test', '--bail=0'], { flaky: FAILS_ONCE });
    expect(run, run.stdout).toMatchObject({ exitCode: 1, runs: 'flaky' });
  });
});

describe('RunReporter', () => {
  const module = {
    type: 'module',
    relativeModuleId: 'a.spec.ts',
    errors: () => [],
    children: { allSuites: () => [] },
  };
  const spec = { module, fullName: 'last', result: () => ({ state: 'passed' }) };

  /** Reports the events, lets hours pass, and returns whether the reporter has ended the run. */
  function endsRunAfter(report) {
    vi.useFakeTimers({ toFake: ['setInterval', 'performance'] });
    onTestFinished(() => void vi.useRealTimers());
    using exit = vi.spyOn(process, 'exit').mockImplementation(() => vi.clearAllTimers());
    using _send = vi.spyOn(process, 'send').mockReturnValue(true);

    const reporter = new RunReporter();
    reporter.onInit({ config: {} });
    reporter.onTestModuleQueued(module);
    report(reporter);
    vi.advanceTimersByTime(12 * 3_600_000);
    return exit.mock.calls.length > 0;
  }

  it('ends a run in which a spec hangs', () => {
    expect(endsRunAfter((reporter) => reporter.onTestCaseReady(spec))).toBe(true);
  });

  it('does not wait for a file whose last spec is reported after its end', () => {
    const reportLate = (reporter) => {
      reporter.onTestModuleEnd(module);
      reporter.onTestCaseReady(spec);
      reporter.onTestCaseResult(spec);
    };
    expect(endsRunAfter(reportLate)).toBe(false);
  });
});
