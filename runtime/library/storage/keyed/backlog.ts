/** The SQL for `ClusterStore.backlog`, for both databases. */
import { COUNTED_MAX, PARKED_OFFSET } from '../../../../supervisor/keyed/store.ts';

/** The highest `seq` that can be parked. */
export const SEQ_MAX = PARKED_OFFSET - 1;

/** Both limits are subqueries, so that PostgreSQL walks the index even without statistics. */
export function backlogSql(table: string, after: string, until: string, few: string): string {
  const part = (
    offset: number,
  ): string => `SELECT * FROM (SELECT seq + ${offset} AS n, path FROM ${table}
    WHERE seq > ${after} - ${offset} AND seq <= ${until} - ${offset} ORDER BY seq LIMIT (SELECT ${COUNTED_MAX})) AS part`;
  const byPath = `SELECT path, count(*) AS waiting, max(n) AS last
    FROM (${part(PARKED_OFFSET)} UNION ALL ${part(0)} ORDER BY n LIMIT ${COUNTED_MAX}) AS counted GROUP BY path`;
  return `SELECT path, sum(waiting) AS waiting, max(last) AS last FROM (
    SELECT CASE WHEN waiting <= ${few} AND sum(waiting) OVER () = ${COUNTED_MAX} THEN '' ELSE path END AS path, waiting, last
    FROM (${byPath}) AS paths) AS merged GROUP BY path`;
}
