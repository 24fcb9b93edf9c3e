/**
 * Programs for earlier releases run unchanged with this one. `RELEASE/programs` has the examples of a release and their
 * output. `RELEASE/values` has programs that print values and error codes, and what the release returned to them.
 * @module-tag slow
 */
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { matchesOutput } from '../support/docs/transcript.ts';
import { changesSince, parseResults, recordingsOf } from './recording.ts';
import { RELEASES, ROOT, filesIn, frozen, projectOf, runProgram } from './releases.ts';

describe.each(RELEASES)('an example of %s', (release) => {
  const says = JSON.parse(readFileSync(frozen(release, 'programs/says.json'), 'utf8'));

  it('has its recorded output', () => {
    expect(filesIn(frozen(release, 'programs'), '*.ts')).toEqual(Object.keys(says).toSorted());
  });

  it.each(Object.keys(says))('%s prints its recorded output', async (name) => {
    using project = projectOf(ROOT, 'programs', RELEASES.slice(0, RELEASES.indexOf(release) + 1));
    const output = await runProgram(ROOT, project.file(name));
    expect(matchesOutput(says[name], output), output).toBe(true);
  });
});

const programs = RELEASES.flatMap((release) => filesIn(frozen(release, 'values'), '*.mjs'));

it.each(programs)('%s gets the same values as with each earlier release', async (name) => {
  using project = projectOf(ROOT, 'values', RELEASES);
  const path = `values/${name.replace('.mjs', '.jsonl')}`;
  const today = parseResults(await runProgram(ROOT, project.file(name)));
  expect(recordingsOf(path)).not.toEqual([]);
  expect(changesSince(path, today)).toEqual([]);
});
