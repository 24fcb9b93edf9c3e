/** The SQL for metrics and for the details of an actor, for both databases. `@.` precedes each table. */
import { CRASH_ID } from '../../../../supervisor/keyed/admin/last-crash.ts';
import { REPLY_SLOT, SHOWN_MAX, SLOTS } from '../../../../supervisor/keyed/store.ts';

/** `paths` is a table `r` with the column `path`. */
export function healthSql(paths: string, hasOutcomes = true): string {
  const hold = 'FROM @.mesh_hold WHERE path = r.path';
  const crash = `(SELECT outcome FROM @.mesh_outcome WHERE path = r.path AND id = '${CRASH_ID}')`;
  return `SELECT path, (SELECT code ${hold}) AS code, (SELECT reason ${hold}) AS reason,
    ${hasOutcomes ? crash : 'NULL'} AS crash FROM ${paths}`;
}

/** `age` is an expression for a message's age in milliseconds. */
export const queuedSql = (age: string): string => `SELECT seq, path, event, ${age} AS "ageMs", total
  FROM (SELECT seq, count(*) OVER () AS total FROM @.mesh_mail WHERE path = $1 ORDER BY seq LIMIT ${SHOWN_MAX}) AS own
  JOIN @.mesh_mail USING (seq) ORDER BY seq`;

const countUpTo = (rows: string): string =>
  `(SELECT count(*) FROM (SELECT 1 FROM ${rows} LIMIT $1) AS counted)`;

export const UNOWNED = `SELECT path, count(*) - count(node) AS unowned FROM @.mesh_supervisor
  JOIN @.mesh_slot ON slot / ${SLOTS} = id LEFT JOIN @.mesh_node ON node = owner GROUP BY path ORDER BY path`;

export function gaugesSql(age: string): string {
  const messages = `@.mesh_mail WHERE slot <> ${REPLY_SLOT}`;
  const oldest = (where: string) =>
    `coalesce((SELECT ${age} FROM ${messages} AND ${where} ORDER BY seq LIMIT 1), 0)`;
  return `SELECT ${countUpTo(messages)} AS waiting, ${countUpTo('@.mesh_dead_letter')} AS dead,
    ${oldest('seq < 0')} AS "parkedMs", ${oldest('seq > 0')} AS "unparkedMs"`;
}

const RUNNABLE = `@.mesh_call AS c WHERE name = $2 AND (SELECT 1 FROM @.mesh_hold WHERE path = c.path) IS NULL`;

/** A call that an `ask` began has the negated time of the `ask`. */
export const CALL_QUEUE = `SELECT ${countUpTo('@.mesh_call WHERE name = $2 ORDER BY due_at')} AS waiting, min(due) AS "dueAtMs" FROM (
  SELECT (SELECT due_at FROM ${RUNNABLE} AND due_at >= 0 ORDER BY due_at LIMIT 1) AS due UNION ALL
  SELECT (SELECT -due_at FROM ${RUNNABLE} AND due_at < 0 ORDER BY due_at DESC LIMIT 1)) AS fronts`;
