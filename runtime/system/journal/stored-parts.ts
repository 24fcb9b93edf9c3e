/** Verifies and joins the stored parts of a record. See `supervisor/durable/parts.ts`. */
import { hash } from 'node:crypto';
import {
  NO_PARTS,
  inFormatOne,
  joinRuns,
  type Part,
  type Split,
} from '../../../supervisor/durable/parts.ts';
import { Splitter } from '../../../supervisor/durable/splitter.ts';
import type { Database } from '../sqlite/database.ts';

/** The ID is also the checksum. Senders choose the content, so they must not find a collision. */
const idOf = (text: string): string => hash('sha256', text, 'base64url').slice(0, 16);

export const createSplitter = (): Splitter => new Splitter(idOf);

/** These keep the rest of a damaged record readable. */
const FILLERS = { items: 'null', entries: '[null,null]', fields: '"":null', text: '' };

/**
 * Returns the whole record. `known` are verified parts that need not be among the `rows`. A damaged
 * record lists its corrupt and missing parts in `damagedParts`, so that a quarantine keeps them.
 */
export function joinParts(
  head: string,
  rows: Iterable<Part>,
  known = NO_PARTS,
): { record: string; split: Split; isWhole: boolean } {
  const parts = new Map(Array.from(rows, ({ id, text }) => [id, { id, text }]));
  const damaged = new Map<string, string | null>();
  let record = joinRuns(inFormatOne(head), (id, type) => {
    const part = known.get(id) ?? parts.get(id);
    if (part) parts.set(id, part);
    if (part && (known.has(id) || idOf(part.text) === id)) return part.text;
    damaged.set(id, part?.text ?? null);
    return FILLERS[type];
  });

  if (damaged.size > 0)
    record = `${record.slice(0, -1)},"damagedParts":${JSON.stringify(Object.fromEntries(damaged))}}`;
  return { record, split: { head, parts }, isWhole: damaged.size === 0 };
}

type Reader = Pick<Database, 'statement'>;

export const isTable = (db: Reader, table: string): boolean =>
  db.statement('SELECT 1 FROM sqlite_schema WHERE name = ?').get(table) !== undefined;

/** Reads a path's parts from a SQLite file. A column of a corrupt row can have any type. */
export function partRows(
  db: Reader,
  table: 'part' | 'mesh_part',
  path: string,
  known = NO_PARTS,
): Part[] {
  const sql = `SELECT id, CAST(ifnull(text, '') AS TEXT) AS text FROM ${table}
    WHERE path = ? AND id NOT IN (SELECT value FROM json_each(?))`;
  const ids = JSON.stringify([...known.keys()]);
  return isTable(db, table) ? (db.statement(sql).all(path, ids) as unknown as Part[]) : [];
}
