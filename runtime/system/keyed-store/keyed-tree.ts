/** Chooses the store for a tree with keyed actors. Other trees never load this module. */
import { hostname } from 'node:os';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { createKeyedTree } from '../../../supervisor/cluster/keyed-tree.ts';
import type { SupervisorSpec, Tree, TreeOptions } from '../../../supervisor/index.ts';
import { databaseOf } from '../journal/journal.sqlite.ts';
import { systemRandom } from '../random.system.ts';
import { watchExit } from './clean-exit.ts';
import { serveRequests } from './file-requests.ts';
import type { PostgresJournal } from './postgres-journal.ts';

/**
 * Stores keyed actors in PostgreSQL if it is configured, otherwise in the journal file, otherwise
 * in memory.
 */
export async function openKeyedTree(
  spec: SupervisorSpec,
  options: TreeOptions,
  postgres?: PostgresJournal,
): Promise<Tree> {
  if (postgres) {
    const { name, leaseMs, owns } = postgres;
    return createKeyedTree(spec, options, {
      name: name ?? `${hostname()}:${process.pid}:${systemRandom.hex(2)}`,
      leaseMs,
      owns,
      watchExit,
      replaces: owns && name !== undefined,
      open: async () => (await import('./store.postgres.ts')).openPostgresStore(postgres),
    });
  }
  const { journal, clock } = options;
  const tree = await createKeyedTree(spec, options, {
    name: 'local',
    leaseMs: Infinity,
    owns: true,
    watchExit: options.journal && watchExit,
    replaces: true,
    open: async () => (await import('./store.sqlite.ts')).openSqliteStore(clock, journal),
  });
  const db = journal && databaseOf(journal);
  const file = db?.use(() => db.statement('PRAGMA database_list').get()?.['file']);
  if (file && tree.cluster) {
    const stop = serveRequests(String(file), tree.cluster, (error) => {
      const message = `Answering a request from \`mesh cluster\` failed: ${errorMessage(error)}`;
      options.logger?.({ level: 'warn', message });
    });
    void tree.ended.then(stop, stop);
  }
  return tree;
}
