/** Chooses the store for a tree with keyed actors. Other trees never load this module. */
import { hostname } from 'node:os';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import type { Membership } from '../../../../supervisor/keyed/keyed-tree.ts';
import { checkAllDurableKeyed, kindsOf } from '../../../../supervisor/keyed/kind.ts';
import { movedStore } from '../../../../supervisor/keyed/moved-store.ts';
import type { ClusterStore } from '../../../../supervisor/keyed/store.ts';
import { FormerPaths } from '../../../../supervisor/former-paths.ts';
import type { Logger, SupervisorSpec, Tree, TreeOptions } from '../../../../supervisor/index.ts';
import { databaseOf } from '../journal/journal.sqlite.ts';
import { systemRandom } from '../../../system/random.system.ts';
import { announceJournal } from './announce.ts';
import { watchExit } from './clean-exit.ts';
import type { PostgresJournal } from '../postgres/postgres-journal.ts';
import { processMemory } from './process-memory.ts';
import type { Lineage } from './release.ts';
import { treeParts } from './tree-parts.ts';

interface Checks {
  /** Receives the warnings of the release check. */
  readonly logger?: Logger | undefined;
  readonly checkRelease?: boolean | undefined;
  /** Runs first, on the store with its stored names. It rejects to refuse the release. */
  readonly check?: ((store: ClusterStore) => Promise<Lineage>) | undefined;
}

/**
 * Stores keyed actors in PostgreSQL if it is configured, otherwise in the journal file, otherwise
 * in memory. A test tree passes no `Checks`, and is not checked.
 */
export async function openKeyedTree(
  spec: SupervisorSpec,
  options: TreeOptions,
  postgres?: PostgresJournal,
  { logger: reported = options.logger, checkRelease, check }: Checks = { checkRelease: false },
): Promise<Tree> {
  const { journal, clock, logger } = options;
  const formerPaths = FormerPaths.in(spec);
  let store: ClusterStore;
  const create = async (membership: Membership): Promise<Tree> => {
    const { createKeyedTree } = await import('../../../../supervisor/keyed/keyed-tree.ts');
    // Actors in memory have no earlier release.
    if (!postgres && !journal) return createKeyedTree(spec, options, membership);
    const { admit } = await import('./release.ts');
    const terms = { clock, logger: reported, checkRelease, formerPaths, owns: membership.owns };
    return createKeyedTree(spec, options, {
      ...membership,
      async admit(translated, kinds) {
        const lineage = await check?.(store);
        return admit(translated, kinds, { ...terms, lineage, isShared: postgres !== undefined });
      },
    });
  };
  const join = async (membership: Membership): Promise<Tree> => {
    const tree = await create({ ...membership, memory: processMemory });
    const { toStored } = formerPaths;
    if (tree.cluster) treeParts.set(tree.cluster, { store, toStored, logger });
    return tree;
  };

  if (postgres) {
    // An invalid spec must not create or change the tables.
    kindsOf(spec);
    checkAllDurableKeyed(spec, spec.id);
    // Opening the store begins the wait for a killed predecessor, so the other modules load afterwards.
    const { openPostgresStore } = await import('../postgres/store.postgres.ts');
    store = await openPostgresStore(postgres);

    const { name, leaseMs, owns, idleMs } = postgres;
    const shared = await join({
      name: name ?? `${hostname()}:${process.pid}:${systemRandom.hex(2)}`,
      leaseMs,
      idleMs,
      owns,
      watchExit,
      replaces: owns && name !== undefined,
      open: async () => store,
    }).catch(async (error: unknown) => {
      // The store is already open if an import fails.
      await store.close();
      throw error;
    });
    announceJournal(postgres);
    return shared;
  }

  const { serveRequests } = await import('./file-requests.ts');
  const tree = await join({
    name: 'local',
    leaseMs: Infinity,
    owns: true,
    watchExit: options.journal && watchExit,
    replaces: true,
    open: async () =>
      (store = (await import('../sqlite/store.sqlite.ts')).openSqliteStore(clock, journal)),
  });
  const db = journal && databaseOf(journal);
  const file = db?.use(() => db.statement('PRAGMA database_list').get()?.['file']);
  if (file && tree.cluster) {
    announceJournal({ file: String(file) });
    const served = { ...tree.cluster, releases: () => movedStore(store, formerPaths).releases() };
    const stop = serveRequests(String(file), served, (error) => {
      const message = `Answering a request from \`mesh cluster\` failed: ${errorMessage(error)}`;
      logger?.({ level: 'warn', message });
    });
    void tree.ended.then(stop, stop);
  }
  return tree;
}
