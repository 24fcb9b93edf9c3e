/** Deletes the orphans that the option `drop` names. An interrupted deletion continues at the next start. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { deletionOf } from '../../../../supervisor/durable/journal.ts';
import { NOTE, recipientIn } from '../../../../supervisor/durable/moved-journal.ts';
import type { Journal, Logger } from '../../../../supervisor/index.ts';
import { CLEANED_MAX, SLOTS } from '../../../../supervisor/keyed/store.ts';
import { databaseOf } from '../journal/journal.sqlite.ts';
import { isTable } from '../journal/stored-parts.ts';
import { TABLES, tablesByPath } from '../keyed/tables.ts';
import type { PostgresJournal } from '../postgres/postgres-journal.ts';
import type { Database } from '../../../system/sqlite/database.ts';

const BY_SLOT = ['attempt', 'indexed', 'survey', 'slot'];
/** Leaves out the actors of another supervisor below the same path. */
const MEMBERS = `path > $1 || '/' AND path < $1 || '0' AND substr(path, length($1) + 2) NOT LIKE '%/%'`;

/** Each of these is repeated until it deletes nothing. */
const batches = (hasLog: boolean) =>
  [...TABLES.cleared, ...tablesByPath(hasLog)].map(
    (table) => `DELETE FROM @.${table} WHERE path IN (
    SELECT path FROM @.${table} WHERE ${MEMBERS} LIMIT ${CLEANED_MAX})`,
  );
const UNREGISTER = [
  ...BY_SLOT.map(
    (table) => `DELETE FROM @.mesh_${table}
      WHERE slot / ${SLOTS} = (SELECT id FROM @.mesh_supervisor WHERE path = $1)`,
  ),
  'DELETE FROM @.mesh_release WHERE path = $1',
  'DELETE FROM @.mesh_supervisor WHERE path = $1',
];

export const logDropped = (logger: Logger | undefined, path: string): void =>
  logger?.({
    level: 'warn',
    message: `Deleted the stored actors of ${path}, which \`drop\` names.`,
  });

export async function dropInSqlite(db: Database, kind: string): Promise<void> {
  const run = (sql: string) =>
    db.statement(sql.replaceAll('@.', '').replaceAll('$1', '?1')).run(kind).changes;

  for (const sql of batches(db.use(() => isTable(db, 'mesh_event'))))
    while (db.transaction(() => run(sql)) > 0) await nextTurn();
  db.transaction(() => UNREGISTER.forEach(run));
}

export async function dropInPostgres({ url, schema }: PostgresJournal, kind: string) {
  const { connectTo } = await import('../postgres/connections.postgres.ts');
  const connections = await connectTo(url, schema);
  const deletes = async (sql: string): Promise<boolean> => {
    const any = `WITH deleted AS (${sql} RETURNING 1) SELECT FROM deleted LIMIT 1`;
    return (await connections.writeSlowly(any, kind)).length > 0;
  };

  try {
    const [log] = await connections.read(`SELECT WHERE to_regclass('@.mesh_event') IS NOT NULL`);
    for (const sql of batches(log !== undefined)) while (await deletes(sql));
    await connections.exclusively(async (query) => {
      for (const sql of UNREGISTER) await query(sql, kind);
    });
  } finally {
    await connections.close();
  }
}

/** Deletes actors that are not keyed, with their notes, messages and quarantined records. */
export function dropInJournal(journal: Journal, isDropped: (actor: string) => boolean): void {
  const isDoomed = (path: string): boolean => {
    const [, , kind, name = path] = NOTE.exec(path) ?? [];
    const actor = kind === 'mail' ? recipientIn(journal.load(path)?.record) : name;
    return actor !== undefined && isDropped(actor);
  };
  const paths = journal.paths?.().filter(isDoomed) ?? [];
  if (paths.length > 0) journal.commit(paths.map(deletionOf));

  const db = databaseOf(journal);
  db?.transaction(() => {
    for (const { path } of db.statement('SELECT DISTINCT path FROM quarantine').all())
      if (isDoomed(String(path)))
        db.statement('DELETE FROM quarantine WHERE path = ?').run(String(path));
  });
}
