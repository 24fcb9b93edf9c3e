/**
 * Keeps each author's direct messages in order. A message that overtook an earlier one waits in
 * `held` until that one has arrived or is void. Call these functions inside a write.
 */
import { canonicalEnvelope, isAlive, type Envelope } from '../../../machines/gossip/envelope.ts';
import { FILL_ITEMS_MAX, TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import type { GapFill } from '../../../machines/gossip/meta-message.schema.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { AFTER_KEY_CHANGE, positionOf, type Position } from '../position.ts';
import { counter, envelopeOf, hexIn, numberIn, octets, setCounter, IN_FLIGHT } from './rows.ts';
import { ADDITIONS, ORIGIN } from './schema.ts';

export type VoidRange = GapFill['voids'][number];
/** An author's current ID, and the number of its store. */
type Stream = readonly [author: Uint8Array, stream: number];

const IN_STREAM = 'WHERE author = ? AND stream = ?';
/** Selects the outbox rows for all keys of the peer `?1`. */
export const TO_PEER =
  'recipient IN (SELECT ?1 UNION SELECT peer_id FROM successors WHERE successor = ?1)';
/** A message may be written just before its predecessor expires, and then be on its way for as long. */
export const REMEMBERED_MS = 2 * 1000 * TTL_SECONDS_MAX;
/** How long a new key has to vouch for a former key's message. Releases up to 0.4.0 never do. */
const VOUCH_TIMEOUT_MS = 10_000;

export function currentId(db: GroupDatabase, peerId: string): string {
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

export const ownStream = (db: GroupDatabase): number => counter(db, 'epoch') % 2 ** 32;

/** Takes the next position for a message to `recipient`. */
export function nextPosition(db: GroupDatabase, to: string, nowMs: number): Position {
  const recipient = currentId(db, to);
  const sequence = counter(db, `sent ${recipient}`) + 1;
  setCounter(db, `sent ${recipient}`, sequence);
  const pending = db.get(
    'SELECT min(sequence) AS oldest, max(expires_at) AS until FROM outbox ' +
      `WHERE ${IN_FLIGHT} AND sequence > 0 AND expires_at > ?2 AND ${TO_PEER}`,
    octets(recipient),
    nowMs,
  );
  return {
    stream: ownStream(db),
    sequence,
    oldest: Math.min(sequence, Number(pending?.['oldest'] ?? sequence)),
    waitSeconds: Math.ceil((Number(pending?.['until'] ?? nowMs) - nowMs) / 1000),
  };
}

/**
 * A position only says when all earlier messages have expired. Returns the runs of messages just
 * before it that expire sooner, which is none if all messages have the same lifetime.
 */
export function earlyVoids(db: GroupDatabase, to: string, position: Position): VoidRange[] {
  const recipient = octets(currentId(db, to));
  const last = position.sequence - 1;
  const lastToExpire =
    `SELECT sequence, expires_at FROM outbox WHERE ${IN_FLIGHT} AND ${TO_PEER} AND sequence >= ?2 ` +
    'ORDER BY expires_at DESC, sequence DESC LIMIT 1';

  const voids: VoidRange[] = [];
  for (let first = position.oldest; first <= last && voids.length <= FILL_ITEMS_MAX;) {
    const longest = db.get(lastToExpire, recipient, first);
    voids.push({ first, last, at: Number(longest?.['expires_at'] ?? 0) });
    first = Number(longest?.['sequence'] ?? last) + 1;
  }
  return voids.slice(1);
}

export function addVoid(db: GroupDatabase, stream: Stream, range: VoidRange, nowMs: number): void {
  const values = [range.first, range.last, range.at, nowMs + REMEMBERED_MS];
  db.run('INSERT OR REPLACE INTO voids VALUES (?, ?, ?, ?, ?, ?)', ...stream, ...values);
}

/** Lets later messages pass a message that this peer has rejected. */
export function passOver(db: GroupDatabase, envelope: Envelope): void {
  const position = positionOf(envelope);
  if (position === undefined) return;
  const { sender_id: sender, created_at: createdAtMs } = envelope.header;
  const range = { first: position.sequence, last: position.sequence, at: 0 };
  addVoid(db, [octets(currentId(db, sender)), position.stream], range, createdAtMs);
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

/** The first number from `first` on that is not void at the time `at`. */
export function skipVoids(db: GroupDatabase, stream: Stream, first: number, at: number): number {
  const ranges = `SELECT first, last FROM voids ${IN_STREAM} AND last >= ? AND at <= ? ORDER BY first`;
  let next = first;
  for (const range of db.all(ranges, ...stream, first, at))
    if (numberIn(range, 'first') <= next) next = Math.max(next, numberIn(range, 'last') + 1);
  return next;
}

/** Whether the message follows a key change that has not arrived, so that its author may be a contact. */
function lacksKeyChange(
  db: GroupDatabase,
  [author, stream]: Stream,
  { header }: Envelope,
): boolean {
  if (db.get('SELECT 1 FROM peers WHERE peer_id = ?', author)) return false;
  if (db.get(`SELECT 1 FROM streams ${IN_STREAM}`, author, stream)) return false;
  // 0.4.0 sets no flag, but continues the contact's stream.
  const ofContact = 'SELECT 1 FROM streams JOIN peers ON peer_id = author WHERE stream = ?';
  return header.seq >= AFTER_KEY_CHANGE || db.get(ofContact, stream) !== undefined;
}

/** Whether a former key signed the message, and nothing shows that it comes before the key change. */
const lacksVoucher = (db: GroupDatabase, [author]: Stream, { header }: Envelope): boolean =>
  currentId(db, header.sender_id) !== header.sender_id &&
  !db.get('SELECT 1 FROM vouched WHERE author = ? AND id = ?', author, octets(header.message_id));

/** Adds a message to the feed. `missed` counts the messages just before it that never arrived. */
type Append = (envelope: Envelope, deferredMs: number, missed: number, origin: number) => void;

/** Appends the held messages of `author`, or of everybody, that need not wait any longer. */
export function release(db: GroupDatabase, nowMs: number, append: Append, author?: Uint8Array) {
  const streams = db.all(
    'SELECT author, stream, max(iif(until <= ?, sequence, oldest)) AS oldest FROM held ' +
      `WHERE ${author ? 'author = ?' : '? IS NULL'} GROUP BY author, stream`,
    nowMs,
    author ?? null,
  );
  for (const row of streams) {
    const stream = [row['author'] as Uint8Array, numberIn(row, 'stream')] as const;
    releaseStream(db, stream, numberIn(row, 'oldest'), nowMs, append);
  }
}

function releaseStream(
  db: GroupDatabase,
  stream: Stream,
  oldest: number,
  nowMs: number,
  append: Append,
) {
  const isPassed = (first: number, last: number) =>
    first > last || skipVoids(db, stream, first, nowMs) > last;
  const firstHeld = `SELECT * FROM held ${IN_STREAM} ORDER BY sequence LIMIT 1`;
  let last = Number(db.get(`SELECT last FROM streams ${IN_STREAM}`, ...stream)?.['last'] ?? 0);

  for (let next; (next = db.get(firstHeld, ...stream));) {
    const sequence = numberIn(next, 'sequence');
    if (!isPassed(Math.max(last + 1, oldest), sequence - 1)) break;

    const envelope = envelopeOf(next['text']);
    const deferredMs = Math.max(0, nowMs - numberIn(next, 'stored_at'));
    const isNewKey = lacksKeyChange(db, stream, envelope);
    const isFormerKey = lacksVoucher(db, stream, envelope);
    if (isNewKey && isAlive(envelope.header, nowMs)) break;
    if (isFormerKey && deferredMs < VOUCH_TIMEOUT_MS && !isPassed(sequence, sequence)) break;

    db.run('DELETE FROM held WHERE id = ?', next['id'] as Uint8Array);
    if (isNewKey || isFormerKey) {
      append(envelope, deferredMs, 0, ORIGIN.doubtful);
      passOver(db, envelope);
      continue;
    }
    append(envelope, deferredMs, Math.max(0, sequence - last - 1), ORIGIN.proven);
    last = Math.max(last, sequence);
    db.run('INSERT OR REPLACE INTO streams VALUES (?, ?, ?)', ...stream, last);
  }
  db.run(`DELETE FROM voids ${IN_STREAM} AND last <= ?`, ...stream, last);
}

/** Continues the streams of a former key under the next one. */
export function moveStreams(db: GroupDatabase, former: Uint8Array, next: Uint8Array): void {
  db.run(
    'INSERT INTO streams SELECT ?, stream, last FROM streams WHERE author = ? ' +
      'ON CONFLICT DO UPDATE SET last = max(last, excluded.last)',
    next,
    former,
  );
  db.run('DELETE FROM streams WHERE author = ?', former);
  for (const table of ['held', 'voids', 'vouched'])
    db.run(`UPDATE OR REPLACE ${table} SET author = ? WHERE author = ?`, next, former);
}
