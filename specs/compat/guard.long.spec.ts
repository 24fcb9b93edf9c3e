/** The examples and the specs of earlier releases, from the Git history, compile and pass with this one. See README.md. */
import { existsSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { runSpecs, type Selection } from './guard/run-specs.ts';
import { errorsInExamples, newErrorsInSpecs } from './guard/type-errors.ts';
import {
  RELEASES,
  ROOT,
  checkOut,
  codeOf,
  correctedIn,
  filesIn,
  frozen,
  git,
  isSuperseded,
  projectOf,
} from './releases.ts';

const HISTORY = needs('an earlier release');
const NIGHTLY = { tags: ['nightly'] };

/** Release 0.3.0 and each later version. */
const VERSIONS = RELEASES.slice(RELEASES.indexOf('0f76b489')).filter((name) => !isSuperseded(name));

/** The specs of the previous release that run for each commit. `values/convert.mjs` covers `mesh convert`. */
const AREAS = {
  testing: /\/(testing|examples)\//,
  inspector: /\/inspector\//,
  gossip: /\/gossip\/|\/deep\/(scripting|second-run)\./,
};
const runsForEachCommit = (file) => Object.values(AREAS).some((area) => area.test(file));

const frozenSpecs = (release: string): Selection =>
  JSON.parse(readFileSync(frozen(release, 'specs.json'), 'utf8'));

/** Runs these spec files of a release, and returns those in which a test has passed. */
async function expectToPass(release: string, paths: string[]): Promise<string[]> {
  const leftOut = frozenSpecs(release);
  const selection = paths.map((file) => [file, [...leftOut[file], ...correctedIn(release, file)]]);

  const { failed, report, files } = await runSpecs(release, ROOT, Object.fromEntries(selection));
  if (failed) expect.fail(`Specs of ${release} fail. See specs/compat/README.md.\n${report}`);
  expect(files.map(({ file }) => file).toSorted()).toEqual(paths);
  return files
    .filter(({ tests }) => tests.some(({ status }) => status === 'passed'))
    .map(({ file }) => file);
}

describe('the examples of earlier releases', HISTORY, () => {
  it('compile', async () => {
    expect(await errorsInExamples(VERSIONS)).toEqual([]);
  });

  it.each(VERSIONS)('are the programs that programs.spec.ts runs: %s', (release) => {
    using copies = projectOf(ROOT, 'programs', RELEASES.slice(0, RELEASES.indexOf(release) + 1));
    using folder = scratch();
    const examples = checkOut(`${release}:specs/examples`, folder.path, []);

    const differs = (name) => codeOf(folder.file(name)) !== codeOf(copies.file(name));
    expect(filesIn(examples, ['*.ts', 'machines/*.ts']).filter(differs)).toEqual([]);
  });
});

it('keeps every frozen file as it was committed', HISTORY, () => {
  const folders = filesIn(frozen(), '*/{public.txt,programs}').map((path) => frozen(path, '..'));
  const lines = (...args) =>
    git(...args)
      .split('\n')
      .filter(Boolean);
  const commitsAdding = (...args) =>
    lines('log', '--format=%H', '--no-renames', '--diff-filter=A', ...args);

  // The rule applies from the commit that added this spec.
  const [first = 'HEAD'] = commitsAdding('-1', '--', import.meta.filename);
  const edited = [first, ...commitsAdding(`${first}..`, '--', ...folders)].flatMap((commit) =>
    lines('diff', '--name-only', '--no-renames', '--diff-filter=MD', commit, '--', ...folders),
  );
  expect(edited, 'A frozen file that needs an edit marks a break').toEqual([]);
});

for (const release of VERSIONS) {
  const isPrevious = release === RELEASES.at(-1);
  if (!isPrevious && !existsSync(frozen(release, 'specs.json'))) continue;

  describe(`the public specs of ${release}`, HISTORY, () => {
    const files = Object.keys(frozenSpecs(release));

    it('pass in the main areas', isPrevious ? {} : NIGHTLY, async () => {
      const passed = await expectToPass(release, files.filter(runsForEachCommit));
      for (const area of Object.values(AREAS))
        expect(passed).toContainEqual(expect.stringMatching(area));
    });

    it('pass in all other areas', NIGHTLY, async () => {
      await expectToPass(
        release,
        files.filter((file) => !runsForEachCommit(file)),
      );
    });

    it('have no new type errors', NIGHTLY, async () => {
      expect(await newErrorsInSpecs(release, files)).toEqual([]);
    });
  });
}
