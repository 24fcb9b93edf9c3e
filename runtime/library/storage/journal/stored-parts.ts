/** Verifies and joins the stored parts of a record. See `supervisor/durable/parts.ts`. */
import { hash } from 'node:crypto';
import {
  NO_PARTS,
  gapOf,
  inFormatOne,
  joinRuns,
  type Part,
  type Split,
} from '../../../../supervisor/durable/parts.ts';
import { Splitter } from '../../../../supervisor/durable/splitter.ts';
import type { Database } from '../../../system/sqlite/database.ts';

/** The ID is also the checksum. Senders choose the content, so they must not find a collision. */
const idOf = (text: string): string => hash('sha256', text, 'base64url').slice(0, 16);

/** Outside strict mode, which CommonJS files and bundles may lack, an assignment to a frozen item is silently lost. */
const isStrict = (): boolean =>
  !Reflect.get(process, 'mainModule') && Reflect.apply(receiverOf, undefined, []) === undefined;

function receiverOf(this: unknown): unknown {
  return this;
}

export const createSplitter = (): Splitter => new Splitter(idOf, isStrict());

/**
 * Returns the whole record. `known` are verified parts that need not be among the `rows`. A damaged
 * record has a gap in the place of each corrupt or missing part.
 */
export function joinParts(
  head: string,
  rows: Iterable<Part>,
  known = NO_PARTS,
): { record: string; split: Split; isWhole: boolean } {
  const parts = new Map(Array.from(rows, ({ id, text }) => [id, { id, text }]));
  let isWhole = true;
  const record = joinRuns(inFormatOne(head), (id, type) => {
    const part = known.get(id) ?? parts.get(id);
    if (part) parts.set(id, part);
    if (part && (known.has(id) || idOf(part.text) === id)) return part.text;
    isWhole = false;
    return gapOf(id, type, part?.text);
  });
  return { record, split: { head, parts }, isWhole };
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
