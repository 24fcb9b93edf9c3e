/** The SQLite tables of options such as `calls`. See `optional-tables.postgres.ts`. */
import type { SQLInputValue } from 'node:sqlite';
import { partChanges } from '../../../../supervisor/durable/parts.ts';
import type { Changes, OptionalTable } from '../../../../supervisor/keyed/store.ts';
import { isTable } from '../journal/stored-parts.ts';
import type { Database } from '../../../system/sqlite/database.ts';

const ACTOR = 'path TEXT REFERENCES mesh_actor ON DELETE CASCADE';

export const OPTIONAL_TABLES: Record<OptionalTable, string> = {
  mesh_call: `CREATE TABLE IF NOT EXISTS mesh_call (
      ${ACTOR}, name TEXT, slot INTEGER, due_at REAL, PRIMARY KEY (path, name)) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS mesh_call_due ON mesh_call (name, due_at, slot)`,
  mesh_field: `CREATE TABLE IF NOT EXISTS mesh_field (
      ${ACTOR}, name TEXT, value TEXT, PRIMARY KEY (name, value, path)) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS mesh_field_path ON mesh_field (path)`,
  mesh_part: `CREATE TABLE IF NOT EXISTS mesh_part (${ACTOR}, id TEXT, text TEXT, PRIMARY KEY (path, id))`,
  mesh_presence: `CREATE TABLE IF NOT EXISTS mesh_presence (
      supervisor TEXT, id TEXT, holders TEXT, visit TEXT, PRIMARY KEY (supervisor, id))`,
  mesh_event: `CREATE TABLE IF NOT EXISTS mesh_event (
      seq INTEGER PRIMARY KEY AUTOINCREMENT, expires_at REAL, path TEXT, entry TEXT);
    CREATE INDEX IF NOT EXISTS mesh_event_path ON mesh_event (path);
    CREATE INDEX IF NOT EXISTS mesh_event_expiry ON mesh_event (expires_at)`,
};

export const hasTable = (db: Database, table: OptionalTable): boolean =>
  db.use(() => isTable(db, table));

const ADD_CALL = `INSERT OR REPLACE INTO mesh_call SELECT path, ?2, ?3, ?4 FROM mesh_actor WHERE path = ?1`;
const LISTED = `SELECT value ->> 'name', value ->> 'value' FROM json_each(?2)`;
const REMOVE_FIELDS = `DELETE FROM mesh_field WHERE path = ?1 AND (name, value) NOT IN (${LISTED})`;
const ADD_FIELDS = `INSERT OR IGNORE INTO mesh_field SELECT a.path, v.* FROM mesh_actor AS a, (${LISTED}) AS v WHERE a.path = ?1`;

export function writeOptionalRows(
  run: (sql: string, ...values: SQLInputValue[]) => unknown,
  { actors, calls, fields, log }: Changes,
): void {
  for (const { path, storedParts, split } of actors.values()) {
    if (storedParts === split?.parts) continue;
    const { added, removed } = partChanges(storedParts, split?.parts);
    for (const id of removed) run('DELETE FROM mesh_part WHERE path = ? AND id = ?', path, id);
    for (const { id, text } of added)
      run('INSERT OR REPLACE INTO mesh_part VALUES (?, ?, ?)', path, id, text);
  }

  for (const { path, name, slot, dueAtMs } of calls.values())
    if (dueAtMs === null) run('DELETE FROM mesh_call WHERE path = ? AND name = ?', path, name);
    else run(ADD_CALL, path, name, slot, dueAtMs);

  for (const { path, values } of fields.values())
    for (const sql of [REMOVE_FIELDS, ADD_FIELDS]) run(sql, path, JSON.stringify(values));

  for (const { path, expiresAtMs, entry } of log)
    run('INSERT INTO mesh_event VALUES (NULL, ?, ?, ?)', expiresAtMs, path, entry);
}
