/** What the owner of a peer decides about authors and messages, and how far he has read. */
import type { FeedItem } from '../../../actors/gossip/ports/peer-store.ts';
import { CLOCK_SKEW_MS } from '../../../machines/gossip/session-limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { peerIdOf } from '../envelope-crypto.ts';
import { feedItemOf } from './queries.ts';
import {
  counter,
  hexIn,
  numberIn,
  octets,
  prefixOf,
  setCounter,
  keepKey,
  textOrNull,
} from './rows.ts';
import { KINDS, RULES } from './schema.ts';

type Rule = (typeof RULES)[number];

/** How far somebody has got in the feed, by row. */
type Mark = 'read' | 'groups';

/** Beside what a peer needs for its protocol; every write is one transaction. */
export interface PeopleStore {
  successors(): Promise<readonly Successor[]>;
  /** Gives a contact the key that replaces the one of that id. */
  succeed(formerId: string, publicKey: string, nowMs: number): Promise<void>;
  /** `name`: what a blocked contact was called. */
  rules(): Promise<
    readonly { readonly peerId: string; readonly rule: Rule; readonly name: string | null }[]
  >;
  /** `blocked` also removes what is there; a contact is none for as long as that lasts. Null ends the rule. Idempotent. */
  setRule(peerId: string, rule: Rule | null): Promise<void>;
  /** Keeps a message beyond the end of its life, or no longer. False for one that is not here. */
  keep(messageId: string, isKept: boolean): Promise<boolean>;
  /** Of these ids, those that are kept. */
  keptAmong(messageIds: readonly string[]): Promise<ReadonlySet<string>>;
  /** Ids of authors whose key is known and whose id begins like this, at most `limit`. */
  findAuthors(prefix: string, limit: number): Promise<readonly string[]>;
  /** Verified messages whose id begins like this, with 6 digits at least, at most `limit`. */
  findMessages(prefix: string, limit: number): Promise<readonly FeedItem[]>;
  /** Verified messages of that kind after that row, oldest first, at most `limit`. */
  sealedAfter(kind: 'direct' | 'group', row: number, limit: number): Promise<readonly FeedItem[]>;
  /** Messages after the mark `read` that are of none of these authors, counted up to `max`. */
  countUnread(ownIds: readonly string[], max: number): Promise<number>;
  /** 0 before the first `setMark`. */
  mark(name: Mark): Promise<number>;
  /** Never goes back. */
  setMark(name: Mark, row: number): Promise<void>;
}

export const peopleOf = (db: GroupDatabase): PeopleStore => ({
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
  keep: (messageId, isKept) =>
    db.write(
      () =>
        db.run(
          'UPDATE messages SET kept = ? WHERE prefix = ? AND id = ?',
          isKept ? 1 : 0,
          prefixOf(messageId),
          octets(messageId),
        ) > 0,
    ),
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
          "SELECT peer_id FROM keys WHERE hex(peer_id) LIKE ? || '%' ORDER BY peer_id LIMIT ?",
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
            'WHERE messages.row > ? AND kind = ? ORDER BY messages.row LIMIT ?',
          row,
          KINDS.indexOf(kind),
          limit,
        )
        .map((found) => feedItemOf({ ...found, verified: 1 })),
    ),
  countUnread: async (ownIds, max) =>
    db.read(() => {
      const found = db.get(
        'SELECT count(*) AS n FROM (SELECT 1 FROM messages WHERE row > ? ' +
          'AND sender NOT IN (SELECT unhex(value) FROM json_each(?)) ' +
          'AND sender NOT IN (SELECT peer_id FROM rules) LIMIT ?)',
        counter(db, 'read_row'),
        JSON.stringify(ownIds),
        max,
      );
      return Number(found?.['n'] ?? 0);
    }),
  mark: async (name) => db.read(() => counter(db, `${name}_row`)),
  setMark: (name, row) =>
    db.write(() => {
      if (row > counter(db, `${name}_row`)) setCounter(db, `${name}_row`, row);
    }),
});

function setRule(db: GroupDatabase, peerId: string, rule: Rule | null): void {
  const id = octets(peerId);
  // Its name may have been given to another one meanwhile.
  db.run(
    "INSERT OR IGNORE INTO peers (peer_id, name) SELECT peer_id, iif(contact = '' OR " +
      'EXISTS (SELECT 1 FROM peers WHERE name = contact), NULL, contact) ' +
      'FROM rules WHERE peer_id = ? AND contact IS NOT NULL',
    id,
  );
  db.run('DELETE FROM rules WHERE peer_id = ?', id);
  if (rule === null) return;
  db.run('INSERT INTO rules (peer_id, rule) VALUES (?, ?)', id, RULES.indexOf(rule));
  if (rule === 'muted') return;
  db.run(
    "UPDATE rules SET contact = (SELECT coalesce(name, '') FROM peers WHERE peer_id = ?1) WHERE peer_id = ?1",
    id,
  );
  db.run(
    'INSERT OR IGNORE INTO ended (id, expires_at) SELECT id, expires_at + ? FROM messages WHERE sender = ?',
    2 * CLOCK_SKEW_MS,
    id,
  );
  db.run('DELETE FROM envelopes WHERE row IN (SELECT row FROM messages WHERE sender = ?)', id);
  db.run('DELETE FROM messages WHERE sender = ?', id);
  db.run('DELETE FROM quarantine WHERE sender = ?', id);
  db.run('DELETE FROM peers WHERE peer_id = ?', id);
  db.run('UPDATE keys SET messages = 0 WHERE peer_id = ?', id);
}

/** Digits that the index of ids has. */
const INDEXED_DIGITS = 12;

function findMessages(db: GroupDatabase, prefix: string, limit: number): FeedItem[] {
  const indexed = prefix.slice(0, INDEXED_DIGITS);
  const from = Number.parseInt(indexed.padEnd(INDEXED_DIGITS, '0'), 16);
  const to = Number.parseInt(indexed.padEnd(INDEXED_DIGITS, 'f'), 16);
  return db
    .all(
      'SELECT messages.row AS row, text, stored_at FROM messages ' +
        'JOIN envelopes ON envelopes.row = messages.row ' +
        "WHERE prefix BETWEEN ? AND ? AND hex(id) LIKE ? || '%' ORDER BY messages.row LIMIT ?",
      from,
      to,
      prefix.toUpperCase(),
      limit,
    )
    .map((row) => feedItemOf({ ...row, verified: 1 }));
}

/** A contact that changed its key, with the id that it has now. */
interface Successor {
  readonly formerId: string;
  readonly peerId: string;
  /** The newest row of the feed when the key was changed: what the former key signed later is doubtful. */
  readonly row: number;
}

/**
 * Within a write. The peer that was added with the former id, or has a rule, has this key from now on. Nothing changes
 * for anybody else.
 */
export function succeed(
  db: GroupDatabase,
  formerId: string,
  publicKey: string,
  { nowMs, row = counter(db, 'row') }: { readonly nowMs: number; readonly row?: number },
): void {
  const former = octets(formerId);
  const next = octets(peerIdOf(octets(publicKey)));
  const known =
    'SELECT 1 AS one FROM peers WHERE peer_id = ?1 UNION SELECT 1 FROM rules WHERE peer_id = ?1';
  if (db.get(known, former) === undefined || former.equals(next)) return;
  keepKey(db, next.toString('hex'), publicKey, nowMs);
  db.run(
    'INSERT OR REPLACE INTO peers (peer_id, name, completed_at) ' +
      'SELECT ?, name, completed_at FROM peers WHERE peer_id = ?',
    next,
    former,
  );
  db.run('DELETE FROM peers WHERE peer_id = ?', former);
  db.run(
    'INSERT OR IGNORE INTO rules SELECT ?, rule, contact FROM rules WHERE peer_id = ?',
    next,
    former,
  );
  db.run('UPDATE successors SET successor = ? WHERE successor = ?', next, former);
  db.run('INSERT OR REPLACE INTO successors VALUES (?, ?, ?)', former, next, row);
  db.run('DELETE FROM successors WHERE peer_id = successor');
}
