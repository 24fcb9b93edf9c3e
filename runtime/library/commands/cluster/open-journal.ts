/** Opens the journal that a `mesh cluster` command names. */
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { createOperations } from '../../../../supervisor/keyed/admin/operations.ts';
import { FormerPaths } from '../../../../supervisor/former-paths.ts';
import { movedStore } from '../../../../supervisor/keyed/moved-store.ts';
import { findActors, overviewOf } from '../../../../supervisor/keyed/records.ts';
import type { ClusterStore } from '../../../../supervisor/keyed/store.ts';
import type { Journal } from '../../../../supervisor/index.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { requestClient, type ClusterClient } from '../../storage/keyed/file-requests.ts';
import {
  postgresJournal,
  storageType,
  type PostgresJournal,
} from '../../storage/postgres/postgres-journal.ts';
import { openPostgresStore } from '../../storage/postgres/store.postgres.ts';
import { openSqliteStore } from '../../storage/sqlite/store.sqlite.ts';
import { actAsOwner } from '../journal/act-as-owner.ts';
import type { Invocation } from '../command.ts';
import { commandError } from '../errors.ts';
import { withJournalFile, type Access } from '../journal/journal-file.ts';

const CONNECTION_STRING = /^(?:jdbc:)?postgres(?:ql)?:|^[^/]*\bpassword\s*=/i;

/**
 * Uses the database directly, unless it is a SQLite file that a running program has locked. A command
 * that changes anything must pass `write`.
 */
export async function withCluster(
  invocation: Invocation,
  use: (cluster: ClusterClient) => Promise<void>,
  access: Access = 'read',
): Promise<void> {
  const location = locationOf(invocation);
  const callApp = invocation.appCaller?.();
  if (callApp)
    return use(
      new Proxy({} as ClusterClient, { get: (_, name) => callApp.bind(null, String(name)) }),
    );

  const isHosted = storageType(location) === 'postgres' ? undefined : false;
  try {
    await withStore(invocation, access, (store) =>
      use({
        ...createOperations({ store, clock: systemClock, isHosted }),
        releases: () => store.releases(),
        overview: () => overviewOf(store),
        find: async (key) => findActors(store, (await overviewOf(store)).supervisors, key),
      }),
    );
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_JOURNAL_LOCKED') throw error;
    using owner = actAsOwner(location);
    await use(requestClient(owner.path));
  }
}

/** Returns an empty string with `--app`, because only the mesh knows that place. */
export function locationOf({ args, appCaller }: Invocation): string {
  // Errors repeat the other arguments, so none of them may be the connection string.
  for (const [name, value] of Object.entries(args))
    if (name !== 'journal' && CONNECTION_STRING.test(value ?? ''))
      throw commandError('MESH_ERR_CLI_USAGE', `The argument <${name}> is a connection string.`, {
        hint: 'The journal is the last argument.',
      });
  if (appCaller?.()) return '';

  const location = args['journal'] ?? process.env['DATABASE_URL'];
  if (!location)
    throw commandError(
      'MESH_ERR_CLI_USAGE',
      `Specify the journal${appCaller ? ' or --app' : ''}, or set DATABASE_URL.`,
    );
  return location;
}

export function postgresOf(invocation: Invocation): PostgresJournal {
  const { schema } = invocation.options;
  return postgresJournal({
    url: locationOf(invocation),
    ...(typeof schema === 'string' && { schema }),
  });
}

export async function withStore(
  invocation: Invocation,
  access: Access,
  use: (store: ClusterStore) => Promise<void>,
): Promise<void> {
  const location = locationOf(invocation);
  const useMoved = async (opened: ClusterStore) => use(await withCurrentPaths(opened));
  if (storageType(location) === 'sqlite') return withFile(location, access, useMoved);
  const store = await openPostgresStore(postgresOf(invocation), { creates: false });
  return useMoved(store).finally(() => store.close());
}

/**
 * Shows a supervisor with `formerPath` at its path in the program. If the store also has a supervisor
 * of that name, only the running processes can tell which of the two is meant.
 */
async function withCurrentPaths(store: ClusterStore): Promise<ClusterStore> {
  const moves = (await store.releases()).flatMap(({ path, movedTo }) =>
    typeof movedTo === 'string' ? { path: movedTo, formerPath: path } : [],
  );
  if (moves.length === 0) return store;

  const stored = (await store.supervisors()).map(({ path }) => path);
  const hosted = (await store.hosts()).flatMap(({ versions }) => Object.keys({ ...versions }));
  const certain = moves.filter(
    ({ path, formerPath }) =>
      !stored.includes(path) || (hosted.includes(formerPath) && !hosted.includes(path)),
  );
  return movedStore(store, new FormerPaths(certain));
}

export const withFile = (
  path: string,
  access: Access,
  use: (store: ClusterStore, journal: Journal) => Promise<void>,
): Promise<void> =>
  withJournalFile(path, access, (journal) => use(openSqliteStore(systemClock, journal), journal));
