import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { COMMANDS } from '../../runtime/cli/command-table.ts';
import { SESSIONS, WITHOUT_JSON, commandOf } from './commands/sessions.ts';
import { recordingsOf } from './recording.ts';
import { frozen } from './releases.ts';

const missingIn = (lines: string[], table) => {
  const used = new Set([...WITHOUT_JSON, ...lines.map((line) => commandOf(line, COMMANDS))]);
  return table.filter((name) => !used.has(name));
};

it('runs every command successfully in a session of commands/sessions.ts', () => {
  const lines = Object.values(SESSIONS)
    .flatMap(({ steps }) => steps.map((step) => [step].flat()))
    .filter(([line, step]) => typeof line === 'string' && !step?.fails)
    .map(([line]) => line);
  expect(
    missingIn(
      lines,
      COMMANDS.map(({ name }) => name),
    ),
  ).toEqual([]);
});

it('has a recorded result for every command of 0.3.0', () => {
  const lines = Object.keys(SESSIONS)
    .flatMap((name) => recordingsOf(`commands/${name}.jsonl`))
    .flatMap(([, results]) => [...results].filter(([, { exitCode }]) => exitCode === 0))
    .map(([line]) => line);
  const names = readFileSync(frozen('0.3.0/public.txt'), 'utf8').match(
    /(?<=^command: mesh )[\w -]*\w/gm,
  );
  expect(missingIn(lines, names)).toEqual([]);
});
