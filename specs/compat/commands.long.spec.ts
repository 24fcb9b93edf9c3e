/** Scripts that read `mesh --json` keep working: fields may be added, but none is lost, and none changes its type or value. */
import { expect, it } from 'vitest';
import { needs } from '../support/needs.ts';
import { ADVICE, unannounced } from './changes.ts';
import { runSession } from './commands/run-session.ts';
import { SESSIONS } from './commands/sessions.ts';
import { differencesFrom } from './recording.ts';

for (const [name, session] of Object.entries(SESSIONS))
  it(`prints what the previous release printed: ${name}`, needs(...session.needs), async () => {
    const file = `commands/${name}.jsonl`;
    const { results, problems } = await runSession(session);
    expect(problems).toEqual([]);
    expect(unannounced(file, differencesFrom(file, results)), ADVICE).toEqual([]);
  });
