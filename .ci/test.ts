// Runs a test suite: `node .ci/test.ts check|test|library|proof [scenarios|month|nightly|bundle] [VITEST ARGUMENTS]`. The steps
// of a suite run at the same time, because specs wait for processes and disks while the compiler works.
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { saveDurations } from './durations.ts';
import { ROOT, readManifest } from './manifest.ts';
import { runStep, runStepWithRetry, stopSteps } from './step.ts';
import { fileDurations, summarize } from './summary.ts';

// These specs spend half of their time waiting for processes, leases and timeouts, so two workers
// per core keep all cores busy.
const PROOF = `vitest run --maxWorkers=${2 * availableParallelism()}`;
const SCENARIOS = `${PROOF} --project proof --project costly --tagsFilter=!nightly`;
// The extra worker uses the time that the others spend waiting.
const QUICK = `vitest run --maxWorkers=${availableParallelism() + 1} --project core`;
const CHECKS = {
  // With several checkers, each one checks the same library types again.
  types: 'tsc --checkers 1 --incremental --tsBuildInfoFile node_modules/.cache/types.json',
  'ui types': 'tsc -p runtime/dashboard/ui --checkers 1',
  format: 'oxfmt --check',
};
/** These specs use the workers, helper programs and lazily loaded packages that bundling can break. */
const ON_BUNDLE = [
  'package-bundle',
  'package-debian',
  'laptop',
  'acme-order',
  'dashboard',
  'servers',
  'apps/backup',
]
  .map((name) => `specs/scenarios/${name}.spec.ts`)
  .join(' ');
/** The specs of the actor library, as parts of their paths. */
const LIBRARY = [
  'machines/kernel/',
  'supervisor/',
  'runtime/library/',
  'runtime/async-context',
  'runtime/moved-program',
  'compliance/cluster-',
  'compliance/journal',
  'compliance/outcomes',
  'simulation/durable',
  'simulation/families',
  'types/',
]
  .map((path) => `specs/${path}`)
  .join(' ');
const SUITES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  check: { ...CHECKS, lint: 'oxlint', specs: 'vitest run --project core --tagsFilter=!slow' },
  test: {
    ...CHECKS,
    lint: 'oxlint --type-aware',
    'unused code': 'knip --no-progress',
    specs: `${QUICK} --project readme`,
  },
  library: { specs: `${QUICK} --tagsFilter=!slow ${LIBRARY}` },
  proof: { specs: SCENARIOS },
  'proof scenarios': { specs: SCENARIOS },
  'proof scenarios 1/2': { specs: `${SCENARIOS} --shard=1/2` },
  'proof scenarios 2/2': { specs: `${SCENARIOS} --shard=2/2` },
  'proof month': { specs: `${PROOF} --project month` },
  'proof nightly': { specs: `${PROOF} --project proof --project costly --project month` },
  'proof bundle': { specs: `${PROOF} --project proof ${ON_BUNDLE}` },
};
/** The proof continues after a few failed specs, because their files get a second run at its end. */
const PROOF_FAILURES_MAX = 10;

const words = process.argv.slice(2);
const suite = Object.keys(SUITES).findLast((name) => `${words.join(' ')} `.startsWith(`${name} `));
if (suite === undefined)
  throw new Error(`Expected one of ${Object.keys(SUITES).join(', ')}; got "${words.join(' ')}".`);
/** The remaining words are for Vitest, such as parts of the paths of the files to run. */
const vitestArgs = words.slice(suite.split(' ').length);
const isProof = suite.startsWith('proof');
if (!vitestArgs.some((word) => word.startsWith('--bail')))
  vitestArgs.push(`--bail=${isProof ? PROOF_FAILURES_MAX : 1}`);

// npm forwards a signal only to this process, so it has to stop the steps itself.
for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.once(signal, () => {
    stopSteps(signal);
    process.kill(process.pid, signal);
  });

/** Builds the release archive, and unpacks it into a temporary folder that it returns. */
function unpackRelease(): string {
  const folder = mkdtempSync(join(tmpdir(), 'mesh-bundle-'));
  process.once('exit', () => rmSync(folder, { recursive: true }));
  // Apps run as other users, and start programs of the release.
  chmodSync(folder, 0o755);
  const platform = `linux-${process.arch}`;
  const node = (...args: string[]) => execFileSync(process.execPath, args, { cwd: ROOT });
  node('.ci/build.ts', '--package-only', '--if-stale');
  node('.ci/releases.ts', folder, join(ROOT, 'dist'), platform);
  const name = `mycelium-mesh-${readManifest(ROOT).version}`;
  execFileSync('tar', ['-xzf', `${name}-${platform}.tar.gz`], { cwd: folder });
  return join(folder, name);
}

// `specs/support/bundled.ts` reads this variable.
if (suite === 'proof bundle') process.env['MESH_SPEC_RELEASE'] = unpackRelease();
// `specs/support/repetitions.ts` reads this variable.
if (suite === 'proof nightly') process.env['MESH_SOAK'] = '1';
// Vitest would otherwise store its API token in the home directory.
if (!isProof) process.env['XDG_DATA_HOME'] = join(ROOT, 'node_modules/.cache/data');

/** Adds the user's arguments to a Vitest command. Vitest rejects a second `--maxWorkers`. */
function commandOf(line: string): string[] {
  const command = line.split(' ');
  if (command[0] !== 'vitest') return command;

  const setsWorkers = (word: string) => /^--max-?workers/i.test(word);
  const isOverridden = (word: string) => setsWorkers(word) && vitestArgs.some(setsWorkers);
  return [...command.filter((word) => !isOverridden(word)), ...vitestArgs];
}

const run = isProof ? runStepWithRetry : runStep;
const steps = Object.entries(SUITES[suite] ?? {}).map(([name, line]) => run(name, commandOf(line)));
const results = (await Promise.all(steps)).flatMap((step) => step.results);

if (process.env['MESH_SAVE_DURATIONS'] === '1')
  saveDurations(ROOT, fileDurations(results.filter(({ failed }) => failed === 0)));
const { lines, isOk } = summarize(results, process.env['MESH_REQUIRE_PACKAGES'] === '1');
console.log(lines.join('\n'));
process.exitCode = isOk ? 0 : 1;
