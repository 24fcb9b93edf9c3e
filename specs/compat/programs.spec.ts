/**
 * Programs for the previous release run unchanged with this one. `documented/programs` has the examples of its manual and
 * their output. `documented/values` has programs that print values and error codes, and what it returned to them.
 * @module-tag slow
 */
import { expect, it } from 'vitest';
import { matchesOutput } from '../support/docs/transcript.ts';
import { ADVICE, unannounced } from './changes.ts';
import says from './documented/programs/says.json' with { type: 'json' };
import { runProgram } from './programs.ts';
import { differencesFrom, parseResults } from './recording.ts';
import { documented, filesIn } from './releases.ts';

const failure = (error: Error): string[] => [`run: ${error.message}`];

it.each(filesIn(documented('programs'), '*.ts'))('%s prints its recorded output', async (name) => {
  const found = await runProgram(documented('programs'), name).then(
    (output) => (matchesOutput(says[name], output) ? [] : [`output: is ${output}`]),
    failure,
  );
  expect(unannounced(`programs/${name}`, found), ADVICE).toEqual([]);
});

it.each(filesIn(documented('values'), '*.mjs'))('%s gets its recorded values', async (name) => {
  const file = `values/${name.replace('.mjs', '.jsonl')}`;
  const found = await runProgram(documented('values'), name).then(
    (output) => differencesFrom(file, parseResults(output)),
    failure,
  );
  expect(unannounced(file, found), ADVICE).toEqual([]);
});
