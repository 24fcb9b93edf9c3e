/**
 * Keeps each author's direct messages in order. A message that overtook an earlier one waits in
 * `held` until that one has arrived or can no longer arrive. Call these functions inside a write.
 */
import { canonicalEnvelope, isAlive, type Envelope } from '../../../machines/gossip/envelope.ts';
import { TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { positionOf, type Position } from '../position.ts';
import { counter, envelopeOf, hexIn, numberIn, octets, setCounter, IN_FLIGHT } from './rows.ts';
import { ADDITIONS } from './schema.ts';

function currentId(db: GroupDatabase, peerId: string): string {
  const changed = db.get('SELECT successor FROM successors WHERE peer_id = ?', octets(peerId));
  return changed ? hexIn(changed, 'successor') : peerId;
}

/** Creates the tables, and continues after the messages that an earlier release has received. */
export function addOrdering(db: GroupDatabase): void {
  db.exec(ADDITIONS);
  const direct = 'SELECT text FROM messages JOIN envelopes USING (row) WHERE kind = 1';
  const note =
    'INSERT INTO streams VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET last = max(last, ?3)';
  for (const { text } of db.statement(direct).iterate()) {
    const envelope = envelopeOf(text);
    const [at, author] = [positionOf(envelope), currentId(db, envelope.header.sender_id)];
    if (at) db.run(note, octets(author), at.stream, at.sequence);
  }
}

/** Takes the next position for a message to `recipient`. */
export function nextPosition(db: GroupDatabase, to: string, nowMs: number): Position {
  const recipient = currentId(db, to);
  const sequence = counter(db, `sent ${recipient}`) + 1;
  setCounter(db, `sent ${recipient}`, sequence);
  const pending = db.get(
    'SELECT min(sequence) AS oldest, max(expires_at) AS until FROM outbox ' +
      `WHERE ${IN_FLIGHT} AND sequence > 0 AND expires_at > ?2 AND recipient IN ` +
      '(SELECT ?1 UNION SELECT peer_id FROM successors WHERE successor = ?1)',
    octets(recipient),
    nowMs,
  );
  return {
    stream: counter(db, 'epoch') % 2 ** 32,
    sequence,
    oldest: Math.min(sequence, Number(pending?.['oldest'] ?? sequence)),
    waitSeconds: Math.ceil((Number(pending?.['until'] ?? nowMs) - nowMs) / 1000),
  };
}

/** Holds a message, and returns the current ID of its author. */
export function defer(db: GroupDatabase, envelope: Envelope, at: Position, nowMs: number) {
  const { message_id: id, sender_id: sender, created_at: createdAt } = envelope.header;
  const author = octets(currentId(db, sender));
  const columns = [at.stream, at.sequence, at.oldest, createdAt + 1000 * at.waitSeconds, nowMs];
  const values = [octets(id), author, ...columns, canonicalEnvelope(envelope)];
  db.run('INSERT INTO held VALUES (?, ?, ?, ?, ?, ?, ?, ?)', ...values);
  return author;
}

/** Longer than a relay's lease, so a message that the relay still has arrives first. */
const RESTORED_WAIT_MS = 2 * 60_000;

/**
 * Whether the gap before a message held since `deferredAtMs` is one that a restore left. The relay does
 * not deliver an acknowledged message again, so waiting would block its author for up to seven days.
 */
function isLost(
  db: GroupDatabase,
  { header }: Envelope,
  deferredAtMs: number,
  nowMs: number,
): boolean {
  const restoredAtMs = counter(db, 'restored');
  if (nowMs > restoredAtMs + 1000 * TTL_SECONDS_MAX) return false;
  if (nowMs < Math.max(deferredAtMs, restoredAtMs) + RESTORED_WAIT_MS) return false;
  // A gap after a message that was written since the restore has another cause.
  const since = 'SELECT 1 AS one FROM messages WHERE sender = ? AND kind = 1 AND created_at > ?';
  return !db.get(`${since} ORDER BY row DESC LIMIT 1`, octets(header.sender_id), restoredAtMs);
}

/** Adds a message to the feed. `missed` counts the messages just before it that never arrived. */
type Append = (envelope: Envelope, deferredMs: number, missed: number) => void;

/** Appends the held messages of `author`, or of everybody, that need not wait any longer. */
export function release(db: GroupDatabase, nowMs: number, append: Append, author?: Uint8Array) {
  const streams = db.all(
    'SELECT author, stream, max(iif(until <= ?, sequence, oldest)) AS oldest FROM held ' +
      `WHERE ${author ? 'author = ?' : '? IS NULL'} GROUP BY author, stream`,
    nowMs,
    author ?? null,
  );
  for (const found of streams) {
    const of = [found['author'] as Uint8Array, numberIn(found, 'stream')] as const;
    const where = 'WHERE author = ? AND stream = ?';
    // A stranger who continues a contact's stream is that contact, whose key change is still to come.
    const isNewKey = db.get(
      'SELECT 1 AS one FROM streams JOIN peers ON peer_id = author WHERE stream = ?2 ' +
        'AND ?1 NOT IN (SELECT peer_id FROM peers)',
      ...of,
    );
    let last = Number(db.get(`SELECT last FROM streams ${where}`, ...of)?.['last'] ?? 0);
    const first = `SELECT * FROM held ${where} ORDER BY sequence LIMIT 1`;
    for (let next; (next = db.get(first, ...of));) {
      const [sequence, envelope] = [numberIn(next, 'sequence'), envelopeOf(next['text'])];
      const deferredAtMs = numberIn(next, 'stored_at');
      const isEarly = sequence > Math.max(last + 1, numberIn(found, 'oldest'));
      if (isEarly && !isLost(db, envelope, deferredAtMs, nowMs)) break;
      if (isNewKey && isAlive(envelope.header, nowMs)) break;
      db.run('DELETE FROM held WHERE id = ?', next['id'] as Uint8Array);
      append(envelope, Math.max(0, nowMs - deferredAtMs), Math.max(0, sequence - last - 1));
      last = Math.max(last, sequence);
      db.run('INSERT OR REPLACE INTO streams VALUES (?, ?, ?)', ...of, last);
    }
  }
}
