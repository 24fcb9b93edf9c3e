/** Sends jobs to teams until it is killed. In the round `last`, it prints the broken rules instead. */
import { writeSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { startTree } from '../../../runtime/actors.ts';
import { TEAMS, auditTeams, teamsOf } from './family-team.ts';

const JOBS_MAX = 200;
const AUDITS_MAX = 600;
const [journal, kind, round, ...acknowledged] = process.argv.slice(2);

let calls = 0;
async function call() {
  if (round !== 'last' && ++calls % 11 === 0) throw new Error('503');
}
const tree = await startTree(teamsOf(call, kind === 'keyed' && {}), { journal, logger: () => {} });

if (round === 'last') {
  let violations = await auditTeams(tree, acknowledged);
  for (let left = AUDITS_MAX; left > 0 && violations.length > 0; left--) {
    await delay(50);
    violations = await auditTeams(tree, acknowledged);
  }
  writeSync(1, JSON.stringify(violations));
} else
  for (let index = 1; index <= JOBS_MAX; index++) {
    const job = `${index % 7 === 0 ? 'bad' : 'job'}-${round}-${index}`;
    tree.sendDurably(TEAMS[index % TEAMS.length], { type: 'job', job }).then(
      () => writeSync(1, `${job}\n`),
      // A refused event was not acknowledged.
      () => {},
    );
    await delay(5);
  }
await tree.stop();
