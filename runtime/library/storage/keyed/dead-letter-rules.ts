/** The SQL that selects the dead letters to delete, for both databases. */
import { IS_RECIPIENT_GONE } from '../../../../supervisor/keyed/admin/operations-store.ts';
import type { DeadLetterRule } from '../../../../supervisor/keyed/store.ts';

/**
 * Returns a condition on `mesh_dead_letter`. `schema` precedes table names, `path` is the parameter
 * with the rule's supervisor, and `oldest` is an expression for the earliest time to keep.
 */
export function exceeding(
  { isRecipientGone, min, max }: DeadLetterRule,
  {
    schema,
    path,
    oldest,
  }: { readonly schema: string; readonly path: string; readonly oldest: string },
): string {
  const below = (supervisor: string): string =>
    `t.path > ${supervisor} || '/' AND t.path < ${supervisor} || '0'`;
  const chosen = `${IS_RECIPIENT_GONE} = ${isRecipientGone} AND CASE WHEN ${path} = ''
    THEN NOT EXISTS (SELECT 1 FROM ${schema}mesh_supervisor AS s WHERE ${below('s.path')}) ELSE ${below(path)} END`;
  const beyond = (count: number): string => `seq <= (SELECT seq FROM ${schema}mesh_dead_letter AS t
    WHERE ${chosen} ORDER BY seq DESC LIMIT 1 OFFSET ${count})`;
  // Both databases evaluate this first, and skip the scans while the whole table is within the limits.
  const table = `${schema}mesh_dead_letter`;
  const mayExceed = `(SELECT (SELECT max(seq) FROM ${table}) - seq >= CASE WHEN at < ${oldest} THEN ${min} ELSE ${max} END
    FROM ${table} ORDER BY seq LIMIT 1)`;
  return `${mayExceed} AND ${chosen} AND ((at < ${oldest} AND ${beyond(min)}) OR ${beyond(max)})`;
}
