import { expect, it } from 'vitest';
import { sortByUrgency } from '../../../../../runtime/cli/commands/app/status.ts';

it('`mesh status` lists failing apps first', () => {
  const apps = ['b running', 'a running', 'd degraded', 'c stopped', 'f failed', 'e crash_looping'];
  const rows = apps.map((text) => ({ app: text[0], state: text.slice(2) }));
  expect(sortByUrgency(rows).map(({ app }) => app)).toEqual(['e', 'f', 'd', 'a', 'b', 'c']);
});
