/** The storage of a mode, which outlives its releases. */
import { startTree } from '../../../runtime/actors.ts';
import {
  databaseOf,
  openJournal,
} from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { admit } from '../../../runtime/library/storage/keyed/release.ts';
import { openSqliteStore } from '../../../runtime/library/storage/sqlite/store.sqlite.ts';
import { checkedTree } from '../../../supervisor/create-tree.ts';
import { FormerPaths } from '../../../supervisor/former-paths.ts';
import type { Journal, Logger, SupervisorSpec, Tree } from '../../../supervisor/index.ts';
import { createKeyedTree } from '../../../supervisor/keyed/keyed-tree.ts';
import type { ClusterStore } from '../../../supervisor/keyed/store.ts';
import { scratch } from '../../support/scratch.ts';
import { LEASE_MS, queuedPostgres } from '../xstate/postgres-storage.ts';
import { ONLY_PROCESS, intercepted } from '../xstate/stores.ts';
import type { World } from './world.ts';

interface StartOptions {
  readonly logger: Logger;
}

export interface Storage extends AsyncDisposable {
  readonly journal?: Journal;
  start(spec: SupervisorSpec, options: StartOptions): Promise<Tree>;
  /** Starts a second process, which reads keyed actors but runs none. */
  startReader(spec: SupervisorSpec): Promise<Tree>;
  /** Passes the value for the `journal` option of `checkRelease`. */
  withLocation<Result>(use: (location: string) => Promise<Result>): Promise<Result>;
}

const READER = { name: 'reader', owns: false, replaces: false };

/** Each process gets its own ids, and no jitter. */
function processOptions({ clock }: World) {
  const id = clock.now().toString(16);
  const hex = (bytes: number) => id.padStart(2 * bytes, '0').slice(-2 * bytes);
  return { clock, random: { fraction: () => 0.5, hex } };
}

async function startMember(
  world: World,
  spec: SupervisorSpec,
  membership,
  logger: Logger = () => {},
) {
  const options = { ...processOptions(world), logger };
  const tree = await createKeyedTree(checkedTree(spec), options, membership);
  await tree.start();
  return tree;
}

export function inSqlite(world: World): Storage {
  const journal = openJournal({ path: ':memory:', clock: world.clock });
  const open = async () => intercepted(openSqliteStore(world.clock, journal), (_, call) => call());

  return {
    journal,
    start: (spec, options) => startTree(spec, { ...processOptions(world), ...options, journal }),
    startReader: (spec) => startMember(world, spec, { ...ONLY_PROCESS, ...READER, open }),
    async withLocation(use) {
      using folder = scratch();
      const file = folder.file('journal.sqlite');
      const db = databaseOf(journal);
      db.use(() => db.statement('VACUUM INTO ?').run(file));
      return await use(file);
    },
    [Symbol.asyncDispose]: async () => journal.close(),
  };
}

/** A process with a lease would poll thousands of times in a run, so only the server is told of one. */
const withLease = (store: ClusterStore): ClusterStore => ({
  ...store,
  join: (process) => store.join({ ...process, leaseMs: LEASE_MS }),
  heartbeat: (beat) => store.heartbeat({ ...beat, leaseMs: LEASE_MS }),
});

export function inPostgres(world: World): Storage {
  const { url, open, idle, dropTables } = queuedPostgres(world);
  const member = { ...ONLY_PROCESS, open: async () => withLease(await open()) };
  world.idle = idle;

  return {
    start(spec, options) {
      const terms = {
        ...options,
        clock: world.clock,
        formerPaths: FormerPaths.in(spec),
        owns: true,
      };
      const admitted = { ...member, admit: (store, kinds) => admit(store, kinds, terms) };
      return startMember(world, spec, admitted, options.logger);
    },
    startReader: (spec) => startMember(world, spec, { ...member, ...READER }),
    withLocation: (use) => use(url),
    [Symbol.asyncDispose]: dropTables,
  };
}
