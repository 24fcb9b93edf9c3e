/** Chooses the store for a tree with keyed actors. Other trees never load this module. */
import { hostname } from 'node:os';
import { createKeyedTree } from '../../../supervisor/cluster/keyed-tree.ts';
import type { SupervisorSpec, Tree, TreeOptions } from '../../../supervisor/index.ts';
import { systemRandom } from '../random.system.ts';
import type { PostgresJournal } from './postgres-journal.ts';

/**
 * Stores keyed actors in PostgreSQL if it is configured, otherwise in the journal file, otherwise
 * in memory.
 */
export function openKeyedTree(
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
      replaces: owns && name !== undefined,
      open: async () => (await import('./store.postgres.ts')).openPostgresStore(postgres),
    });
  }
  const { journal, clock } = options;
  return createKeyedTree(spec, options, {
    name: 'local',
    leaseMs: Infinity,
    owns: true,
    replaces: true,
    open: async () => (await import('./store.sqlite.ts')).openSqliteStore(clock, journal),
  });
}
