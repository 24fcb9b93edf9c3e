/** Scripts that read `mesh --json` keep working: fields may be added, but none is lost, and none changes its type or value. */
import { expect, it } from 'vitest';
import { needs } from '../support/needs.ts';
import { runSession } from './commands/run-session.ts';
import { SESSIONS } from './commands/sessions.ts';
import { changesSince } from './recording.ts';
import { ROOT } from './releases.ts';

for (const [name, session] of Object.entries(SESSIONS))
  it(`prints what earlier releases printed: ${name}`, needs(...session.needs), async () => {
    const { results, problems } = await runSession(ROOT, session);
    expect([...problems, ...changesSince(`commands/${name}.jsonl`, results)]).toEqual([]);
  });
