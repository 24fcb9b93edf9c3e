/**
 * The PostgreSQL tables of options such as `calls`. They are outside the numbered migrations,
 * because a foreign key slows down every deletion of an actor, even if its table is empty.
 */
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { partChanges, type Part } from '../../../../supervisor/durable/parts.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import type { Changes, OptionalTable } from '../../../../supervisor/keyed/store.ts';
import { tableOf } from './arrays.postgres.ts';
import type { Query } from './connections.postgres.ts';
import { assertPrivileges, copyGrants } from './privileges.postgres.ts';
import { INSUFFICIENT_PRIVILEGE, MIGRATE_HINT } from './schema.postgres.ts';
import { MAY_WRITE, type Statement } from './statement.postgres.ts';

/** Any release that deletes an actor also deletes the rows with this column. */
const ACTOR = 'path text COLLATE "C" REFERENCES @.mesh_actor ON DELETE CASCADE';

const TABLES: Record<OptionalTable, { readonly option: string; readonly sql: string }> = {
  mesh_call: {
    option: 'calls',
    sql: `CREATE TABLE @.mesh_call (
        ${ACTOR}, name text COLLATE "C", slot int NOT NULL, due_at float8 NOT NULL, PRIMARY KEY (path, name)
      ) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);
      CREATE INDEX ON @.mesh_call (name, due_at)`,
  },
  mesh_field: {
    option: 'fields',
    sql: `CREATE TABLE @.mesh_field (
        ${ACTOR}, name text COLLATE "C", value text COLLATE "C", PRIMARY KEY (name, value, path));
      CREATE INDEX ON @.mesh_field (path)`,
  },
  mesh_part: {
    option: 'resume.parts',
    // A part is small, so compressing it or moving it out of its row costs more than it saves.
    sql: `CREATE TABLE @.mesh_part (${ACTOR}, id text COLLATE "C", text text NOT NULL, PRIMARY KEY (path, id))
      WITH (toast_tuple_target = 8160)`,
  },
  mesh_presence: {
    option: 'presence',
    sql: `CREATE TABLE @.mesh_presence (supervisor text COLLATE "C", id text COLLATE "C",
        holders text NOT NULL, visit text NOT NULL, PRIMARY KEY (supervisor, id))`,
  },
  mesh_event: {
    option: 'log',
    sql: `CREATE TABLE @.mesh_event (seq bigint GENERATED ALWAYS AS IDENTITY, expires_at float8 NOT NULL,
        path text COLLATE "C", entry text NOT NULL, PRIMARY KEY (path, seq));
      CREATE INDEX ON @.mesh_event (expires_at)`,
  },
};

/**
 * A column that says whether there is a log to delete from. Statements that run anyway select it,
 * because another release may add the table at any time.
 */
export const HAS_LOG = `has_table_privilege(to_regclass('@.mesh_event'), 'DELETE') AS "hasLog"`;

export const hasTable = async (query: Query, table: OptionalTable): Promise<boolean> =>
  (await query(`SELECT WHERE to_regclass('@.${table}') IS NOT NULL`)).length > 0;

/** Must run in a transaction that holds the schema lock. Rejects with MESH_ERR_CLUSTER_SETUP. */
export async function addTables(query: Query, schema: string, tables: readonly OptionalTable[]) {
  for (const table of tables) {
    if (await hasTable(query, table)) continue;

    const { option, sql } = TABLES[table];
    await query(sql).catch((cause: unknown) => {
      if (codeOf(cause) !== INSUFFICIENT_PRIVILEGE) throw cause;
      throw clusterError(
        'MESH_ERR_CLUSTER_SETUP',
        `The option \`${option}\` needs the table ${table} in schema ${schema}, and this role may not create it.`,
        { cause, hint: MIGRATE_HINT },
      );
    });
    await copyGrants(query, schema, { added: [table], created: [table] });
  }
  await assertPrivileges(query, schema, tables);
}

function writeRecordParts(statement: Statement, { actors }: Changes): void {
  const added: (Part & { path: string })[] = [];
  const removed: Record<'path' | 'id', string>[] = [];
  for (const { path, storedParts, split } of actors.values()) {
    if (storedParts === split?.parts) continue;
    const changes = partChanges(storedParts, split?.parts);
    for (const { id, text } of changes.added) added.push({ path, id, text });
    for (const id of changes.removed) removed.push({ path, id });
  }

  if (added.length > 0)
    statement.add(`INSERT INTO @.mesh_part SELECT path, id, text
      FROM ${tableOf(statement.values, added, { path: 'text', id: 'text', text: 'text' })} WHERE ${MAY_WRITE}
      ON CONFLICT (path, id) DO UPDATE SET text = excluded.text`);
  // OFFSET makes the join a lookup, whatever the statistics say.
  if (removed.length > 0)
    statement.add(`DELETE FROM @.mesh_part WHERE ctid = ANY (ARRAY(SELECT t.ctid
      FROM ${tableOf(statement.values, removed, { path: 'text', id: 'text' })},
      LATERAL (SELECT ctid FROM @.mesh_part WHERE (path, id) = (r.path, r.id) OFFSET 0) AS t)) AND ${MAY_WRITE}`);
}

/** Adds the parts of a commit that write these tables. */
export function writeOptionalRows(statement: Statement, changes: Changes): void {
  const { calls, fields, log } = changes;
  writeRecordParts(statement, changes);
  if (log.length > 0) {
    const table = tableOf(statement.values, log, {
      path: 'text',
      expiresAtMs: 'float8',
      entry: 'text',
    });
    statement.add(`INSERT INTO @.mesh_event (path, expires_at, entry)
      SELECT path, expiresAtMs, entry FROM ${table} WHERE ${MAY_WRITE} ORDER BY n`);
  }
  if (calls.size + fields.size === 0) return;

  // The statement does not see the actors that it inserts, and cleanup may have deleted others.
  const hasActor = `(path IN (SELECT unnest(${statement.bind([...changes.actors.keys()])}::text[]))
    OR (SELECT true FROM @.mesh_actor WHERE path = r.path FOR KEY SHARE)) AND ${MAY_WRITE}`;
  // OFFSET makes the join a lookup by path, whatever the statistics say.
  const remove = (table: OptionalTable, from: string, where: string): string =>
    `DELETE FROM @.${table} WHERE ctid = ANY (ARRAY(SELECT t.ctid FROM ${from},
      LATERAL (SELECT ctid, * FROM @.${table} WHERE path = r.path OFFSET 0) AS t WHERE ${where})) AND ${MAY_WRITE}`;

  if (calls.size > 0) {
    const columns = { path: 'text', name: 'text', slot: 'int', dueAtMs: 'float8' } as const;
    const table = tableOf(statement.values, [...calls.values()], columns);
    statement.add(
      `INSERT INTO @.mesh_call AS c SELECT path, name, slot, dueAtMs FROM ${table} WHERE dueAtMs IS NOT NULL AND ${hasActor}
        ON CONFLICT (path, name) DO UPDATE SET due_at = excluded.due_at WHERE c.due_at <> excluded.due_at`,
    );
    statement.add(remove('mesh_call', table, 't.name = r.name AND dueAtMs IS NULL'));
  }

  if (fields.size > 0) {
    const rows = Array.from(fields.values(), (row) => ({
      ...row,
      list: JSON.stringify(row.values),
    }));
    const table = tableOf(statement.values, rows, { path: 'text', list: 'text' });
    const listed = 'json_to_recordset(list::json) AS v (name text, value text)';
    statement.add(
      `INSERT INTO @.mesh_field SELECT path, v.* FROM ${table}, ${listed} WHERE ${hasActor} ON CONFLICT DO NOTHING`,
    );
    statement.add(
      remove(
        'mesh_field',
        table,
        `NOT list::jsonb @> jsonb_build_array(jsonb_build_object('name', name, 'value', value))`,
      ),
    );
  }
}
