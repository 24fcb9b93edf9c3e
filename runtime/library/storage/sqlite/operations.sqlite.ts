/** Lists, counts and commands for the SQLite store. See `store.sqlite.ts`. */
import type { SQLInputValue } from 'node:sqlite';
import type { Clock } from '../../../../machines/kernel/clock.ts';
import type {
  FieldIndex,
  Gauges,
  ListedRow,
  NamedStates,
  OperationsStore,
  StoredCommand,
  StoredDeadLetter,
} from '../../../../supervisor/keyed/admin/operations-store.ts';
import { releasesIn } from '../../../../supervisor/keyed/records.ts';
import { retentionIn, type Retention } from '../../../../supervisor/keyed/retention.ts';
import { BATCH_MAX, SLOTS } from '../../../../supervisor/keyed/store.ts';
import { UNKNOWN_STATE } from '../../../../supervisor/durable/state-label.ts';
import type { Database } from '../../../system/sqlite/database.ts';
import { attemptsIn } from '../keyed/attempt-rows.ts';
import {
  CALL_QUEUE,
  UNOWNED,
  FAILING_COUNTS,
  FAILING_SQL,
  fieldIndexSql,
  gaugesSql,
  healthSql,
  indexEntriesIn,
  queuedSql,
} from '../keyed/monitoring.ts';
import { promisedSql, retentionJson, type RetentionDialect } from '../keyed/retention.ts';
import { hasTable } from './optional-tables.sqlite.ts';
import { firstPage } from '../keyed/pages.ts';
import { typeBitsOf } from '../keyed/event-ids.ts';

/** Selects the actors of the supervisor in the first parameter. */
const BELOW = `path > ?1 || '/' AND path < ?1 || '0'`;
const STATE = `coalesce(state, '${UNKNOWN_STATE}')`;
export const FAILING = FAILING_SQL.replaceAll('@.', '');
const OLDER = 'o.path = mesh_state.path AND o.since = mesh_state.since';

/** When an actor entered the states whose names are in the JSON array `names`. See `enteredAtMs`. */
const enteredSql = (names: string): string => `coalesce((SELECT max(e.value)
  FROM mesh_older_state AS o, json_each(iif(json_valid(o.states), o.states, '{}')) AS e
  WHERE ${OLDER} AND e.key IN (SELECT value FROM json_each(${names}))
  HAVING count(*) = json_array_length(${names})), mesh_state.since)`;

/** Follows a condition on the age of the label. The parameters 2 to 4 are the time and `namedValues`. */
const OR_ENTERED = `OR (state IN (SELECT value FROM json_each(?3)) AND ${enteredSql('?4')} <= ?2)`;
const namedValues = (named: NamedStates | undefined): string[] =>
  named ? [JSON.stringify(named.states), JSON.stringify(named.names)] : [];

/** Takes the result of `retentionJson` as the first parameter. */
export const RETENTION: RetentionDialect = {
  schema: '',
  promises: `SELECT value ->> 'root' AS root, value ->> 'kind' AS kind, value ->> 'keep_ms' AS keep_ms,
    value ->> 'until_ms' AS until_ms FROM json_each(?1)`,
  numberIn: (column, key) =>
    `CAST(substr(${column}, nullif(instr(${column}, '"${key}":'), 0) + ${key.length + 3}, 20) AS REAL)`,
};

export const storedRetention = (db: Database): Retention[] =>
  retentionIn(
    releasesIn(db.use(() => db.statement('SELECT path, release FROM mesh_release').all()) as never),
  );

export function sqliteOperations(db: Database, clock: Clock): OperationsStore {
  const all = <Row>(sql: string, ...values: SQLInputValue[]): Row[] =>
    db.use(() => db.statement(sql).all(...values)).map((row) => ({ ...row }) as Row);
  /** Like `all`, up to a total size of the column `text`. */
  const some = <Row>(text: keyof Row, sql: string, ...values: SQLInputValue[]): Row[] =>
    db.use(() => {
      const rows = db
        .statement(sql)
        .iterate(...values)
        .map((row) => ({ ...row }) as Row);
      return firstPage(rows, (row) => String(row[text])).rows;
    });
  const column = <Value>(sql: string, ...values: SQLInputValue[]): Value[] =>
    all<object>(sql, ...values).map((row) => Object.values(row)[0] as Value);
  /** Runs SQL that is shared with PostgreSQL. */
  const shared: typeof all = (sql, ...values) =>
    all(sql.replaceAll('@.', '').replaceAll('$', '?'), ...values);

  return {
    supervisors: async () =>
      all(`SELECT path, id * ${SLOTS} AS firstSlot FROM mesh_supervisor ORDER BY path`),

    hosts: async () =>
      all<{ versions: string }>(
        'SELECT versions FROM mesh_node WHERE lease_until IS NULL OR lease_until >= ?',
        clock.now(),
      ).map(({ versions }) => ({ versions: parseVersions(versions) })),

    unindexed: async () =>
      JSON.parse(
        column<string>(`SELECT json_group_array(slot) FROM mesh_slot LEFT JOIN mesh_indexed AS i
          USING (slot, owner) WHERE i.slot IS NULL`).join(),
      ),

    counts: async (supervisor, untilMs, named) =>
      all(
        `SELECT state, count(*) AS actors FROM mesh_state INDEXED BY mesh_state_path
          WHERE ${BELOW} AND (since <= ?2 ${named ? OR_ENTERED : ''}) GROUP BY state`,
        supervisor,
        untilMs,
        ...namedValues(named),
      ),

    suspendedCounts: async (supervisor, untilMs, named) =>
      all(
        `SELECT ${STATE} AS state, count(*) AS held, count(*) - count(rev) AS unsaved FROM mesh_hold
          LEFT JOIN mesh_state USING (path) LEFT JOIN mesh_actor USING (path)
          WHERE ${BELOW} AND (coalesce(since, at, 0) <= ?2 ${named ? OR_ENTERED : ''}) GROUP BY 1`,
        supervisor,
        untilMs,
        ...namedValues(named),
      ),

    total: async (supervisor) =>
      Number(column(`SELECT count(*) FROM mesh_actor WHERE ${BELOW}`, supervisor)[0]),

    states: async () =>
      column(`WITH RECURSIVE found (label) AS (SELECT min(state) FROM mesh_state UNION ALL
          SELECT (SELECT min(state) FROM mesh_state WHERE state > label) FROM found WHERE label IS NOT NULL)
        SELECT label FROM found WHERE label IS NOT NULL`),

    async list(supervisor, query) {
      const {
        states,
        names,
        untilMs,
        isHeld: isSuspended,
        after,
        limit,
        fields: [field, ...otherFields] = [],
        hasCalls,
        isFailing,
      } = query;
      if (field && !hasTable(db, 'mesh_field')) return [];
      if (hasCalls && !hasTable(db, 'mesh_call')) return [];

      const values = [supervisor, after, untilMs, limit, JSON.stringify(names ?? null)];
      const since = `iif(?5 = 'null', since, ${enteredSql('?5')})`;
      const failedAt = isFailing ? 'mesh_failure.at, 0' : '0';
      const failure = `(SELECT reason FROM ${FAILING} AS a WHERE a.path = found.path) AS failure`;
      const select = (from: string, where: string): string => `SELECT path, ${STATE} AS state,
          ${since} AS sinceMs, wake_at AS wakeAtMs, code AS heldCode, mesh_hold.reason AS heldReason FROM ${from}
        WHERE path > max(?1 || '/', ?2) AND path < ?1 || '0' AND ${where}
          AND (coalesce(since, mesh_hold.at, ${failedAt}) <= ?3 OR ${since} <= ?3)
          ${isSuspended === undefined ? '' : `AND (code IS NOT NULL) = ${isSuspended}`}
          ${isFailing ? `AND +path IN (SELECT path FROM ${FAILING})` : ''}
          ${hasCalls ? 'AND +path IN (SELECT path FROM mesh_call) GROUP BY path' : ''} ORDER BY path LIMIT ?4`;
      const page: typeof select = (from, where) =>
        isFailing
          ? `SELECT *, ${failure} FROM (${select(from, where)}) AS found ORDER BY path`
          : select(from, where);
      const joined = (...tables: string[]): string =>
        tables.map((table, at) => (at > 0 ? `LEFT JOIN ${table} USING (path)` : table)).join(' ');
      const inStates = `(?6 = 'null' OR ${STATE} IN (SELECT value FROM json_each(?6)))`;
      const list = JSON.stringify(states ?? null);
      const details = ['mesh_state', 'mesh_actor', 'mesh_hold'];
      if (isFailing) details.push('mesh_failure');
      if (field) {
        const sql = page(
          joined('mesh_field', ...details),
          `name = ?7 AND value = ?8 AND ${inStates} AND NOT EXISTS (
            SELECT 1 FROM json_each(?9) AS other WHERE NOT EXISTS (SELECT 1 FROM mesh_field AS f
              WHERE (f.name, f.value, f.path) = (other.value ->> 'name', other.value ->> 'value', mesh_field.path)))`,
        );
        return all(sql, ...values, list, field.name, field.value, JSON.stringify(otherFields));
      }

      const tables =
        (isFailing && [`(SELECT path FROM ${FAILING})`, ...details]) ||
        (hasCalls && ['mesh_call', ...details]) ||
        (isSuspended && ['mesh_hold', 'mesh_state', 'mesh_actor']) ||
        ((!states || states.includes(UNKNOWN_STATE)) && ['mesh_actor', 'mesh_state', 'mesh_hold']);
      if (tables) return all(page(joined(...tables), inStates), ...values, list);

      const indexed = joined('mesh_state INDEXED BY mesh_state_path', 'mesh_actor', 'mesh_hold');
      // SQLite orders text by its UTF-8 bytes, and JavaScript by UTF-16 code units.
      return (states ?? [])
        .flatMap((state) => all<ListedRow>(page(indexed, 'state = ?6'), ...values, state))
        .map((actor) => [Buffer.from(actor.path), actor] as const)
        .sort(([a], [b]) => a.compare(b))
        .slice(0, limit)
        .map(([, actor]) => actor);
    },

    async fieldIndex(firstSlot, name, marks) {
      const values = [firstSlot, name, marks[0] ?? null, marks.at(-1) ?? null];
      const rows = hasTable(db, 'mesh_field') ? shared<FieldIndex>(fieldIndexSql(), ...values) : [];
      return rows[0] ?? { scanned: 0 };
    },

    async log(path, { after, before, nowMs, limit, isNewestFirst }) {
      if (!hasTable(db, 'mesh_event')) return [];
      const sql = `SELECT seq, entry FROM mesh_event AS t INDEXED BY mesh_event_path WHERE path = ?2 AND seq > ?3 AND seq < ?4
        AND (expires_at > ?5 OR ${promisedSql('mesh_event', RETENTION)} > ?5) ORDER BY seq ${isNewestFirst ? 'DESC' : ''} LIMIT ?6`;
      return all(sql, retentionJson(storedRetention(db)), path, after, before, nowMs, limit);
    },

    entryTimes: async (paths) =>
      indexEntriesIn(
        all(
          `SELECT path, state, since AS sinceMs, (SELECT CAST(states AS TEXT) FROM mesh_older_state AS o WHERE ${OLDER}) AS older
            FROM mesh_state WHERE path IN (SELECT value FROM json_each(?))`,
          JSON.stringify(paths),
        ),
      ),

    failingCounts: async () => shared(FAILING_COUNTS),

    health: async (paths) =>
      shared(healthSql('(SELECT value AS path FROM json_each($1)) AS r'), JSON.stringify(paths)),

    queued: async (path) => shared(queuedSql('$2 - at'), path, clock.now()),

    async gauges(max) {
      const [counts] = shared<Gauges>(gaugesSql('$2 - at'), max, clock.now());
      return { ...(counts as Gauges), supervisors: shared(UNOWNED) };
    },

    async callQueue(name, max) {
      const rows = hasTable(db, 'mesh_call') ? shared<never>(CALL_QUEUE, max, name) : [];
      return rows[0] ?? { waiting: 0, dueAtMs: null };
    },

    exists: async (path) =>
      column(
        `SELECT 1 FROM mesh_actor WHERE path = ?1 UNION ALL SELECT 1 FROM mesh_hold WHERE path = ?1
          UNION ALL SELECT 1 FROM mesh_failure WHERE path = ?1
          UNION ALL SELECT 1 FROM mesh_quarantine WHERE path = ?1 UNION ALL SELECT 1 FROM mesh_mail WHERE path = ?1 LIMIT 1`,
        path,
      ).length > 0,

    submit: async (targets, command) =>
      column(
        `INSERT INTO mesh_command (slot, path, command, at)
          SELECT value ->> 'slot', value ->> 'path', ?, ? FROM json_each(?) RETURNING seq`,
        command,
        clock.now(),
        JSON.stringify(targets),
      ),

    commands: async (slots) =>
      some<StoredCommand>(
        'command',
        `SELECT seq, path, command FROM mesh_command
          WHERE result IS NULL AND substr(?, slot + 1, 1) = x'01' ORDER BY seq LIMIT ${BATCH_MAX}`,
        slots,
      ),

    results: async (seqs) =>
      column(
        'SELECT result FROM mesh_command WHERE seq IN (SELECT value FROM json_each(?)) AND result IS NOT NULL',
        JSON.stringify(seqs),
      ),

    attempts: async () =>
      attemptsIn(
        all(`SELECT path, slot, attempts FROM mesh_attempt
          WHERE typeof(path) = 'text' AND typeof(attempts) = 'integer'`),
      ),

    clearAttempts(node) {
      try {
        all(
          'DELETE FROM mesh_attempt WHERE slot IN (SELECT slot FROM mesh_slot WHERE owner = ?)',
          node,
        );
      } catch {
        // The process is ending, and the exit then counts as a crash.
      }
    },

    deadLetters: async ({ paths, after, limit }) =>
      some<StoredDeadLetter>(
        'event',
        `SELECT seq, path, event, d.reason, ? - d.at AS ageMs, ${STATE} AS state, since AS sinceMs,
            code IS NOT NULL AS isHeld
          FROM mesh_dead_letter AS d LEFT JOIN mesh_state USING (path) LEFT JOIN mesh_hold USING (path)
          WHERE path BETWEEN ? AND ? AND seq > ? ORDER BY seq LIMIT ?`,
        clock.now(),
        ...paths,
        after,
        limit,
      ),

    replay: async (deadLetters) =>
      db.transaction(() => {
        const run = (sql: string, ...values: SQLInputValue[]): boolean =>
          db.statement(sql).run(...values).changes > 0;
        const dead = 'FROM mesh_dead_letter WHERE seq = ? AND path = ?';
        const claim = `INSERT OR IGNORE INTO mesh_id SELECT path, ?, ?, 0, ? ${dead}`;
        const post = `INSERT INTO mesh_mail SELECT NULL, ?, path, ?, event ${dead}`;
        return deadLetters.filter(
          ({ seq, path, slot, id, type }) =>
            (id === undefined || run(claim, id, typeBitsOf(type), clock.now(), seq, path)) &&
            run(post, slot, clock.now(), seq, path) &&
            run(`DELETE ${dead}`, seq, path),
        ).length;
      }),
  };
}

/** Parses the `versions` of a process. */
export function parseVersions(text: string): Record<string, string> {
  try {
    return { ...(JSON.parse(text) as Record<string, string>) };
  } catch {
    // A process with a corrupt row gets no slots until its next heartbeat rewrites the row.
    return {};
  }
}
