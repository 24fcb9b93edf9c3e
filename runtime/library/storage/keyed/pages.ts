/** Limits the size of a query's result, in SQLite and in PostgreSQL. */
import { PAGE_BYTES_MAX } from '../../../../supervisor/keyed/store.ts';

/** Takes rows until their texts are `max` characters long. */
export function firstPage<Row>(
  rows: Iterable<Row>,
  contentOf: (row: Row) => string | null,
  max = PAGE_BYTES_MAX,
): { rows: Row[]; isFull: boolean } {
  const page: Row[] = [];
  let chars = 0;
  for (const row of rows) {
    page.push(row);
    if ((chars += contentOf(row)?.length ?? 0) >= max) return { rows: page, isFull: true };
  }
  return { rows: page, isFull: false };
}

/** Takes a page of rows with records, and sets their `endsPage`. */
export function recordPage<Row extends { readonly record: string | null }>(
  all: Iterable<Row>,
): Row[] {
  const { rows, isFull } = firstPage(all, ({ record }) => record);
  return rows.map((row) => Object.assign(row, { endsPage: isFull && row === rows.at(-1) }));
}

/**
 * Returns SQL for `firstPage` in PostgreSQL, which knows a value's length without reading the value.
 * The rows get a column `bytes` with the running total.
 */
export const firstPageSql = (
  rows: string,
  text: string,
  order: string,
  max = PAGE_BYTES_MAX,
  bytes = `coalesce(octet_length(${text}), 0)`,
): string => `(
    SELECT *, sum(${bytes}) OVER (ORDER BY ${order} ROWS UNBOUNDED PRECEDING) AS bytes
    FROM (${rows}) AS page
  ) AS page WHERE bytes - ${bytes} < ${max} ORDER BY ${order}`;
