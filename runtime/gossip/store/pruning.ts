/** Removes expired rows. */
import { SENDER_MEMORY_MS } from '../../../machines/gossip/limits.ts';
import { CLOCK_SKEW_MS } from '../../../machines/gossip/session-limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { hexIn, numberIn, octets, prefixOf } from './rows.ts';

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

/** Removes up to `limit` rows and returns the count. Call it inside a write. */
export function prune(db: GroupDatabase, nowMs: number, limit: number): number {
  retainUndelivered(db, nowMs);
  let removed = endMessages(db, nowMs, limit);
  for (const table of OTHERS) removed += remove(db, table, 'rowid', nowMs, limit - removed);
  for (const table of BY_ID) removed += remove(db, table, 'id', nowMs, limit - removed);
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
    db.run('UPDATE keys SET expires_at = ? WHERE peer_id = ?', untilMs, to);
  }
}

/**
 * Removes expired messages, but remembers their IDs while a peer with a slow clock may still offer
 * them.
 */
function endMessages(db: GroupDatabase, nowMs: number, limit: number): number {
  const expired = db.all(
    'SELECT row, id, sender, expires_at FROM messages ' +
      'WHERE expires_at <= ? AND kept = 0 ORDER BY expires_at LIMIT +?',
    nowMs,
    limit,
  );
  for (const found of expired) {
    const row = numberIn(found, 'row');
    db.run(
      'INSERT INTO ended (id, expires_at) VALUES (?, ?) ON CONFLICT (id) DO NOTHING',
      found['id'] as Uint8Array,
      numberIn(found, 'expires_at') + 2 * CLOCK_SKEW_MS,
    );
    db.run('DELETE FROM messages WHERE row = ?', row);
    db.run('DELETE FROM envelopes WHERE row = ?', row);
    const sender = found['sender'] as Uint8Array;
    db.run('UPDATE keys SET messages = messages - 1 WHERE peer_id = ?', sender);
  }
  return expired.length;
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
