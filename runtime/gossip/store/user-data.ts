/** The user's own state: rules for authors, kept messages and read positions. */
import type { FeedItem } from '../../../actors/gossip/ports/peer-store.ts';
import { expiresAt, type Envelope } from '../../../machines/gossip/envelope.ts';
import { CLOCK_SKEW_MS } from '../../../machines/gossip/session-limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { peerIdOf } from '../envelope-crypto.ts';
import type { Position } from '../position.ts';
import {
  currentId,
  moveStreams,
  OF_PEER,
  passOver,
  REMEMBERED_MS,
  type VoidRange,
} from './ordering.ts';
import { LAPSED } from './pruning.ts';
import { feedItemOf } from './queries.ts';
import {
  counter,
  envelopeOf,
  hexIn,
  numberIn,
  octets,
  prefixOf,
  RETAINED,
  setCounter,
  saveKey,
  textOrNull,
} from './rows.ts';
import { KINDS, RULES } from './schema.ts';

type SealedKind = 'direct' | 'group';
type Rule = (typeof RULES)[number];

/**
 * A named position in the feed, or a time: `rotated` is this peer's last key change, and `restored` is
 * a restore that it has yet to catch up after. `imported` is the first row after the import of the group files.
 */
type Mark = 'read' | 'groups' | 'updates' | 'imported' | 'rotated' | 'restored';

export interface OwnMessage {
  /** Runs inside the transaction. */
  readonly sign: (seq: number, position?: Position) => Envelope;
  readonly publicKey: string;
  readonly recipients: readonly string[];
  /** Whether the message gets the next position for its only recipient. */
  readonly isOrdered?: boolean;
  /** Signs the protocol messages that go ahead of an ordered message. Runs inside the transaction. */
  readonly signFills?: (voids: VoidRange[]) => readonly Envelope[];
  readonly isKept?: boolean;
  /** The caller's ID, and a hash of its request. A repeated request changes nothing. */
  readonly request?: { readonly key: string; readonly digest: string };
}

/**
 * Store operations that the gossip protocol itself does not need. Every write is one transaction.
 */
export interface UserDataStore {
  /**
   * Numbers, stores and queues one of this peer's messages, and resolves to its ID. Rejects with
   * MESH_ERR_GOSSIP_OUTBOX_FULL, or with MESH_ERR_PEER_MESSAGE if its key was used for another one.
   */
  publish(message: OwnMessage): Promise<string>;
  /**
   * Clears the mark `restored`, which keeps group messages in the outbox. The deliveries that `isExcluded`
   * selects are refused instead.
   */
  releaseGroupMessages(
    isExcluded: (envelope: Envelope, recipient: string) => boolean,
  ): Promise<void>;
  /** Records that these contacts accepted an invitation. Idempotent. */
  addGuests(peerIds: readonly string[]): Promise<void>;
  successors(): Promise<readonly Successor[]>;
  /** Replaces the key of the contact with `formerId`. */
  succeed(formerId: string, publicKey: string, nowMs: number): Promise<void>;
  /** `name` is a blocked contact's former name. */
  rules(): Promise<
    readonly { readonly peerId: string; readonly rule: Rule; readonly name: string | null }[]
  >;
  /**
   * Sets or clears (null) an author's rule. `blocked` also deletes the author's messages and
   * suspends the contact until unblocked. Idempotent.
   */
  setRule(peerId: string, rule: Rule | null): Promise<void>;
  /** Sets whether a message is kept after it expires. Resolves to false for an unknown message. */
  keep(messageId: string, isKept: boolean): Promise<boolean>;
  /** Returns the IDs that are marked as kept. */
  keptAmong(messageIds: readonly string[]): Promise<ReadonlySet<string>>;
  /** Returns up to `limit` IDs of known authors that start with `prefix`. */
  findAuthors(prefix: string, limit: number): Promise<readonly string[]>;
  /**
   * Returns up to `limit` verified messages whose ID starts with `prefix` (at least six digits).
   */
  findMessages(prefix: string, limit: number): Promise<readonly FeedItem[]>;
  /**
   * Returns up to `limit` verified messages of one kind (null: both) after `row`, oldest first. Leaves
   * out retained direct messages, because none of them concerns a group.
   */
  sealedAfter(kind: SealedKind | null, row: number, limit: number): Promise<readonly FeedItem[]>;
  /** Counts messages from other authors after the `read` mark, up to `max`. */
  countUnread(ownIds: readonly string[], max: number): Promise<number>;
  /** The newest row that the feed has ever had. */
  lastRow(): Promise<number>;
  /** Returns the unnumbered messages that expired without a receipt since the last `prune`. */
  lapsed(nowMs: number): Promise<readonly Envelope[]>;
  /** 0 before the first `setMark`. */
  mark(name: Mark): Promise<number>;
  /** A mark only moves forward. */
  setMark(name: Mark, row: number): Promise<void>;
}

const UNNUMBERED = `SELECT text FROM outbox WHERE ${LAPSED} AND sequence IS NULL ORDER BY +seq`;

export const userDataOf = (
  db: GroupDatabase,
): Omit<UserDataStore, 'publish' | 'releaseGroupMessages'> => ({
  addGuests: (peerIds) =>
    db.write(() => {
      for (const id of peerIds) db.run('INSERT OR IGNORE INTO guests VALUES (?)', octets(id));
    }),
  successors: async () =>
    db.read(() =>
      db.all('SELECT * FROM successors ORDER BY row, peer_id').map((row) => ({
        formerId: hexIn(row, 'peer_id'),
        peerId: hexIn(row, 'successor'),
        row: numberIn(row, 'row'),
      })),
    ),
  succeed: (formerId, publicKey, nowMs) =>
    db.write(() => succeed(db, formerId, publicKey, { nowMs })),

  rules: async () =>
    db.read(() =>
      db
        .all("SELECT peer_id, rule, nullif(contact, '') AS name FROM rules ORDER BY peer_id")
        .map((row) => ({
          peerId: hexIn(row, 'peer_id'),
          rule: RULES[numberIn(row, 'rule')] ?? 'muted',
          name: textOrNull(row, 'name'),
        })),
    ),
  setRule: (peerId, rule) => db.write(() => setRule(db, peerId, rule)),

  keep: (messageId, isKept) => db.write(() => keep(db, messageId, isKept)),
  keptAmong: async (messageIds) =>
    db.read(() => {
      const kept = 'SELECT 1 AS one FROM messages WHERE prefix = ? AND id = ? AND kept = 1';
      return new Set(
        messageIds.filter((id) => db.get(kept, prefixOf(id), octets(id)) !== undefined),
      );
    }),

  findAuthors: async (prefix, limit) =>
    db.read(() =>
      db
        .all(
          "SELECT peer_id FROM keys WHERE hex(peer_id) LIKE ? || '%' ORDER BY peer_id LIMIT +?",
          prefix.toUpperCase(),
          limit,
        )
        .map((row) => hexIn(row, 'peer_id')),
    ),
  findMessages: async (prefix, limit) => db.read(() => findMessages(db, prefix, limit)),
  sealedAfter: async (kind, row, limit) =>
    db.read(() =>
      db
        .all(
          'SELECT messages.row AS row, text, stored_at FROM messages ' +
            'JOIN envelopes ON envelopes.row = messages.row ' +
            'WHERE messages.row > ? AND coalesce(kind = ?, kind > 0) ' +
            `AND NOT (kind = ${KINDS.indexOf('direct')} AND expires_at = ${RETAINED}) ORDER BY messages.row LIMIT +?`,
          row,
          kind && KINDS.indexOf(kind),
          limit,
        )
        .map((message) => feedItemOf({ ...message, verified: 1 })),
    ),

  countUnread: async (ownIds, max) =>
    db.read(() => {
      const unread = db.get(
        'SELECT count(*) AS n FROM (SELECT 1 FROM messages WHERE row > ? ' +
          'AND sender NOT IN (SELECT unhex(value) FROM json_each(?)) ' +
          'AND sender NOT IN (SELECT peer_id FROM rules) LIMIT +?)',
        counter(db, 'read_row'),
        JSON.stringify(ownIds),
        max,
      );
      return Number(unread?.['n'] ?? 0);
    }),
  lastRow: async () => db.read(() => counter(db, 'row')),
  lapsed: async (nowMs) =>
    db.read(() => db.all(UNNUMBERED, nowMs).map((row) => envelopeOf(row['text']))),
  mark: async (name) => db.read(() => counter(db, `${name}_row`)),
  setMark: (name, row) =>
    db.write(() => {
      if (row > counter(db, `${name}_row`)) setCounter(db, `${name}_row`, row);
    }),
});

/** Call it inside a write. Returns false for an unknown message. */
export function keep(db: GroupDatabase, messageId: string, isKept: boolean): boolean {
  const values = [isKept ? 1 : 0, prefixOf(messageId), octets(messageId)];
  return db.run('UPDATE messages SET kept = ? WHERE prefix = ? AND id = ?', ...values) > 0;
}

export function setRule(db: GroupDatabase, peerId: string, rule: Rule | null): void {
  const id = octets(peerId);
  // Restore a blocked contact. Its name may have been reused in the meantime.
  db.run(
    "INSERT OR IGNORE INTO peers (peer_id, name) SELECT peer_id, iif(contact = '' OR " +
      'EXISTS (SELECT 1 FROM peers WHERE name = contact), NULL, contact) ' +
      'FROM rules WHERE peer_id = ? AND contact IS NOT NULL',
    id,
  );
  db.run('DELETE FROM rules WHERE peer_id = ?', id);
  if (rule !== 'muted')
    db.run(
      'DELETE FROM rules WHERE peer_id IN (SELECT peer_id FROM successors WHERE successor = ?)',
      id,
    );
  if (rule === null) return;
  db.run('INSERT INTO rules (peer_id, rule) VALUES (?, ?)', id, RULES.indexOf(rule));
  if (rule === 'muted') return;
  db.run(
    "UPDATE rules SET contact = (SELECT coalesce(name, '') FROM peers WHERE peer_id = ?1) WHERE peer_id = ?1",
    id,
  );

  db.run(
    `INSERT OR IGNORE INTO ended SELECT id, expires_at + ?2 FROM messages WHERE ${OF_PEER} AND expires_at < ${RETAINED}`,
    id,
    2 * CLOCK_SKEW_MS,
  );
  db.run(`DELETE FROM envelopes WHERE row IN (SELECT row FROM messages WHERE ${OF_PEER})`, id);
  db.run(`DELETE FROM messages WHERE ${OF_PEER}`, id);
  db.run('DELETE FROM quarantine WHERE sender = ?', id);
  db.run('DELETE FROM group_withheld WHERE sender = ?', peerId);
  for (const held of db.all('DELETE FROM held WHERE author = ? RETURNING id, text', id)) {
    const envelope = envelopeOf(held['text']);
    const endsAtMs = expiresAt(envelope.header) + 2 * CLOCK_SKEW_MS;
    db.run('INSERT OR IGNORE INTO ended VALUES (?, ?)', held['id'] as Uint8Array, endsAtMs);
    passOver(db, envelope);
  }
  db.run('DELETE FROM peers WHERE peer_id = ?', id);
  db.run('UPDATE keys SET messages = 0 WHERE peer_id = ?', id);
}

/** The number of leading ID digits in the index. */
const INDEXED_DIGITS = 12;

function findMessages(db: GroupDatabase, prefix: string, limit: number): FeedItem[] {
  const indexed = prefix.slice(0, INDEXED_DIGITS);
  const from = Number.parseInt(indexed.padEnd(INDEXED_DIGITS, '0'), 16);
  const to = Number.parseInt(indexed.padEnd(INDEXED_DIGITS, 'f'), 16);
  return db
    .all(
      'SELECT messages.row AS row, text, stored_at, origin FROM messages ' +
        'JOIN envelopes ON envelopes.row = messages.row ' +
        "WHERE prefix BETWEEN ? AND ? AND hex(id) LIKE ? || '%' ORDER BY messages.row LIMIT +?",
      from,
      to,
      prefix.toUpperCase(),
      limit,
    )
    .map((row) => feedItemOf({ ...row, verified: 1 }));
}

/** Maps a contact's former ID to its current ID. */
interface Successor {
  readonly formerId: string;
  readonly peerId: string;
  /**
   * The newest feed row at the time of the change. Later messages from the former key are suspect.
   */
  readonly row: number;
}

/**
 * Moves a contact or a rule from `formerId` to the new key. Does nothing for unknown peers. Call it
 * inside a write.
 */
export function succeed(
  db: GroupDatabase,
  formerId: string,
  publicKey: string,
  { nowMs, row }: { readonly nowMs: number; readonly row?: number },
): void {
  const former = octets(formerId);
  const next = octets(peerIdOf(octets(publicKey)));
  const known =
    'SELECT 1 AS one FROM peers WHERE peer_id = ?1 UNION SELECT 1 FROM rules WHERE peer_id = ?1';
  if (db.get(known, former) === undefined || former.equals(next)) return;

  // Numbering continues if the peer still has its store: it signed the change, which then has a
  // row, or it was restored from a backup with an earlier key.
  if (row !== undefined || currentId(db, next.toString('hex')) === formerId)
    for (const kind of ['sent', 'place']) {
      const names = [next, former].map((id) => `${kind} ${id.toString('hex')}`);
      db.run('UPDATE OR IGNORE counters SET name = ? WHERE name = ?', ...names);
    }

  saveKey(db, next.toString('hex'), publicKey, nowMs);
  db.run(
    'INSERT OR REPLACE INTO peers (peer_id, name, completed_at) ' +
      'SELECT ?, name, completed_at FROM peers WHERE peer_id = ?',
    next,
    former,
  );
  db.run('DELETE FROM peers WHERE peer_id = ?', former);
  db.run('UPDATE OR REPLACE guests SET peer_id = ? WHERE peer_id = ?', next, former);
  db.run(
    'INSERT OR IGNORE INTO rules SELECT ?, rule, contact FROM rules WHERE peer_id = ?',
    next,
    former,
  );
  db.run('UPDATE successors SET successor = ? WHERE successor = ?', next, former);
  db.run(
    'INSERT OR REPLACE INTO successors VALUES (?, ?, ?)',
    former,
    next,
    row ?? counter(db, 'row'),
  );
  db.run('DELETE FROM successors WHERE peer_id = successor');
  moveStreams(db, former, next);

  if (row === undefined) return;
  // A message that is held now has arrived before the change.
  db.run(
    "INSERT OR IGNORE INTO vouched SELECT author, id, ? FROM held WHERE author = ? AND text ->> '$.header.sender_id' = ?",
    nowMs + REMEMBERED_MS,
    next,
    formerId,
  );
}
