import { createReadStream, existsSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { once } from '../../../../supervisor/cluster/loop.ts';
import { findActors, overviewOf } from '../../../../supervisor/cluster/records.ts';
import type { ClusterStore } from '../../../../supervisor/cluster/store.ts';
import type { ClusterOverview, Journal, KeyedActorView } from '../../../../supervisor/index.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { importActors } from '../../../system/keyed-store/import.postgres.ts';
import {
  postgresJournal,
  type PostgresJournal,
} from '../../../system/keyed-store/postgres-journal.ts';
import { openPostgresStore } from '../../../system/keyed-store/store.postgres.ts';
import { openSqliteStore } from '../../../system/keyed-store/store.sqlite.ts';
import { databaseOf, openJournal } from '../../../system/journal/journal.sqlite.ts';
import type { Database } from '../../../system/sqlite/database.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { age, duration } from '../../output/format.ts';
import { table } from '../../output/table.ts';

export const ls: Run = (invocation) =>
  withStore(invocation, async (store) => {
    const { options, out } = invocation;
    const overview = await overviewOf(store);
    const key = options['find'];
    if (typeof key === 'string') {
      const found = await findActors(store, overview.supervisors, key);
      if (found.length === 0) out.note(`No key starts with ${key}.`);
      if (found.length > 0 || out.json) out.data(found, actorsText);
    } else {
      if (overview.processes.length === 0) out.note('No process is running.');
      out.data(overview, overviewText);
    }
  });

export const restore: Run = (invocation) =>
  withStore(invocation, async (store) => {
    const { args, out } = invocation;
    const { path = '' } = args;
    const result = await once(`Restoring ${path}`, () => store.restore(path));
    if (result === 'not_found')
      throw cliError(
        'MESH_ERR_CLI_INPUT',
        `Cannot restore ${path}: it has no quarantined snapshot.`,
        {
          hint: 'List the quarantined snapshots with `mesh cluster ls`.',
        },
      );
    if (result === 'owned')
      throw cliError('MESH_ERR_CLI_INPUT', `Cannot restore ${path}: a running process owns it.`, {
        hint: 'Stop the processes that host actors first. Messages are queued in the meantime.',
      });
    out.data({ path }, () => path);
    out.note(
      'The actor resumes from the restored snapshot at the next start. Its previous snapshot is now quarantined.',
    );
  });

export const importFile: Run = async (invocation) => {
  const { args, out } = invocation;
  const { file = '' } = args;
  const target = postgresOf(invocation);
  await withFile(file, async (store, journal) => {
    if ((await store.overview()).supervisors.length === 0)
      throw cliError('MESH_ERR_CLI_INPUT', `Cannot import ${file}: it contains no keyed actors.`, {
        hint: 'Add `keyed` to the spec, and start the program once with this file.',
      });
    const actors = await importActors(databaseOf(journal) as Database, target);
    out.data({ actors }, () => `Actors imported: ${actors}.`);
  });
};

function placeOf({ args }: Invocation): string {
  const place = args['journal'] ?? process.env['DATABASE_URL'];
  if (!place) throw cliError('MESH_ERR_CLI_USAGE', 'Specify the journal, or set DATABASE_URL.');
  return place;
}

function postgresOf(invocation: Invocation): PostgresJournal {
  const { schema } = invocation.options;
  return postgresJournal({
    url: placeOf(invocation),
    ...(typeof schema === 'string' && { schema }),
  });
}

async function withStore(
  invocation: Invocation,
  use: (store: ClusterStore) => Promise<void>,
): Promise<void> {
  const place = placeOf(invocation);
  if (!place.includes('://')) return withFile(place, use);
  const store = await openPostgresStore(postgresOf(invocation), { creates: false });
  return use(store).finally(() => store.close());
}

async function withFile(
  path: string,
  use: (store: ClusterStore, journal: Journal) => Promise<void>,
): Promise<void> {
  if (!existsSync(path))
    throw cliError(
      'MESH_ERR_CLI_INPUT',
      `Cannot open the journal ${path}: the file does not exist.`,
    );
  // `openJournal` would treat a file that is not a database as corrupt, and rename it.
  if (!(await text(createReadStream(path, { end: 5 })).catch(() => '')).startsWith('SQLite'))
    throw cliError(
      'MESH_ERR_CLI_INPUT',
      `Cannot open the journal ${path}: it is not a SQLite database.`,
    );
  const journal = openJournal({
    path,
    clock: systemClock,
    onCorrupt(error) {
      throw error;
    },
  });
  try {
    await use(openSqliteStore(systemClock, journal), journal);
  } finally {
    journal.close();
  }
}

function overviewText(overview: ClusterOverview): string {
  const { processes, supervisors, mail, deadLetters, held, quarantined } = overview;
  const section: typeof table = (head, rows) => (rows.length > 0 ? table(head, rows) : '');
  const lease = (ms: number | null) => (ms === null ? '-' : ms < 0 ? 'over' : duration(ms));
  return [
    section(
      ['process', 'node', 'lease', 'slots', 'awake', 'commit', 'runs'],
      processes.map(({ name, node, leaseLeftMs, slots, awake, commitMs, versions }) => [
        name,
        node,
        lease(leaseLeftMs),
        slots,
        awake,
        `${Math.round(commitMs)} ms`,
        Object.entries(versions)
          .map((pair) => pair.join(' ').trim())
          .join(', ') || '-',
      ]),
    ),
    section(
      ['supervisor', 'actors', 'slots', 'without owner'],
      supervisors.map(({ path, actors, slots, unowned }) => [path, actors, slots, unowned]),
    ),
    `Queued messages: ${mail.waiting}. Dead letters: ${deadLetters.count}. Suspended actors: ${held.count}.`,
    section(
      ['suspended actor', 'age', 'reason'],
      held.newest.map(({ path, ageMs, reason }) => [path, duration(ageMs), reason]),
    ),
    section(
      ['oldest message for', 'event', 'age'],
      mail.oldest.map(({ path, event, ageMs }) => [path, event.type, duration(ageMs)]),
    ),
    section(
      ['dead letter for', 'event', 'age', 'reason'],
      deadLetters.newest.map((one) => [one.path, one.event.type, duration(one.ageMs), one.reason]),
    ),
    section(
      ['quarantined snapshot', 'age', 'reason'],
      quarantined.map(({ path, ageMs, code }) => [path, duration(ageMs), code]),
    ),
  ]
    .filter(Boolean)
    .join('\n\n');
}

function actorsText(actors: readonly KeyedActorView[]): string {
  const nowMs = Date.now();
  const wakes = (ms: number | null) =>
    ms === null ? '-' : ms > nowMs ? `in ${duration(ms - nowMs)}` : 'now';
  const reasons = actors.flatMap(({ heldReason }) => heldReason ?? []);
  const rows = table(
    ['actor', 'state', 'process', 'saved', 'due', 'mail'],
    actors.map(({ path, state, process, savedAtMs, wakeAtMs, waiting, heldReason }) => [
      path,
      heldReason === null ? state : `${state} (held)`,
      process ?? '-',
      savedAtMs > 0 ? `${age(savedAtMs, nowMs)} ago` : '-',
      wakes(wakeAtMs),
      waiting,
    ]),
  );
  return reasons.length > 0 ? `${rows}\n\n${reasons.join('\n')}` : rows;
}
