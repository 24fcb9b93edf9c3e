/**
 * The SQLite store for keyed actors. It uses the journal file for a single process, or memory for
 * tests and simulations.
 */
import type { SQLInputValue } from 'node:sqlite';
import type { Clock } from '../../../../machines/kernel/clock.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import { kindAt, slotOf } from '../../../../supervisor/keyed/kind.ts';
import {
  ID_PREFIX,
  LASTING_SUSPENSIONS,
  RELEASED,
  idIn,
} from '../../../../supervisor/keyed/admin/operations-store.ts';
import { IGNORED_CHARS_MAX, IGNORED_ID } from '../../../../supervisor/keyed/ignored-list.ts';
import { CRASH_ID } from '../../../../supervisor/keyed/admin/last-crash.ts';
import { releasesIn } from '../../../../supervisor/keyed/records.ts';
import {
  REPLY_RETENTION_MS,
  REPLY_SLOT,
  BATCH_CHARS_MAX,
  BATCH_MAX,
  CLEANED_MAX,
  CONDITION_ROWS_MAX,
  ID_RETENTION_MS,
  MESSAGES_MAX,
  PARKED_OFFSET,
  REQUEST_SEARCH,
  SHOWN_MAX,
  SLOTS,
  type Changes,
  type ClusterStore,
  type CommitResult,
  type FoundActor,
  type Message,
  type LoadedRow,
  type Process,
  type Selection,
  type Slot,
  type StoredMessage,
} from '../../../../supervisor/keyed/store.ts';
import type { Parts } from '../../../../supervisor/durable/parts.ts';
import { isOutcomeEntry } from '../../../../supervisor/durable/outcomes.ts';
import { QUARANTINED_MAX, type Journal } from '../../../../supervisor/index.ts';
import { databaseOf, eraseDeleted, openJournal } from '../journal/journal.sqlite.ts';
import { createSplitter, partRows } from '../journal/stored-parts.ts';
import { rowsOf } from '../keyed/attempt-rows.ts';
import { SEQ_MAX, backlogSql } from '../keyed/backlog.ts';
import {
  REV,
  headIn,
  loaded,
  wholeRecord,
  withChecksum,
  withWrongChecksum,
} from '../keyed/checksum.ts';
import { exceeding } from '../keyed/dead-letter-rules.ts';
import { TYPE_HASH, isReused, typeBitsOf } from '../keyed/event-ids.ts';
import {
  FAILING,
  RETENTION,
  parseVersions,
  sqliteOperations,
  storedRetention,
} from './operations.sqlite.ts';
import { OPTIONAL_TABLES, hasTable, writeOptionalRows } from './optional-tables.sqlite.ts';
import { outcomesAmong, outcomesSql } from '../keyed/outcomes.ts';
import { firstPage, recordPage } from '../keyed/pages.ts';
import { endedIn, forgetVisitsSql, presenceStore } from '../keyed/presence.ts';
import { dueSql, promisedSql, retentionJson, type ExpiringTable } from '../keyed/retention.ts';
import { CLEARED, HAS_PATH, tablesByPath } from '../keyed/tables.ts';

/**
 * The same tables as in `schema.postgres.ts`. They are added when a journal first gets keyed
 * actors, and other programs ignore them.
 */
const SCHEMA = `
  CREATE TABLE IF NOT EXISTS mesh_supervisor (id INTEGER PRIMARY KEY, path TEXT NOT NULL UNIQUE);
  CREATE TABLE IF NOT EXISTS mesh_node (
    node INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL, lease_until REAL, inbox INTEGER,
    versions TEXT DEFAULT '{}', commits INTEGER DEFAULT 0, moves INTEGER DEFAULT 0,
    awake INTEGER DEFAULT 0, commit_ms REAL DEFAULT 0);
  CREATE TABLE IF NOT EXISTS mesh_slot (slot INTEGER PRIMARY KEY, owner INTEGER, version TEXT DEFAULT '');
  CREATE TABLE IF NOT EXISTS mesh_actor (
    path TEXT PRIMARY KEY, slot INTEGER, rev INTEGER, wake_at REAL, expires_at REAL, record TEXT);
  CREATE INDEX IF NOT EXISTS mesh_actor_wake ON mesh_actor (wake_at) WHERE wake_at IS NOT NULL;
  CREATE INDEX IF NOT EXISTS mesh_actor_expiry ON mesh_actor (expires_at) WHERE expires_at IS NOT NULL;
  CREATE TABLE IF NOT EXISTS mesh_mail (
    seq INTEGER PRIMARY KEY AUTOINCREMENT, slot INTEGER, path TEXT, at REAL, event TEXT);
  CREATE INDEX IF NOT EXISTS mesh_mail_answer ON mesh_mail (seq) WHERE slot = ${REPLY_SLOT};
  CREATE TABLE IF NOT EXISTS mesh_sender (sender INTEGER PRIMARY KEY, batch INTEGER, at REAL);
  CREATE TABLE IF NOT EXISTS mesh_id (
    path TEXT, id TEXT, sender INTEGER, batch INTEGER, at REAL, PRIMARY KEY (path, id));
  CREATE INDEX IF NOT EXISTS mesh_id_age ON mesh_id (at);
  CREATE TABLE IF NOT EXISTS mesh_dead_letter (
    seq INTEGER PRIMARY KEY, path TEXT, event TEXT, reason TEXT, at REAL);
  CREATE INDEX IF NOT EXISTS mesh_dead_letter_rule ON mesh_dead_letter (seq, path, reason, at);
  CREATE TABLE IF NOT EXISTS mesh_quarantine (
    seq INTEGER PRIMARY KEY, path TEXT, record TEXT, code TEXT, at REAL);
  CREATE INDEX IF NOT EXISTS mesh_quarantine_path ON mesh_quarantine (path, seq);
  CREATE TABLE IF NOT EXISTS mesh_hold (path TEXT PRIMARY KEY, slot INTEGER, code TEXT, reason TEXT, at REAL);
  CREATE TABLE IF NOT EXISTS mesh_survey (slot INTEGER PRIMARY KEY, release TEXT);
  CREATE TABLE IF NOT EXISTS mesh_state (
    path TEXT PRIMARY KEY, state TEXT, since REAL, expires_at REAL) WITHOUT ROWID;
  CREATE INDEX IF NOT EXISTS mesh_state_path ON mesh_state (state, path, since);
  CREATE INDEX IF NOT EXISTS mesh_state_expiry ON mesh_state (expires_at) WHERE expires_at IS NOT NULL;
  CREATE TABLE IF NOT EXISTS mesh_indexed (slot INTEGER PRIMARY KEY, owner INTEGER);
  CREATE TABLE IF NOT EXISTS mesh_command (
    seq INTEGER PRIMARY KEY AUTOINCREMENT, slot INTEGER, path TEXT, command TEXT, result TEXT, at REAL);
  CREATE INDEX IF NOT EXISTS mesh_command_open ON mesh_command (seq) WHERE result IS NULL;
  CREATE INDEX IF NOT EXISTS mesh_command_path ON mesh_command (path) WHERE ${HAS_PATH};
  CREATE TABLE IF NOT EXISTS mesh_attempt (path TEXT PRIMARY KEY, slot INTEGER, attempts INTEGER);
  CREATE TABLE IF NOT EXISTS mesh_outcome (address TEXT PRIMARY KEY, path TEXT, id TEXT, outcome TEXT,
    UNIQUE (path, id), FOREIGN KEY (path, id) REFERENCES mesh_id ON DELETE CASCADE);
  CREATE TABLE IF NOT EXISTS mesh_release (path TEXT PRIMARY KEY, release TEXT);
  CREATE TABLE IF NOT EXISTS mesh_older_state (
    path TEXT PRIMARY KEY REFERENCES mesh_state ON DELETE CASCADE, since REAL, states TEXT) WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS mesh_failure (path TEXT PRIMARY KEY, slot INTEGER, reason TEXT, at REAL);
`;

const SELECTED = `(substr(?1, slot + 1, 1) = x'01' AND path NOT IN (SELECT value FROM json_each(?2))
  OR path IN (SELECT value FROM json_each(?3)))`;

// Statements are cached by their text, and a constant is hashed only once.
const LOAD = `SELECT path, CAST(record AS TEXT) AS record, iif(a.path IS NULL, 0, ${REV}) AS rev, wake_at AS wakeAtMs,
    expires_at AS expiresAtMs, code IS NOT NULL AS isHeld, code AS heldCode, reason AS heldReason
  FROM (SELECT ?1 AS path) LEFT JOIN mesh_actor AS a USING (path) LEFT JOIN mesh_hold USING (path)
  WHERE iif(a.path IS NULL, ?2 > 0 OR (isHeld AND ?2 < 0), ${REV} <> ?2)`;
/** The number of messages in one INSERT. Each statement also has to update the sequence. */
const INSERTED = 16;
const ADD_MESSAGE = 'INSERT INTO mesh_mail VALUES (NULL, ?, ?, ?, ?)';
const ADD_MESSAGES = ADD_MESSAGE + ', (NULL, ?, ?, ?, ?)'.repeat(INSERTED - 1);
const WRITE = `INSERT INTO mesh_actor AS a VALUES (?1, ?2, ?3, ?4, ?5, ?6)
  ON CONFLICT DO UPDATE SET rev = ?3, wake_at = ?4, expires_at = ?5, record = ?6 WHERE ${REV} + 1 = ?3`;
const TOUCH = `UPDATE mesh_actor AS a SET wake_at = ? WHERE path = ? AND ${REV} = ?`;
const EVENT_ID = `substr(event, ${ID_PREFIX.length + 1}, instr(event, char(9)) - ${ID_PREFIX.length + 1})`;
const WANTED_IDS = `SELECT key AS n, value ->> 'path' AS path, value ->> 'id' AS id FROM json_each(?)`;
const OUTCOMES = outcomesSql('', WANTED_IDS, EVENT_ID);
const OUTCOMES_WITHOUT_QUEUE = outcomesSql('', WANTED_IDS, EVENT_ID, true);

/** Takes one parameter, a JSON array. */
const LIST = '(SELECT value FROM json_each(?))';
const FORGET_VISITS = forgetVisitsSql('', `path IN ${LIST}`, `seq IN ${LIST}`, EVENT_ID);

/** A column of a corrupt row can have any type. */
const text = (column: string): string => `CAST(ifnull(${column}, '') AS TEXT) AS ${column}`;

/** Rolls back a commit that is based on outdated rows. */
class StaleCommit extends Error {}

const valuesOf = ({ slots, except, also }: Selection): SQLInputValue[] => [
  slots,
  JSON.stringify(except),
  JSON.stringify(also),
];

/**
 * Opens the store in a journal from `openJournal`, which the caller must still close. Without a
 * journal, the store is in memory.
 */
export function openSqliteStore(clock: Clock, journal?: Journal): ClusterStore {
  const db = databaseOf(journal ?? openJournal({ path: ':memory:', clock }));
  if (!db)
    throw clusterError(
      'MESH_ERR_CLUSTER_SETUP',
      'Keyed actors need a SQLite or PostgreSQL journal. Custom journals are not supported.',
    );
  db.transaction(() => db.exec(SCHEMA));
  // The log must still expire after the program has dropped the option.
  let hasLog = hasTable(db, 'mesh_event');
  const prepared = (sql: string) => db.statement(sql);
  const run = (sql: string, ...values: SQLInputValue[]): number =>
    Number(prepared(sql).run(...values).changes);
  const all = <Row>(sql: string, ...values: SQLInputValue[]): Row[] =>
    prepared(sql).all(...values) as Row[];
  const value = <Value = number>(sql: string, ...values: SQLInputValue[]): Value =>
    Object.values(prepared(sql).get(...values) ?? {})[0] as Value;
  const atomic = async <Result>(work: () => Result): Promise<Result> => db.transaction(work);

  const withParts = (row: LoadedRow, cached?: Parts): LoadedRow =>
    loaded(row, () => partRows(db, 'mesh_part', row.path, cached), cached);

  const leaseUntil = (leaseMs: number) => (leaseMs < Infinity ? clock.now() + leaseMs : null);
  const withVersions = <Row>(sql: string, ...values: SQLInputValue[]): Row[] =>
    all<{ versions: string }>(sql, ...values).map(
      (row) => ({ ...row, versions: parseVersions(row.versions) }) as Row,
    );
  const processes = () =>
    withVersions<Process>(
      'SELECT node, name, coalesce(inbox, node) AS inbox, versions, moves FROM mesh_node ORDER BY node',
    );
  const addMessages = (added: readonly Message[]): void => {
    const nowMs = clock.now();
    for (let at = 0; at < added.length;) {
      const count = added.length - at >= INSERTED ? INSERTED : 1;
      const values: SQLInputValue[] = [];
      for (const { slot, path, event } of added.slice(at, (at += count)))
        values.push(slot, path, nowMs, event);
      run(count === 1 ? ADD_MESSAGE : ADD_MESSAGES, ...values);
    }
    for (const { path, event } of outcomesAmong(added))
      run('UPDATE mesh_outcome SET outcome = ? WHERE address = ? AND outcome IS NULL', event, path);
  };
  /** Returns false if this batch or a later one was already counted. */
  const countBatch = (sender: number, batch: number): boolean => {
    const sql = `INSERT INTO mesh_sender VALUES (?1, ?2, ?3)
      ON CONFLICT DO UPDATE SET batch = ?2, at = ?3 WHERE batch < ?2`;
    return run(sql, sender, batch, clock.now()) > 0;
  };
  const remove = (seqs: readonly number[]): number =>
    seqs.length && run(`DELETE FROM mesh_mail WHERE seq IN ${LIST}`, JSON.stringify(seqs));
  const quarantine = (path: string, record: string | null, code: string) =>
    run('INSERT INTO mesh_quarantine VALUES (NULL, ?, ?, ?, ?)', path, record, code, clock.now());
  const messagesWhere = (where: string, ...values: SQLInputValue[]): StoredMessage[] => {
    const sql = `SELECT seq, ${text('path')}, ${text('event')} FROM mesh_mail WHERE ${where} ORDER BY seq LIMIT ${MESSAGES_MAX}`;
    const rows = prepared(sql).iterate(...values) as Iterable<unknown> as Iterable<StoredMessage>;
    return firstPage(rows, ({ event }) => event, BATCH_CHARS_MAX).rows;
  };

  const deadLetter = (path: string, event: string, reason: string): void => {
    run('INSERT INTO mesh_dead_letter VALUES (NULL, ?, ?, ?, ?)', path, event, reason, clock.now());
    run('DELETE FROM mesh_id WHERE path = ? AND id = ?', path, idIn(event) ?? null);
  };

  /** Changes the owner of slots, and keeps their state index valid if it is. */
  const assign = (owner: number, where: string, ...values: SQLInputValue[]): void => {
    const valid = `(slot, owner) IN (SELECT slot, owner FROM mesh_slot WHERE ${where})`;
    run(`UPDATE mesh_indexed SET owner = ? WHERE ${valid}`, owner, ...values);
    run(`UPDATE mesh_slot SET owner = ? WHERE ${where}`, owner, ...values);
  };

  const lift = (where: string, list: string): void => {
    const suspended = `SELECT path FROM mesh_hold WHERE ${where}`;
    run(
      `UPDATE mesh_mail SET seq = seq + ${PARKED_OFFSET} WHERE seq < 0 AND path IN (${suspended})`,
      list,
    );
    run(`DELETE FROM mesh_hold WHERE ${where}`, list);
  };

  /** Writes the part of a commit that serves operators. */
  const commitOperations = (node: number, changes: Changes): void => {
    const index = `INSERT INTO mesh_state VALUES (?1, ?2, ?3, ?4)
      ON CONFLICT DO UPDATE SET state = ?2, since = iif(state = ?2 AND NOT ?5, since, ?3), expires_at = ?4`;
    const addOlder = 'INSERT OR REPLACE INTO mesh_older_state VALUES (?, ?, ?)';
    for (const { path, state, sinceMs, older, expiresAtMs, isExact } of changes.states.values()) {
      run(index, path, state, sinceMs, expiresAtMs, Number(isExact ?? false));
      if (older) run(addOlder, path, sinceMs, JSON.stringify(older));
    }
    if (changes.indexed.length > 0)
      run(
        'INSERT OR REPLACE INTO mesh_indexed SELECT value, ? FROM json_each(?)',
        node,
        JSON.stringify(changes.indexed),
      );

    for (const { path, slot, attempts } of changes.attempts.size > 0
      ? rowsOf(changes.attempts)
      : [])
      if (attempts === 0) run('DELETE FROM mesh_attempt WHERE path = ?', path);
      else run('INSERT OR REPLACE INTO mesh_attempt VALUES (?, ?, ?)', path, slot, attempts);
    const fail =
      'INSERT INTO mesh_failure VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET reason = ?3';
    for (const { path, slot, reason } of changes.failures.values())
      if (reason === null) run('DELETE FROM mesh_failure WHERE path = ?', path);
      else run(fail, path, slot, reason, clock.now());
    for (const { path, crash } of changes.crashes.values()) {
      run('INSERT OR REPLACE INTO mesh_id VALUES (?, ?, 0, 0, ?)', path, CRASH_ID, clock.now());
      run(
        `INSERT OR REPLACE INTO mesh_outcome VALUES (?1 || '//' || ?2, ?1, ?2, ?3)`,
        path,
        CRASH_ID,
        crash,
      );
    }
    for (const { path, text } of changes.ignored.values()) {
      const renew =
        'INSERT INTO mesh_id VALUES (?1, ?2, 0, 0, ?3) ON CONFLICT DO UPDATE SET at = ?3';
      const prepend = `INSERT INTO mesh_outcome VALUES (?1 || '//' || ?2, ?1, ?2, ?3)
        ON CONFLICT DO UPDATE SET outcome = substr(?3 || outcome, 1, ${IGNORED_CHARS_MAX})`;
      run(renew, path, IGNORED_ID, clock.now());
      run(prepend, path, IGNORED_ID, text);
    }

    if (changes.lifted.length > 0) lift(`path IN ${LIST}`, JSON.stringify(changes.lifted));
    for (const { path, rev } of changes.expired) {
      if (!run(`DELETE FROM mesh_actor AS a WHERE path = ? AND ${REV} = ?`, path, rev))
        throw new StaleCommit();
      for (const table of ['state', 'quarantine'])
        run(`DELETE FROM mesh_${table} WHERE path = ?`, path);
    }

    for (const { seq, result } of changes.results)
      if (!run('UPDATE mesh_command SET result = ? WHERE seq = ? AND result IS NULL', result, seq))
        throw new StaleCommit();
  };

  const deleteActors = (deleted: readonly string[]): void => {
    const paths = JSON.stringify(deleted);
    for (const table of tablesByPath(hasLog))
      run(`DELETE FROM ${table} WHERE path IN ${LIST}`, paths);
    const finished = `path IN ${LIST} AND ${HAS_PATH} AND result IS NOT NULL`;
    run(`UPDATE mesh_command SET ${CLEARED} WHERE ${finished}`, paths);
  };

  /** Returns the result of a commit that must write nothing, or else `open`. */
  const passFence = (
    node: number,
    number: number,
    { condition }: Changes,
  ): CommitResult | 'open' => {
    if (!run('UPDATE mesh_node SET commits = ?2 WHERE node = ?1 AND commits < ?2', node, number)) {
      const sent = 'SELECT 1 FROM mesh_sender WHERE sender = ? AND batch = ?';
      if (condition && value(sent, condition.sender, condition.batch)) return 'committed';
      if (!value('SELECT 1 FROM mesh_node WHERE node = ?', node)) return 'evicted';
      return condition ? 'refused' : 'committed';
    }

    if (condition) {
      const isSatisfied = `SELECT count(*) < ${CONDITION_ROWS_MAX} AND NOT total(path = ?)
            FROM (SELECT path FROM mesh_mail WHERE seq > 0 LIMIT ${CONDITION_ROWS_MAX})`;
      if (!value(isSatisfied, condition.path)) return 'refused';
      countBatch(condition.sender, condition.batch);
    }
    return 'open';
  };

  const commitActors = (changes: Changes): void => {
    for (const row of changes.actors.values()) {
      const { path, slot, rev, wakeAtMs, expiresAtMs, record, split } = row;
      const written = row.isUnchanged
        ? run(TOUCH, wakeAtMs, path, rev)
        : run(WRITE, path, slot, rev, wakeAtMs, expiresAtMs, withChecksum(split?.head ?? record));
      if (!written) throw new StaleCommit();
    }
    const ended = endedIn(changes);
    if (ended) run(FORGET_VISITS, JSON.stringify(ended.paths), JSON.stringify(ended.consumed));
  };

  const commitMessages = (changes: Changes): void => {
    const consume = `DELETE FROM mesh_mail WHERE seq IN ${LIST} AND NOT EXISTS (
          SELECT 1 FROM mesh_hold WHERE path = mesh_mail.path AND code IN ${LASTING_SUSPENSIONS})`;
    const { consumed } = changes;
    if (consumed.length > 0 && run(consume, JSON.stringify(consumed)) < consumed.length)
      throw new StaleCommit();
    if (changes.deliveredReplies.length > 0)
      run(
        `DELETE FROM mesh_mail WHERE slot = ${REPLY_SLOT} AND path IN ${LIST}`,
        JSON.stringify(changes.deliveredReplies),
      );

    addMessages(changes.messages);
    for (const { path, event, reason } of changes.dead) deadLetter(path, event, reason);
  };

  /** Writes what the owner has decided about incompatible, suspended and sleeping actors. */
  const commitSupervision = (changes: Changes): void => {
    for (const { path, record, code } of changes.quarantined) quarantine(path, record, code);
    for (const { slot, version } of changes.versions)
      run('UPDATE mesh_slot SET version = ? WHERE slot = ?', version, slot);

    for (const { path, slot, code, reason } of changes.suspensions)
      run(
        'INSERT OR REPLACE INTO mesh_hold VALUES (?, ?, ?, ?, ?)',
        path,
        slot,
        code,
        reason,
        clock.now(),
      );
    const park = `UPDATE mesh_mail SET seq = seq - ${PARKED_OFFSET}
          WHERE seq = ? AND CAST(ifnull(path, '') AS TEXT) IN (SELECT path FROM mesh_hold)`;
    for (const seq of changes.parked) run(park, seq);

    for (const path of changes.woken) run('UPDATE mesh_actor SET wake_at = 0 WHERE path = ?', path);
    for (const releaseScan of changes.releaseScans)
      run('INSERT OR REPLACE INTO mesh_survey VALUES (?, ?)', ...releaseScan);
  };

  const register = (path: string): number => {
    run('INSERT OR IGNORE INTO mesh_supervisor (path) VALUES (?)', path);
    const first = SLOTS * value('SELECT id FROM mesh_supervisor WHERE path = ?', path);
    const slots = `WITH RECURSIVE n (slot) AS (SELECT ?1 UNION ALL SELECT slot + 1 FROM n LIMIT ${SLOTS})
      INSERT OR IGNORE INTO mesh_slot (slot) SELECT slot FROM n`;
    run(slots, first);
    return first;
  };

  /**
   * Migrates the members that a pool had before it was keyed. After a crash between the two steps,
   * the migration runs again.
   */
  const adoptPool = (from: Journal, pool: { path: string; firstSlot: number }): void => {
    const paths = from.paths?.(`${pool.path}/`).filter((path) => !path.includes('//')) ?? [];
    if (paths.length === 0) return;
    db.transaction(() => {
      run(`DELETE FROM mesh_indexed WHERE slot / ${SLOTS} = ? / ${SLOTS}`, BigInt(pool.firstSlot));
      for (const path of paths) {
        const { record = null, ids = [], isSound } = from.load(path) ?? {};
        if (!kindAt([pool], path)) {
          quarantine(
            path,
            record,
            isSound ? 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED' : 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED',
          );
          continue;
        }
        run(
          'INSERT OR IGNORE INTO mesh_actor VALUES (?, ?, 1, 0, NULL, ?)',
          path,
          slotOf(pool, path),
          isSound ? withChecksum(record) : withWrongChecksum(record),
        );
        for (const id of ids.filter((one) => !isOutcomeEntry(one)))
          run(
            'INSERT OR IGNORE INTO mesh_id VALUES (?, ?, 0, 0, ?)',
            path,
            JSON.stringify(id),
            clock.now(),
          );
      }
    });
    const [root] = pool.path.split('/');
    const notes = from.paths?.(`${root}//child/${pool.path}/`) ?? [];
    from.commit(
      [...paths, ...notes].map((path) => ({ path, record: null, ids: [], isForgotten: true })),
    );
  };

  return {
    ...sqliteOperations(db, clock),
    createSplitter,

    register: async (supervisors) =>
      supervisors.map((path) => {
        const firstSlot = db.transaction(() => register(path));
        if (journal) adoptPool(journal, { path, firstSlot });
        return firstSlot;
      }),

    presence: presenceStore(async (sql, ...values) =>
      db.use(() => all(sql.replaceAll('@.', '').replaceAll('$', '?'), ...values)),
    ),

    async addTables(tables) {
      for (const table of tables) db.transaction(() => db.exec(OPTIONAL_TABLES[table]));
      hasLog ||= tables.includes('mesh_event');
    },

    join: ({ name, leaseMs, replaces }) =>
      atomic(() => {
        if (replaces) run('DELETE FROM mesh_node WHERE name = ?', name);
        run('INSERT INTO mesh_node (name, lease_until) VALUES (?, ?)', name, leaseUntil(leaseMs));
        return value('SELECT last_insert_rowid()');
      }),

    async heartbeat({ node, inbox, leaseMs, versions, awake, commitMs }) {
      const sql = `UPDATE mesh_node SET lease_until = ?, inbox = ?, versions = ?, awake = ?, commit_ms = ?
        WHERE node = ?`;
      run(sql, leaseUntil(leaseMs), inbox, JSON.stringify(versions), awake, commitMs, node);
      return processes();
    },

    async evict() {
      const sql = 'DELETE FROM mesh_node WHERE lease_until < ? RETURNING name';
      return all<{ name: string }>(sql, clock.now()).map(({ name }) => name);
    },

    leave: (node) =>
      atomic(() => {
        if (!run('DELETE FROM mesh_node WHERE node = ?', node)) return;
        run(
          'DELETE FROM mesh_attempt WHERE slot IN (SELECT slot FROM mesh_slot WHERE owner = ?)',
          node,
        );
        assign(RELEASED, 'owner = ?', node);
      }),

    async layout() {
      const groups = all<Omit<Slot, 'slot'> & { slots: string }>(
        'SELECT owner, version, json_group_array(slot) AS slots FROM mesh_slot GROUP BY owner, version',
      );
      const slots = groups.flatMap(({ owner, version, slots }) =>
        (JSON.parse(slots) as number[]).map((slot) => ({ slot, owner, version })),
      );
      return { processes: processes(), slots };
    },

    move: ({ node, number, take, give }) =>
      atomic(() => {
        if (!run('UPDATE mesh_node SET moves = ?2 WHERE node = ?1 AND moves < ?2', node, number))
          return;
        const unchanged = 'SELECT 1 FROM mesh_slot WHERE slot = ? AND owner IS ? AND version = ?';
        const taken = take.filter(({ slot, owner, version }) =>
          value(unchanged, slot, owner, version),
        );
        const slots = JSON.stringify(taken.map(({ slot }) => slot));
        assign(node, `slot IN ${LIST}`, slots);
        lift(`slot IN ${LIST} AND code NOT IN ${LASTING_SUSPENSIONS}`, slots);
        run(`DELETE FROM mesh_failure WHERE slot IN ${LIST}`, slots);
        assign(RELEASED, `slot IN ${LIST} AND owner = ?`, JSON.stringify(give), node);
      }),

    post: (sender, batch, posted) =>
      atomic(() => {
        const isNew = countBatch(sender, batch);
        const add = 'INSERT OR IGNORE INTO mesh_id VALUES (?, ?, ?, ?, ?)';
        const added = 'SELECT 1 FROM mesh_id WHERE (path, id, sender, batch) = (?, ?, ?, ?)';
        const fresh: Message[] = [];
        const known = posted.flatMap((message, at) => {
          if (message.id !== undefined) {
            const row = [message.path, message.id, sender + typeBitsOf(message.type), batch];
            if (!(isNew ? run(add, ...row, clock.now()) : value(added, ...row))) return [at];
            const awaited = 'INSERT OR REPLACE INTO mesh_outcome VALUES (?, ?, ?, NULL)';
            if (isNew && message.outcomeAt)
              run(awaited, message.outcomeAt, message.path, message.id);
          }
          if (isNew) fresh.push(message);
          return [];
        });
        addMessages(fresh);
        return known;
      }),

    async reusedIds(messages) {
      const sql = `SELECT ${TYPE_HASH} FROM mesh_id WHERE path = ? AND id = ?`;
      return messages.flatMap((message, at) =>
        isReused(value(sql, message.path, message.id ?? null), message) ? at : [],
      );
    },

    renewIds: (ids) =>
      atomic(() => {
        for (const { path, id } of ids)
          run('UPDATE mesh_id SET at = ? WHERE path = ? AND id = ?', clock.now(), path, id);
      }),

    addDeadLetter: ({ path, event, reason }, seq) =>
      atomic(() => {
        deadLetter(path, event, reason);
        if (seq !== undefined) remove([seq]);
      }),

    outcomes: async (ids, options) =>
      all(
        options?.skipsQueue ? OUTCOMES_WITHOUT_QUEUE : OUTCOMES,
        JSON.stringify(ids, ['path', 'id']),
      ),

    backlog: async (after = 0, until = SEQ_MAX, few = 0) =>
      all(backlogSql('mesh_mail', '?1', '?2', '?3'), after, until, few),

    // A file has no replica, so it always has the writes in `after`.
    messages: async (of) => messagesWhere(`seq > 0 AND ${SELECTED}`, ...valuesOf(of)),

    async requested(of) {
      const { mark, messages, bytes } = REQUEST_SEARCH;
      const sql = `SELECT ${text('path')} FROM mesh_mail WHERE seq > max(0, (SELECT max(seq) FROM mesh_mail) - ${messages})
        AND octet_length(event) <= ${bytes} AND instr(event, '${mark}') AND ${SELECTED} ORDER BY seq DESC LIMIT ${BATCH_MAX}`;
      return prepared(sql).all(...valuesOf(of)) as { path: string }[];
    },

    ages: async (seqs) =>
      all(
        `SELECT seq, ? - at AS ageMs FROM mesh_mail WHERE seq IN ${LIST}`,
        clock.now(),
        JSON.stringify(seqs),
      ),

    replies: async (prefix) => messagesWhere(`slot = ${REPLY_SLOT} AND instr(path, ?) = 1`, prefix),

    remove: async (seqs) => void remove(seqs),

    async due(of, nowMs) {
      const values = [...valuesOf(of), nowMs];
      const from = `FROM mesh_actor WHERE ${SELECTED} AND typeof(path) = 'text'
        AND path NOT IN (SELECT path FROM mesh_hold) AND wake_at`;
      const due = `SELECT path ${from} BETWEEN ?5 AND ?4 ORDER BY wake_at LIMIT ${BATCH_MAX}`;
      return {
        paths: all<{ path: string }>(due, ...values, of.fromMs ?? -Infinity).map(
          ({ path }) => path,
        ),
        nextMs: value(`SELECT min(wake_at) ${from} > ?4`, ...values),
      };
    },

    async waitingCalls(of, name, limit) {
      const sql = `SELECT path, due_at AS dueAtMs FROM mesh_call WHERE name = ?4 AND ${SELECTED}
        AND typeof(path) = 'text' AND typeof(due_at) = 'real' AND due_at >= ?6
        AND path NOT IN (SELECT path FROM mesh_hold) ORDER BY due_at LIMIT ?5`;
      return all(sql, ...valuesOf(of), name, limit, of.fromMs ?? -Infinity);
    },

    async load(known) {
      const found = known
        .values()
        .flatMap(({ path, rev, split }) =>
          all<LoadedRow>(LOAD, path, rev).map((row) => withParts(row, split?.parts)),
        );
      return recordPage(found);
    },

    async paths(supervisor, after) {
      const sql = `SELECT path FROM mesh_actor WHERE path > ? AND path < ? ORDER BY path LIMIT ${BATCH_MAX}`;
      return all<{ path: string }>(sql, after || `${supervisor}/`, `${supervisor}0`).map(
        ({ path }) => path,
      );
    },

    releaseScans: async () => all('SELECT slot, release FROM mesh_survey'),

    releases: async () => releasesIn(all('SELECT path, release FROM mesh_release')),

    saveRelease: ({ path, ...release }) =>
      atomic(() => {
        run('INSERT OR REPLACE INTO mesh_release VALUES (?, ?)', path, JSON.stringify(release));
      }),

    async commit(node, number, changes) {
      const { deleted } = changes;
      try {
        const result = db.transaction((): CommitResult => {
          const fence = passFence(node, number, changes);
          if (fence !== 'open') return fence;

          commitActors(changes);
          commitMessages(changes);
          commitSupervision(changes);
          writeOptionalRows(run, changes);
          commitOperations(node, changes);
          if (deleted.length > 0) deleteActors(deleted);
          return 'committed';
        });
        if (deleted.length > 0) eraseDeleted(journal);
        return result;
      } catch (error) {
        if (error instanceof StaleCommit) return 'stale';
        throw error;
      }
    },

    cleanUp: (nowMs, rules = [], own = []) =>
      atomic(() => {
        const sweep = (table: string, where: string, ...values: SQLInputValue[]): number => {
          const some = `SELECT rowid FROM ${table} AS t WHERE ${where} LIMIT ${CLEANED_MAX}`;
          return run(`DELETE FROM ${table} WHERE rowid IN (${some})`, ...values);
        };
        const retention = retentionJson([...own, ...storedRetention(db)]);
        const expire = (table: ExpiringTable): number => {
          const key = table === 'mesh_state' ? 'path' : 'rowid';
          const isDue = `${key} IN (SELECT ${key} FROM ${table} AS t WHERE ${dueSql(table, RETENTION, '?2')} LIMIT ${CLEANED_MAX})`;
          const promised = promisedSql(table, RETENTION);
          const keep = `UPDATE ${table} AS t SET expires_at = ${promised} WHERE ${isDue} AND ${promised} > ?2`;
          const remove = `DELETE FROM ${table} AS t WHERE ${isDue} AND ${promised} <= ?2`;
          return Math.min(run(keep, retention, nowMs) + run(remove, retention, nowMs), CLEANED_MAX);
        };
        const counts = [
          sweep(
            'mesh_quarantine',
            `path IN (SELECT path FROM mesh_actor AS t WHERE ${dueSql('mesh_actor', RETENTION, '?2')}) AND ${promisedSql('mesh_actor', RETENTION)} <= ?2`,
            retention,
            nowMs,
          ),
          expire('mesh_actor'),
          expire('mesh_state'),
          hasLog ? expire('mesh_event') : 0,
          sweep('mesh_command', 'result IS NOT NULL AND at < ?', nowMs - REPLY_RETENTION_MS),
          sweep('mesh_id', 'at < ?', nowMs - ID_RETENTION_MS),
          sweep('mesh_sender', 'at < ?', nowMs - ID_RETENTION_MS),
          sweep('mesh_mail', `slot = ${REPLY_SLOT} AND at < ?`, nowMs - REPLY_RETENTION_MS),
          sweep(
            'mesh_quarantine',
            '(SELECT count(*) FROM mesh_quarantine WHERE path = t.path AND seq > t.seq) >= ?',
            QUARANTINED_MAX,
          ),
        ];
        const dropped = rules.map((rule) => {
          const where = exceeding(rule, { schema: '', path: '?1', oldest: '?2' });
          return sweep('mesh_dead_letter', where, rule.supervisor, nowMs - rule.keepMs);
        });
        return { hasMore: [...counts, ...dropped].includes(CLEANED_MAX), dropped };
      }),

    async overview() {
      const list = <Row>(columns: string, table: string, order: string): Row[] =>
        all(
          `SELECT ${columns}, ? - at AS ageMs FROM ${table} ORDER BY ${order} LIMIT ${SHOWN_MAX}`,
          clock.now(),
        );
      const mailRows = `mesh_mail WHERE slot <> ${REPLY_SLOT}`;
      return {
        processes: withVersions(
          `SELECT node, name, lease_until - ? AS leaseLeftMs, awake, commit_ms AS commitMs, versions,
            (SELECT count(*) FROM mesh_slot WHERE owner = node) AS slots FROM mesh_node ORDER BY node`,
          clock.now(),
        ),
        supervisors: all(`SELECT path, ${SLOTS} AS slots,
          ${SLOTS} - (SELECT count(*) FROM mesh_slot JOIN mesh_node ON node = owner WHERE slot / ${SLOTS} = id) AS unowned,
          (SELECT count(*) FROM mesh_actor WHERE path > s.path || '/' AND path < s.path || '0') AS actors
          FROM mesh_supervisor AS s ORDER BY path`),
        waiting: value(`SELECT count(*) FROM ${mailRows}`),
        oldest: list('seq, path, event', mailRows, `(seq + ${PARKED_OFFSET}) % ${PARKED_OFFSET}`),
        deadCount: value('SELECT count(*) FROM mesh_dead_letter'),
        dead: list('seq, path, event, reason', 'mesh_dead_letter', 'seq DESC'),
        heldCount: value('SELECT count(*) FROM mesh_hold'),
        held: list('path, code, reason', 'mesh_hold', 'at DESC, path'),
        failingCount: value(`SELECT count(*) FROM ${FAILING}`),
        failing: list('path, reason', FAILING, 'at DESC, path'),
        quarantined: list('path, code', 'mesh_quarantine', 'seq DESC'),
      };
    },

    async find(prefix, limit, after = '') {
      const sql = `SELECT path, CAST(record AS TEXT) AS record, wake_at AS wakeAtMs, name AS process, coalesce(waiting, 0) AS waiting,
          (SELECT reason FROM mesh_hold WHERE path = mesh_actor.path) AS heldReason
        FROM mesh_actor CROSS JOIN mesh_slot USING (slot) LEFT JOIN mesh_node ON node = owner
        LEFT JOIN (SELECT path, count(*) AS waiting FROM mesh_mail GROUP BY 1) USING (path)
        WHERE path >= max(?1, ?3) AND path <> ?3 AND path < ?1 || char(1114111) ORDER BY path LIMIT ?2`;
      const rows = prepared(sql).iterate(prefix, limit, after) as IteratorObject<unknown>;
      return recordPage(
        (rows as IteratorObject<FoundActor>).map((row) => ({
          ...row,
          record: wholeRecord(row.record, () => partRows(db, 'mesh_part', row.path)),
        })),
      );
    },

    restore: (path) =>
      atomic(() => {
        const [found] = all<{ seq: number; old: string; record: string; isOwned: number }>(
          `SELECT seq, q.record AS old, a.record, lease_until > ? AS isOwned
            FROM mesh_quarantine AS q JOIN mesh_actor AS a USING (path) JOIN mesh_slot USING (slot)
            LEFT JOIN mesh_node ON node = owner WHERE path = ? ORDER BY seq DESC LIMIT 1`,
          clock.now(),
          path,
        );
        if (!found) return 'not_found';
        if (found.isOwned) return 'owned';
        run('DELETE FROM mesh_quarantine WHERE seq = ?', found.seq);
        const replaced = wholeRecord(found.record, () => partRows(db, 'mesh_part', path));
        quarantine(path, replaced, 'replaced');
        if (headIn(found.record) && !headIn(found.old) && hasTable(db, 'mesh_part'))
          run('DELETE FROM mesh_part WHERE path = ?', path);
        const sql =
          'UPDATE mesh_actor SET record = ?, rev = rev + 1, wake_at = 0, expires_at = NULL';
        run(`${sql} WHERE path = ?`, found.old, path);
        run(
          'DELETE FROM mesh_indexed WHERE slot = (SELECT slot FROM mesh_actor WHERE path = ?)',
          path,
        );
        return 'restored';
      }),

    async close() {
      if (!journal) db.close();
    },
  };
}
