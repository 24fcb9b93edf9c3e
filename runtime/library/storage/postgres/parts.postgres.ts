/** Reads records from PostgreSQL together with their parts, so that both belong to the same commit. */
import type { Part } from '../../../../supervisor/durable/parts.ts';
import { PAGE_BYTES_MAX } from '../../../../supervisor/keyed/store.ts';
import { headIn } from '../keyed/checksum.ts';
import type { Query } from './connections.postgres.ts';
import { hasTable } from './optional-tables.postgres.ts';
import { firstPageSql } from '../keyed/pages.ts';

interface Row {
  readonly record: string | null;
}

/** A head has the length of the whole record. */
const RECORD_BYTES = `coalesce(substring(left(record, 64) FROM '"format":2,"chars":([0-9]{1,9}),')::int,
  octet_length(record), 0)`;

/** Returns SQL for the first page of these `rows`, with a column `parts`. `known` is SQL for IDs to skip. */
export type PageSql = (rows: string, order: string, known?: string) => string;

const withoutParts: PageSql = (rows, order) =>
  `SELECT *, NULL AS parts FROM ${firstPageSql(rows, 'record', order)}`;

const withParts: PageSql = (rows, order, known = `''`) => `SELECT *, (
    SELECT string_agg(id || chr(1) || replace(text, chr(1), chr(2)), chr(1)) FROM @.mesh_part AS p
    WHERE p.path = page.path AND id NOT IN (SELECT unnest(string_to_array(${known}, ' ')))) AS parts
  FROM ${firstPageSql(rows, 'record', order, PAGE_BYTES_MAX, RECORD_BYTES)}`;

function partsIn(column: string | null): Part[] {
  const cells = column?.split('\u0001') ?? [];
  return cells.flatMap((id, at) => (at % 2 === 0 ? { id, text: cells[at + 1] ?? '' } : []));
}

/**
 * Returns a function that runs a statement with the columns `record` and `parts`. The statement reads
 * the optional table only after a head has been seen.
 */
export function recordReader(read: Query) {
  let hasParts = false;
  return async function readRecords<Found extends Row>(
    statement: (page: PageSql) => readonly [sql: string, ...values: unknown[]],
    query = read,
  ): Promise<(readonly [row: Found, parts: () => Part[]])[]> {
    const page = hasParts ? withParts : withoutParts;
    const rows = await query<Found & { parts: string | null }>(...statement(page));
    if (page === withoutParts && rows.some(({ record }) => headIn(record))) {
      hasParts = await hasTable(query, 'mesh_part');
      if (hasParts) return readRecords(statement, query);
    }
    return rows.map(({ parts, ...row }) => [row as unknown as Found, () => partsIn(parts)]);
  };
}
