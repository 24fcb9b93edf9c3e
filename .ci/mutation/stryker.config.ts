import { hash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { areas, type Area } from './areas.ts';

const { MESH_MUTATE_LINES, MESH_SEED = '1' } = process.env;
if (!/^[1-9]\d*$/.test(MESH_MUTATE_LINES ?? '1'))
  throw new Error(`MESH_MUTATE_LINES must be a positive integer, not "${MESH_MUTATE_LINES}".`);

/**
 * Returns an area's files, or a sample of their lines. Lines are ranked by a hash of their text, so
 * an edit elsewhere keeps the sample. A sample has no mutants that span several lines.
 */
function targetsOf({ sources, lines }: Area): string[] {
  const files = globSync(sources, { exclude: ['**/*errors.ts'] });
  const count = MESH_MUTATE_LINES === undefined ? lines : Number(MESH_MUTATE_LINES);
  if (count === undefined) return files;
  return files
    .flatMap((file) =>
      readFileSync(file, 'utf8')
        .split('\n')
        .flatMap((text, at) => {
          const rank = hash('sha256', `${MESH_SEED} ${file} ${text}`);
          const isCode = /^\s*(?!import |readonly )[^\s/*].*\w/.test(text);
          return isCode ? { rank, target: `${file}:${at + 1}-${at + 1}` } : [];
        }),
    )
    .toSorted((one, other) => one.rank.localeCompare(other.rank))
    .slice(0, count)
    .map(({ target }) => target);
}

export default {
  mutate: areas.flatMap(targetsOf),
  testRunner: 'vitest',
  vitest: { configFile: '.ci/mutation/vitest.config.ts' },
  plugins: ['@stryker-mutator/vitest-runner', './.ci/mutation/ignore-prose.ts'],
  ignorers: ['prose'],
  // No such file: Stryker would parse it with the JavaScript API that TypeScript 7 lacks.
  tsconfigFile: 'none',
  disableTypeChecks: false,
  ignorePatterns: ['/.mesh', '/dist*', '/docs'],
  tempDirName: '.mesh/mutation/tmp',
  cleanTempDir: 'always',
  incremental: true,
  incrementalFile: '.mesh/mutation/incremental.json',
  concurrency: 1,
  timeoutMS: 30_000,
  reporters: ['progress', 'clear-text', 'html'],
  clearTextReporter: { reportTests: false, logTests: false },
  htmlReporter: { fileName: '.mesh/mutation/index.html' },
};
