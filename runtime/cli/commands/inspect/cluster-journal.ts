/** Opens the journal that a `mesh cluster` command names. */
import { createReadStream, existsSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { createOperations } from '../../../../supervisor/cluster/operations.ts';
import { findActors, overviewOf } from '../../../../supervisor/cluster/records.ts';
import type { ClusterStore } from '../../../../supervisor/cluster/store.ts';
import type { Journal } from '../../../../supervisor/index.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { openJournal } from '../../../system/journal/journal.sqlite.ts';
import { requestClient, type ClusterClient } from '../../../system/keyed-store/file-requests.ts';
import {
  postgresJournal,
  type PostgresJournal,
} from '../../../system/keyed-store/postgres-journal.ts';
import { openPostgresStore } from '../../../system/keyed-store/store.postgres.ts';
import { openSqliteStore } from '../../../system/keyed-store/store.sqlite.ts';
import type { Invocation } from '../../command.ts';
import { cliError } from '../../errors.ts';

/** Uses the database directly, unless it is a SQLite file that a running program has locked. */
export async function withCluster(
  invocation: Invocation,
  use: (cluster: ClusterClient) => Promise<void>,
): Promise<void> {
  const place = placeOf(invocation);
  const isHosted = place.includes('://') ? undefined : false;
  try {
    await withStore(invocation, (store) =>
      use({
        ...createOperations({ store, clock: systemClock, isHosted }),
        overview: () => overviewOf(store),
        find: async (key) => findActors(store, (await overviewOf(store)).supervisors, key),
      }),
    );
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_JOURNAL_LOCKED') throw error;
    await use(requestClient(place));
  }
}

function placeOf({ args }: Invocation): string {
  const place = args['journal'] ?? process.env['DATABASE_URL'];
  if (!place) throw cliError('MESH_ERR_CLI_USAGE', 'Specify the journal, or set DATABASE_URL.');
  return place;
}

export function postgresOf(invocation: Invocation): PostgresJournal {
  const { schema } = invocation.options;
  return postgresJournal({
    url: placeOf(invocation),
    ...(typeof schema === 'string' && { schema }),
  });
}

export async function withStore(
  invocation: Invocation,
  use: (store: ClusterStore) => Promise<void>,
): Promise<void> {
  const place = placeOf(invocation);
  if (!place.includes('://')) return withFile(place, use);
  const store = await openPostgresStore(postgresOf(invocation), { creates: false });
  return use(store).finally(() => store.close());
}

export async function withFile(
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
