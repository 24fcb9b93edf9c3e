/** Runs the public specs of a release against a checkout, in a Vitest of their own. */
import { chmodSync, existsSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { execa } from 'execa';
import { SOURCE_CONDITION } from '../../support/run-folder.ts';
import { put, scratch } from '../../support/scratch.ts';
import { ROOT } from '../releases.ts';
import { writePublicSpecs } from './public-specs.ts';

/** Spec files, each with the titles of the tests that must not run. */
export type Selection = Record<string, string[]>;

/** These specs test load or the test equipment, not what a call means. */
const UNRELATED = /^specs\/(benches|support)\/|at-scale|random-|scenarios\/(month|ticket-shop)/;
/** Each of these files expects a process of its own. */
const ISOLATED = /^specs\/(deep|readme|scenarios)\//;
/** Ends a test that waits for a result that no longer comes. */
const HANG_MS = 600_000;

const SETUP = [
  'support/fast-imports.ts',
  'support/flush-compile-cache.ts',
  'support/temporary-apps.ts',
  'support/run-seed.ts',
  'compat/guard/setup.ts',
].map((path) => join(ROOT, 'specs', path));

function vitestConfig(leftOut: Selection) {
  const project = (name, isolate) => ({
    test: {
      name,
      isolate,
      include: Object.keys(leftOut).filter((file) => ISOLATED.test(file) === isolate),
      experimental: { viteModuleRunner: false, nodeLoader: false },
      setupFiles: SETUP,
      provide: { leftOut },
      testTimeout: HANG_MS,
      hookTimeout: HANG_MS,
    },
  });
  return {
    ssr: { resolve: { conditions: [SOURCE_CONDITION] } },
    test: {
      cache: false,
      silent: true,
      maxWorkers: 2,
      passWithNoTests: true,
      // A helper may call an internal function that shares its name with a public one, while it loads.
      dangerouslyIgnoreUnhandledErrors: true,
      strictTags: false,
      tags: [{ name: 'nightly' }],
      reporters: ['dot', ['json', { outputFile: 'results.json' }]],
      projects: [project('shared', false), project('isolated', true)],
    },
  };
}

/** Runs the selected specs, or else all public ones. Returns the result of each file, and Vitest's report. */
export async function runSpecs(release: string, checkout: string, selection?: Selection) {
  using folder = scratch();
  // Apps run as other users.
  chmodSync(folder.path, 0o755);
  const patterns = selection ? Object.keys(selection) : 'specs/*/**/*.spec.ts';
  const leftOut = writePublicSpecs({ release, checkout, folder: folder.path, patterns })
    .filter((file) => !UNRELATED.test(file))
    .map((file) => [file, selection?.[file] ?? []]);
  const config = JSON.stringify(vitestConfig(Object.fromEntries(leftOut)));
  put(folder.path, { 'vitest.config.js': `export default ${config};` });

  const vitest = join(ROOT, 'node_modules/vitest/vitest.mjs');
  const args = [vitest, 'run', '--tagsFilter=!nightly', '--configLoader=native'];
  const { failed, stderr: report } = await execa(process.execPath, args, {
    cwd: folder.path,
    env: { MESH_SOAK: '', NO_COLOR: '1' },
    reject: false,
  });
  if (!existsSync(folder.file('results.json'))) throw new Error(`Vitest crashed:\n${report}`);

  const { testResults } = JSON.parse(readFileSync(folder.file('results.json'), 'utf8'));
  const files = testResults.map(({ name, assertionResults }) => ({
    file: relative(folder.path, name),
    tests: assertionResults.map(({ ancestorTitles, title, status }) => ({
      title: [...ancestorTitles, title].join(' > '),
      status,
    })),
  }));
  return { failed, report, files };
}
