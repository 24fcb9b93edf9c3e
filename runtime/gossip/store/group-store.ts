/** The signed updates of groups, and the group messages that wait until their author is a member. */
import { canonicalEnvelope, expiresAt, type Envelope } from '../../../machines/gossip/envelope.ts';
import { SENDER_MEMORY_MS } from '../../../machines/gossip/limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import type { SignedUpdate } from '../groups/wire.ts';
import {
  counter,
  envelopeOf,
  hexIn,
  octets,
  prefixOf,
  removeMessage,
  setCounter,
  textIn,
} from './rows.ts';
import type { OwnMessage } from './user-data.ts';

/** Group messages that may wait, per author and in total. Further ones get no receipt either. */
const WITHHELD_PER_AUTHOR_MAX = 256;
const WITHHELD_MAX = 1024;
/** Anyone can send a text, so only this many of the latest senders are kept. */
const OUTDATED_PEERS_MAX = 256;

/** What a peer knows of one group. Several groups can have the same name, but only one is joined. */
export interface GroupLog {
  readonly id: string;
  readonly name: string;
  /** The user's choice. The updates decide whether the peer is a member. */
  readonly status: 'invited' | 'joined' | 'left';
  /** No contact has sent this group's updates. */
  readonly isFromStranger: boolean;
  readonly greetedAtMs: number;
  /** Group keys in hex, oldest first. */
  readonly secrets: readonly string[];
  /** The heads that each member reported last, by public key. */
  readonly heads: Readonly<Record<string, readonly string[]>>;
  /** This peer's heads in its last message to each member that has not written since. */
  readonly sent?: GroupLog['heads'];
  /** The IDs of this peer's invitations in the logs that this one has replaced. */
  readonly formerInvitations?: readonly string[];
  /** The peers that were members in all of those logs. */
  readonly formerMembers?: readonly string[];
  /** Parents first. Updates are only ever appended. */
  readonly updates: readonly SignedUpdate[];
}

export interface GroupMail {
  readonly envelope: Envelope;
  /** Anyone can cause the other mail, so that may fill only half of the outbox. */
  readonly isToMember: boolean;
}

interface GroupCommit {
  readonly log?: GroupLog | undefined;
  /** Mail that does not fit into the outbox is left to the next greeting. */
  readonly mail?: readonly GroupMail[];
  /** The `group/1` texts. */
  readonly texts?: readonly OwnMessage[];
  /** Verified group messages that leave the feed, or never enter it. */
  readonly withheld?: readonly Envelope[];
  /** The IDs of messages that no longer wait, and of logs to delete. */
  readonly released?: readonly string[];
  readonly removed?: readonly string[];
}

export interface GroupStore {
  /** Oldest first. */
  groupLogs(): Promise<readonly GroupLog[]>;
  /** One transaction. Resolves to each text's ID or error, because a full outbox must not prevent an exclusion. */
  commitGroup(commit: GroupCommit): Promise<PromiseSettledResult<string>[]>;
  withheldMessages(): Promise<readonly Envelope[]>;
  /** Saves the logs and sets the mark `imported`, in one transaction. */
  importGroups(logs: readonly GroupLog[]): Promise<void>;
  /** The current IDs of the peers whose texts were ignored, unless they are muted or blocked. */
  outdatedPeers(): Promise<readonly string[]>;
  addOutdatedPeer(peerId: string, nowMs: number): Promise<void>;
  removeOutdatedPeer(peerId: string): Promise<void>;
}

/** Both run inside a write. */
interface Outbox {
  readonly enqueue: (mail: Envelope, isToMember: boolean) => void;
  readonly publish: (message: OwnMessage) => string;
}

export function groupStoreOf(db: GroupDatabase, { enqueue, publish }: Outbox): GroupStore {
  let cached: Map<string, GroupLog> | undefined;
  const logs = (): Map<string, GroupLog> => (cached ??= readLogs(db));

  const save = (log: GroupLog): void => {
    const { updates, ...rest } = log;
    db.run(SAVE_LOG, log.id, JSON.stringify(rest));
    for (const update of updates.slice(logs().get(log.id)?.updates.length))
      db.run('INSERT INTO group_updates VALUES (?, ?)', log.id, JSON.stringify(update));
    db.afterCommit(() => logs().set(log.id, log));
  };
  const remove = (id: string): void => {
    db.run('DELETE FROM group_logs WHERE id = ?', id);
    db.run('DELETE FROM group_updates WHERE log = ?', id);
    db.afterCommit(() => logs().delete(id));
  };

  return {
    groupLogs: async () => db.read(() => [...logs().values()]),
    commitGroup: ({ log, mail = [], texts = [], withheld = [], released = [], removed = [] }) =>
      db.write(() => {
        logs();
        if (log) save(log);
        for (const id of removed) remove(id);
        for (const { envelope, isToMember } of mail) enqueue(envelope, isToMember);
        for (const envelope of withheld) withhold(db, envelope);
        for (const id of released) db.run('DELETE FROM group_withheld WHERE id = ?', id);
        return texts.map((text) => db.attempt(() => publish(text)));
      }),
    withheldMessages: async () =>
      db.read(() =>
        db
          .all('SELECT text FROM group_withheld ORDER BY rowid')
          .map((row) => envelopeOf(row['text'])),
      ),
    importGroups: (imported) =>
      db.write(() => {
        logs();
        for (const log of imported) save(log);
        setCounter(db, 'imported_row', counter(db, 'row') + 1);
      }),

    outdatedPeers: async () => db.read(() => db.all(OUTDATED).map((row) => hexIn(row, 'id'))),
    addOutdatedPeer: (peerId, nowMs) =>
      db.write(() => {
        db.run(
          'REPLACE INTO outdated_peers VALUES (?, ?)',
          octets(peerId),
          nowMs + SENDER_MEMORY_MS,
        );
        db.run(TRIM_OUTDATED);
      }),
    removeOutdatedPeer: (peerId) => db.write(() => void db.run(REMOVE_OUTDATED, octets(peerId))),
  };
}

const SAVE_LOG = 'INSERT INTO group_logs VALUES (?1, ?2) ON CONFLICT (id) DO UPDATE SET text = ?2';
const WITHHOLD =
  'INSERT OR IGNORE INTO group_withheld SELECT ?1, ?2, ?3, ?4 FROM ' +
  '(SELECT count(*) AS n, total(sender = ?2) AS own FROM group_withheld) ' +
  `WHERE n < ${WITHHELD_MAX} AND own < ${WITHHELD_PER_AUTHOR_MAX}`;
const OUTDATED =
  'SELECT DISTINCT coalesce(successor, peer_id) AS id FROM outdated_peers ' +
  'LEFT JOIN successors USING (peer_id) WHERE id NOT IN (SELECT peer_id FROM rules) ORDER BY id';
const TRIM_OUTDATED =
  'DELETE FROM outdated_peers WHERE rowid NOT IN ' +
  `(SELECT rowid FROM outdated_peers ORDER BY rowid DESC LIMIT ${OUTDATED_PEERS_MAX})`;
const REMOVE_OUTDATED =
  'DELETE FROM outdated_peers WHERE peer_id IN ' +
  '(SELECT ?1 UNION SELECT peer_id FROM successors WHERE successor = ?1)';

function readLogs(db: GroupDatabase): Map<string, GroupLog> {
  const logs = new Map<string, GroupLog>();
  for (const row of db.all('SELECT text FROM group_logs ORDER BY rowid')) {
    const log = JSON.parse(textIn(row, 'text')) as GroupLog;
    const updates = db
      .all('SELECT text FROM group_updates WHERE log = ? ORDER BY rowid', log.id)
      .map((update) => JSON.parse(textIn(update, 'text')) as SignedUpdate);
    logs.set(log.id, { ...log, updates });
  }
  return logs;
}

function withhold(db: GroupDatabase, envelope: Envelope): void {
  const { message_id: id, sender_id: sender } = envelope.header;
  db.run(WITHHOLD, id, sender, expiresAt(envelope.header), canonicalEnvelope(envelope));

  const stored = db.get(
    'SELECT row FROM messages WHERE prefix = ? AND id = ?',
    prefixOf(id),
    octets(id),
  );
  if (stored) removeMessage(db, Number(stored['row']));
}
