/** The store's part in reporting and filling gaps between direct messages. */
import type { FeedItem } from '../../../actors/gossip/ports/peer-store.ts';
import { isOptional, type Envelope } from '../../../machines/gossip/envelope.ts';
import {
  DELIVERY_BYTES_MAX,
  FILL_ITEMS_MAX,
  REQUESTED_IDS_MAX,
} from '../../../machines/gossip/limits.ts';
import type { Gap, GapFill } from '../../../machines/gossip/meta-message.schema.ts';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import {
  addVoid,
  currentId,
  expiries,
  isVouched,
  KEY_CHANGE,
  moveStreams,
  ownStream,
  peekPosition,
  REMEMBERED_MS,
  skipVoids,
  TO_PEER,
} from './ordering.ts';
import { feedItemOf } from './queries.ts';
import {
  counter,
  envelopeOf,
  hexIn,
  IN_FLIGHT,
  numberIn,
  octets,
  prefixOf,
  textIn,
  type Row,
} from './rows.ts';
import { ORIGIN, RULES } from './schema.ts';
import { setRule, succeed } from './user-data.ts';

export type Fill = Pick<GapFill, 'stream' | 'envelopes' | 'vouched' | 'voids'>;
/** The verified key changes of a fill, which all lead to `publicKey`. */
type KeyChanges = readonly { readonly formerId: string; readonly publicKey: string }[];

export interface GapStore {
  /** The stream of this peer's direct messages, and the place of its last key change for `reader`. */
  placeFor(reader: string): Promise<Pick<GapFill, 'stream' | 'key_changed_after'>>;
  /** Places a key change after all messages sent so far. Returns the unconfirmed ones by recipient. */
  placeKeyChange(nowMs: number): Promise<ReadonlyMap<string, Pick<Fill, 'vouched' | 'voids'>>>;
  /** Lists the streams in which messages are held. `peer_id` is the own ID that `author` wrote to. */
  gaps(nowMs: number): Promise<readonly (Gap & { readonly author: string })[]>;
  /** Releases the held messages whose wait is over. */
  releaseHeld(nowMs: number): Promise<void>;
  /** Repeats as many of the gap's unconfirmed messages as fit, and declares the numbers between them void. */
  fillFor(gap: Gap, nowMs: number): Promise<Fill>;
  /** Call it after storing the fill's envelopes. Idempotent. */
  applyFill(fill: GapFill, changes: KeyChanges, nowMs: number): Promise<void>;
  /** Returns the posts and group messages that entered the feed distrusted, and are now vouched for. */
  vouchedLate(messageIds: readonly string[]): Promise<readonly Envelope[]>;
  /** Stops sending these messages to `recipient`. A later receipt still counts. */
  markRefused(recipient: string, messageIds: readonly string[], error: CodedError): Promise<void>;
  /** Returns the oldest numbered messages that entered the feed after the row of `markConfirmed`. */
  unconfirmed(limit: number): Promise<readonly FeedItem[]>;
  markConfirmed(row: number): Promise<void>;
}

/** Anyone can cause a gap, so only this many are reported at a time, those of contacts first. */
const GAPS_MAX = 256;
const GAPS =
  "SELECT gaps.*, coalesce(last, 0) + 1 AS next, text ->> '$.header.recipient_id' AS reader " +
  'FROM (SELECT author, stream, min(sequence) AS lowest, max(sequence) AS highest, max(rowid) AS newest ' +
  `FROM held WHERE oldest <> ${KEY_CHANGE} GROUP BY author, stream) AS gaps ` +
  'LEFT JOIN streams USING (author, stream) JOIN held ON held.rowid = newest ' +
  `ORDER BY gaps.author IN (SELECT peer_id FROM peers) DESC, newest DESC LIMIT ${GAPS_MAX}`;
/** A post gets no receipt, so it may still be on its way until it expires. */
const ON_THEIR_WAY =
  `SELECT id, recipient FROM outbox WHERE (${IN_FLIGHT} AND sequence > 0) OR ` +
  '(state <> 2 AND arrived_at IS NULL AND id IN (SELECT id FROM messages)) ORDER BY seq';
const DISTRUSTED =
  'SELECT text FROM messages JOIN envelopes USING (row) JOIN successors ON peer_id = sender ' +
  `WHERE prefix = ? AND id = ? AND origin = ${ORIGIN.unnumbered} AND messages.row > successors.row`;
const PLACE_KEY_CHANGE =
  "INSERT OR REPLACE INTO counters SELECT replace(name, 'sent', 'place'), value FROM counters WHERE name LIKE 'sent %'";
const REFUSE = `UPDATE outbox SET state = 2, code = ?2, reason = ?3 WHERE id = ?4 AND ${TO_PEER} AND ${IN_FLIGHT}`;
const UNCONFIRMED =
  'SELECT row, text, stored_at, 1 AS verified FROM unconfirmed CROSS JOIN messages USING (row) ' +
  'CROSS JOIN envelopes USING (row) ORDER BY row LIMIT +?';

export const gapStoreOf = (db: GroupDatabase, release: (nowMs: number) => void): GapStore => ({
  placeFor: async (reader) =>
    db.read(() => ({
      stream: ownStream(db),
      key_changed_after: counter(db, `place ${currentId(db, reader)}`),
    })),
  placeKeyChange: (nowMs) => db.write(() => placeKeyChange(db, nowMs)),
  gaps: async (nowMs) => db.read(() => db.all(GAPS).map((row) => gapIn(db, row, nowMs))),
  releaseHeld: (nowMs) => db.write(() => release(nowMs)),
  fillFor: async (gap, nowMs) => db.read(() => fillFor(db, gap, nowMs)),
  applyFill: (fill, changes, nowMs) =>
    db.write(() => {
      applyFill(db, fill, changes, nowMs);
      release(nowMs);
    }),
  vouchedLate: async (messageIds) =>
    db.read(() =>
      [...new Set(messageIds)]
        .flatMap((id) => db.all(DISTRUSTED, prefixOf(id), octets(id)))
        .map((row) => envelopeOf(row['text']))
        .filter(({ header }) => header.kind === 'group' || isOptional(header))
        .filter((envelope) => isVouched(db, envelope)),
    ),
  markRefused: (recipient, messageIds, { code, message }) =>
    db.write(() => {
      for (const id of messageIds) db.run(REFUSE, octets(recipient), code, message, octets(id));
    }),
  unconfirmed: async (limit) => db.read(() => db.all(UNCONFIRMED, limit).map(feedItemOf)),
  markConfirmed: (row) =>
    db.write(() => void db.run('DELETE FROM unconfirmed WHERE row <= ?', row)),
});

function placeKeyChange(db: GroupDatabase, nowMs: number) {
  db.run(PLACE_KEY_CHANGE);

  const fills = new Map<string, Pick<Fill, 'vouched' | 'voids'>>();
  for (const [to, rows] of Map.groupBy(db.all(ON_THEIR_WAY), (row) => hexIn(row, 'recipient'))) {
    const position = peekPosition(db, to, nowMs);
    const settled = { first: 0, last: position.oldest - 1, at: 0 };
    const voids = [settled, ...expiries(db, to, position)].slice(0, FILL_ITEMS_MAX);
    fills.set(to, { vouched: rows.map((row) => hexIn(row, 'id')), voids });
  }
  return fills;
}

/** The range includes the held messages, because they may wait for their author to vouch for them. */
function gapIn(db: GroupDatabase, row: Row, nowMs: number): Gap & { author: string } {
  const author = hexIn(row, 'author');
  const stream = numberIn(row, 'stream');
  const missing = skipVoids(db, [octets(author), stream], numberIn(row, 'next'), nowMs);
  const range = {
    first: Math.min(missing, numberIn(row, 'lowest')),
    last: numberIn(row, 'highest'),
  };
  return { type: 'gap', author, peer_id: textIn(row, 'reader'), stream, ...range };
}

function fillFor(
  db: GroupDatabase,
  { peer_id: reader, stream, first, last }: Gap,
  nowMs: number,
): Fill {
  const range = { first, last, at: 0 };
  const fill: Fill = { stream, envelopes: [], vouched: [], voids: [range] };
  // The messages of another stream were lost with an earlier store.
  if (stream !== ownStream(db)) return fill;

  const sent = db.all(
    `SELECT seq, id, sequence FROM outbox WHERE ${TO_PEER} AND sequence BETWEEN ?2 AND ?3 ORDER BY sequence LIMIT +?4`,
    octets(currentId(db, reader)),
    first,
    last,
    REQUESTED_IDS_MAX + 1,
  );
  const pending = `SELECT text FROM outbox WHERE seq = ? AND ${IN_FLIGHT} AND expires_at > ?`;
  let bytes = 0;
  for (const row of sent) {
    const repeated = db.get(pending, numberIn(row, 'seq'), nowMs);
    bytes += repeated ? textIn(repeated, 'text').length : 0;
    if (bytes > DELIVERY_BYTES_MAX || fill.vouched.length === REQUESTED_IDS_MAX) {
      range.last = numberIn(row, 'sequence') - 1;
      break;
    }
    fill.vouched.push(hexIn(row, 'id'));
    if (repeated) fill.envelopes.push(envelopeOf(repeated['text']));
  }
  return fill;
}

function applyFill(db: GroupDatabase, fill: GapFill, changes: KeyChanges, nowMs: number): void {
  const author = currentId(db, fill.peer_id);
  const formerIds = changes.map(({ formerId }) => formerId);
  // A key has one successor. Whoever claims to be another may have stolen it.
  if (formerIds.some((id) => ![...formerIds, author].includes(currentId(db, id)))) return;

  if (author === fill.peer_id && followKeyChanges(db, author, changes, nowMs))
    for (const id of fill.vouched)
      db.run(
        'INSERT OR REPLACE INTO vouched VALUES (?, ?, ?)',
        octets(author),
        octets(id),
        nowMs + REMEMBERED_MS,
      );

  // The keys of a stranger are not linked, so each has a stream of its own.
  for (const id of new Set([author, ...formerIds].map((key) => currentId(db, key)))) {
    db.run('INSERT OR IGNORE INTO streams VALUES (?, ?, 0)', octets(id), fill.stream);
    for (const range of fill.voids) addVoid(db, [octets(id), fill.stream], range, nowMs);
  }
}

/** Links all former keys to `author`, unless it is a stranger. Returns false for a stranger or a blocked author. */
function followKeyChanges(db: GroupDatabase, author: string, changes: KeyChanges, nowMs: number) {
  const id = octets(author);
  const unlinked = () => changes.filter(({ formerId }) => currentId(db, formerId) === formerId);
  const unknown = unlinked();
  for (const { formerId, publicKey } of unknown)
    succeed(db, formerId, publicKey, { nowMs, row: counter(db, 'row') });

  const rule = db.get('SELECT rule FROM rules WHERE peer_id = ?', id)?.['rule'];
  if (rule === undefined && !db.get('SELECT 1 FROM peers WHERE peer_id = ?', id)) return false;

  // This peer never trusted the remaining keys, so only their vouched messages count.
  for (const { formerId } of unlinked()) {
    db.run('INSERT OR IGNORE INTO successors VALUES (?, ?, 0)', octets(formerId), id);
    moveStreams(db, octets(formerId), id);
  }

  const isBlocked = rule === RULES.indexOf('blocked');
  if (isBlocked && unknown.length > 0) setRule(db, author, 'blocked');
  return !isBlocked;
}
