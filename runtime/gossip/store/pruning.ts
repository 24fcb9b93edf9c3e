/** Removes expired rows, and retains the messages that contacts delivered. */
import { SENDER_MEMORY_MS, TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import { CLOCK_SKEW_MS } from '../../../machines/gossip/session-limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { hexIn, numberIn, octets, prefixOf, removeMessage, RETAINED } from './rows.ts';
import { KINDS, ORIGIN } from './schema.ts';

export const EXPIRED = {
  code: 'MESH_ERR_ENVELOPE_EXPIRED',
  reason: 'The message expired before its recipient confirmed it.',
} as const;
/** Selects the outbox rows that are not yet recorded as expired. */
export const NOT_EXPIRED = `(state <> 2 OR code <> '${EXPIRED.code}')`;
/** Selects direct and group messages that had no receipt when they expired. Takes the time. */
export const LAPSED = `expires_at <= ? AND ${NOT_EXPIRED} AND iif(text = '', 0, text ->> '$.header.kind' IN ('direct', 'group'))`;
/** Forgets the numbering of strangers who have been silent for the last 100,000 direct messages. */
const TRIM_STREAMS = `DELETE FROM streams WHERE rowid <= (SELECT max(rowid) FROM streams) - 100000 AND author NOT IN (SELECT peer_id FROM keys)`;

/**
 * Selects what a contact delivered to this peer, unless its author chose a shorter lifetime. A direct message
 * without a place in its author's sequence either got no receipt, or carries a group's key.
 */
const IS_DELIVERED =
  `(kind = ${KINDS.indexOf('group')} OR (kind = ${KINDS.indexOf('direct')} AND origin = ${ORIGIN.proven})) ` +
  'AND coalesce((SELECT successor FROM successors WHERE peer_id = sender), sender) IN (SELECT peer_id FROM peers) ' +
  `AND (SELECT text ->> '$.header.ttl_seconds' FROM envelopes WHERE row = messages.row) = ${TTL_SECONDS_MAX}`;
const IS_RETAINED = `expires_at = ${RETAINED} AND kept = 0`;
/** Starts with the author who has the most retained messages, so that one contact cannot displace the others. */
const EVICTABLE =
  `SELECT row FROM messages WHERE ${IS_RETAINED} AND sender = (SELECT sender FROM messages ` +
  `WHERE ${IS_RETAINED} GROUP BY sender ORDER BY count(*) DESC LIMIT 1) ORDER BY row LIMIT +?`;
/** The store counts as full at this share of its size limit, which leaves room for new messages. */
const FULL_SHARE = 0.75;

/** Tables whose expired rows need no further cleanup. */
const OTHERS = [
  'quarantine',
  'tombstones',
  'outbox',
  'requests',
  'voids',
  'vouched',
  'group_withheld',
  'outdated_peers',
] as const;
const BY_ID = ['ended', 'seen'] as const;

/** Removes or retains up to `limit` rows and returns the count. Call it inside a write. */
export function prune(db: GroupDatabase, nowMs: number, limit: number): number {
  retainUndelivered(db, nowMs);
  let removed = endMessages(db, nowMs, limit);
  for (const table of OTHERS) removed += remove(db, table, 'rowid', nowMs, limit - removed);
  for (const table of BY_ID) removed += remove(db, table, 'id', nowMs, limit - removed);
  removed += evict(db, limit - removed);
  removed += removeKeys(db, nowMs, limit - removed);
  db.run(TRIM_STREAMS);
  db.shrink();
  return removed;
}

/** Turns the deliveries that expired without a receipt into dead letters, and keeps their messages. */
function retainUndelivered(db: GroupDatabase, nowMs: number): void {
  const untilMs = nowMs + SENDER_MEMORY_MS;
  const expire = `UPDATE outbox SET state = 2, code = ?, reason = ?, expires_at = ? WHERE ${LAPSED} RETURNING id, recipient`;
  for (const found of db.all(expire, EXPIRED.code, EXPIRED.reason, untilMs, nowMs)) {
    const [id, to] = [hexIn(found, 'id'), found['recipient'] as Uint8Array];
    const values = [untilMs, prefixOf(id), octets(id)];
    db.run('UPDATE messages SET expires_at = ? WHERE prefix = ? AND id = ?', ...values);
    // The sender needs the recipient's key to read its own message.
    db.run('UPDATE keys SET expires_at = max(expires_at, ?) WHERE peer_id = ?', untilMs, to);
  }
}

/**
 * Removes expired messages, but remembers their IDs while a peer with a slow clock may still offer
 * them.
 */
function endMessages(db: GroupDatabase, nowMs: number, limit: number): number {
  const expired = db.all(
    `SELECT row, id, sender, expires_at, ${IS_DELIVERED} AS delivered FROM messages ` +
      'WHERE expires_at <= ? AND kept = 0 ORDER BY expires_at LIMIT +?',
    nowMs,
    limit,
  );
  for (const found of expired) {
    const row = numberIn(found, 'row');
    if (found['delivered'] === 1) {
      db.run('UPDATE messages SET expires_at = ? WHERE row = ?', RETAINED, row);
      // The author's key decrypts the message, also after a key change or the contact's removal.
      const keepKey = 'UPDATE keys SET messages = messages - 1, expires_at = ? WHERE peer_id = ?';
      db.run(keepKey, RETAINED, found['sender'] as Uint8Array);
      continue;
    }
    db.run(
      'INSERT INTO ended (id, expires_at) VALUES (?, ?) ON CONFLICT (id) DO NOTHING',
      found['id'] as Uint8Array,
      numberIn(found, 'expires_at') + 2 * CLOCK_SKEW_MS,
    );
    removeMessage(db, row);
  }
  return expired.length;
}

/** Removes the oldest retained messages while the store is full. */
function evict(db: GroupDatabase, limit: number): number {
  const pages = (name: string): number => Number(db.pragma(`${name}_count`));
  const isFull = (): boolean => pages('page') - pages('freelist') > FULL_SHARE * pages('max_page');
  let count = 0;
  for (const found of isFull() ? db.all(EVICTABLE, limit) : []) {
    removeMessage(db, numberIn(found, 'row'));
    count++;
    if (!isFull()) break;
  }
  return count;
}

const remove = (
  db: GroupDatabase,
  table: string,
  key: 'rowid' | 'id',
  nowMs: number,
  limit: number,
): number =>
  limit <= 0
    ? 0
    : db.run(
        `DELETE FROM ${table} WHERE ${key} IN ` +
          `(SELECT ${key} FROM ${table} WHERE expires_at <= ? ORDER BY expires_at LIMIT +?)`,
        nowMs,
        limit,
      );

/** Removes keys that no contact, rule, or unexpired or kept message needs. */
const removeKeys = (db: GroupDatabase, nowMs: number, limit: number): number =>
  limit <= 0
    ? 0
    : db.run(
        'DELETE FROM keys WHERE peer_id IN (SELECT peer_id FROM keys WHERE expires_at <= ? ' +
          'AND peer_id NOT IN (SELECT peer_id FROM peers UNION SELECT peer_id FROM rules) ' +
          'AND peer_id NOT IN (SELECT sender FROM messages WHERE kept = 1 UNION SELECT author FROM held) ' +
          'ORDER BY expires_at LIMIT +?)',
        nowMs,
        limit,
      );
