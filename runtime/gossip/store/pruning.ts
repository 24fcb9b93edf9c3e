/** Removes expired rows. */
import { CLOCK_SKEW_MS } from '../../../machines/gossip/session-limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { numberIn } from './rows.ts';

/** Tables whose expired rows need no further cleanup. */
const OTHERS = ['quarantine', 'tombstones', 'outbox'] as const;
const BY_ID = ['ended', 'seen'] as const;

/** Removes up to `limit` rows and returns the count. Call it inside a write. */
export function prune(db: GroupDatabase, nowMs: number, limit: number): number {
  let removed = endMessages(db, nowMs, limit);
  for (const table of OTHERS) removed += remove(db, table, 'rowid', nowMs, limit - removed);
  for (const table of BY_ID) removed += remove(db, table, 'id', nowMs, limit - removed);
  removed += removeKeys(db, nowMs, limit - removed);
  db.shrink();
  return removed;
}

/**
 * Removes expired messages, but remembers their IDs while a peer with a slow clock may still offer
 * them.
 */
function endMessages(db: GroupDatabase, nowMs: number, limit: number): number {
  const expired = db.all(
    'SELECT row, id, sender, expires_at FROM messages ' +
      'WHERE expires_at <= ? AND kept = 0 ORDER BY expires_at LIMIT ?',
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
          `(SELECT ${key} FROM ${table} WHERE expires_at <= ? ORDER BY expires_at LIMIT ?)`,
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
          'AND peer_id NOT IN (SELECT sender FROM messages WHERE kept = 1) ' +
          'ORDER BY expires_at LIMIT ?)',
        nowMs,
        limit,
      );
