import { expect, it } from 'vitest';
import { COMMANDS } from '../../runtime/cli/command-table.ts';
import { SESSIONS } from './commands/sessions.ts';

/** Commands that speak a protocol with another program instead of printing a result. */
const WITHOUT_JSON = ['receive', 'git receive-pack', 'git deploy', 'access shell', 'complete'];
const names = new Set(COMMANDS.map(({ name }) => name));

function commandOf(line: string): string {
  const [first, second] = line.replace(/^--home \S+ /, '').split(' ');
  return names.has(`${first} ${second}`) ? `${first} ${second}` : first;
}

it('runs every command successfully in a session of commands/sessions.ts', () => {
  const used = Object.values(SESSIONS)
    .flatMap(({ steps }) => steps.map((step) => [step].flat()))
    .filter(([line, step]) => typeof line === 'string' && !step?.fails)
    .map(([line]) => commandOf(line));
  expect([...names.difference(new Set([...WITHOUT_JSON, ...used]))]).toEqual([]);
});
