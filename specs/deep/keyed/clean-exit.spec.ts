/** Which ends of a real process count against the actors that it was running. */
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { openPostgresStore } from '../../../runtime/library/storage/postgres/store.postgres.ts';
import { openSqliteStore } from '../../../runtime/library/storage/sqlite/store.sqlite.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';

const url = (path) => JSON.stringify(new URL(path, import.meta.url).href);

/** Runs `end` once its only actor, which never finishes its work, is running. */
const programOf = (journal, end) => `
  import { postgresJournal, startTree } from ${url('../../../runtime/actors.ts')};
  import { orderOf, shopOf } from ${url('../../support/keyed/shop.ts')};
  const logic = orderOf({ work: () => new Promise(() => setImmediate(() => { ${end} })) });
  const tree = await startTree(shopOf({ logic }), { journal: ${journal}, logger: () => {} });
  if (!(await tree.read('shop/order/1'))) tree.send('shop/order/1', { type: 'work' });`;

/** The code that ends the process, how it ends, and the count of the actor afterwards. */
const ENDS = [
  [`process.kill(process.pid, 'SIGKILL')`, 'SIGKILL', 0],
  ['process.exit(0)', 0, 0],
  [`process.kill(process.pid, 'SIGTERM')`, 'SIGTERM', 0],
  [`process.on('SIGINT', () => process.exit(130)).kill(process.pid, 'SIGINT')`, 130, 0],
  ['process.exit(1)', 1, 1],
];

async function checkEnds(journal, attemptsOf) {
  for (const [end, outcome, count] of ENDS) {
    const args = ['--input-type=module', '--eval', programOf(journal, end)];
    const { signal, exitCode, stderr } = await execa(process.execPath, args, { reject: false });
    expect(signal ?? exitCode, stderr).toBe(outcome);
    await until(async () => (await attemptsOf()).length === count);
  }
}

it('counts a crash, but not an exit with code 0 or after a signal, in SQLite', async () => {
  using folder = scratch();
  const path = join(folder.path, 'shop.sqlite');
  await checkEnds(JSON.stringify(path), async () => {
    const journal = openJournal({ path, clock: systemClock });
    return openSqliteStore(systemClock, journal)
      .attempts()
      .finally(() => journal.close());
  });
});

describe('in PostgreSQL', needs('postgres'), () => {
  let server;
  beforeAll(async () => void (server = await startPostgres()));
  afterAll(() => server[Symbol.asyncDispose]());

  it('counts a crash, but not an exit with code 0 or after a signal', async () => {
    const store = await openPostgresStore({ url: server.url, schema: 'mesh' });
    const journal = `postgresJournal({ url: '${server.url}', name: 'a' })`;
    await checkEnds(journal, () => store.attempts()).finally(() => store.close());
  });
});
