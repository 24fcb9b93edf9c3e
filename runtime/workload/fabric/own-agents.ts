/**
 * Converts the agents of a single-server mesh when it first starts as part of a multi-server mesh.
 */
import type { Clock } from '../../../machines/kernel/clock.ts';
import { ONLY_SERVER } from '../../../machines/workload/plan.ts';
import { withDatabase, type Database } from './database.ts';

const TABLES = ['nodes', 'slots', 'slotReports', 'endpoints', 'instances'] as const;

const agentsOf = (db: Database): string[] =>
  db
    .all<{ node: string }>('SELECT node FROM nodes WHERE machine = :machine', {
      machine: ONLY_SERVER,
    })
    .map(({ node: agent }) => agent)
    .toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }));

/** Reads the agents and apps from a single-server database. */
export const readSingleServerState = (
  path: string,
  clock: Clock,
): { readonly agents: readonly string[]; readonly apps: readonly string[] } =>
  withDatabase(path, clock, (db) => ({
    agents: agentsOf(db),
    apps: db.all<{ app: string }>('SELECT app FROM plans ORDER BY app').map(({ app }) => app),
  }));

/**
 * Renames the agents to their multi-server names in one transaction. Their instances keep running
 * and are adopted under the new names. Idempotent.
 */
export function renameAgents(
  path: string,
  clock: Clock,
  { server, agents }: { readonly server: string; readonly agents: readonly string[] },
): void {
  withDatabase(path, clock, (db) =>
    db.write(() => {
      for (const [at, before] of agentsOf(db).entries()) {
        const name = agents[at];
        if (name === undefined) continue;
        for (const table of TABLES)
          db.run(`UPDATE ${table} SET node = :name WHERE node = :before`, { name, before });
        db.run('UPDATE nodes SET machine = :server WHERE node = :name', { server, name });
      }
      db.run('UPDATE homes SET machine = :server WHERE machine = :before', {
        server,
        before: ONLY_SERVER,
      });
    }),
  );
}
