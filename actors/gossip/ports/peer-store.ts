/** What a peer must not forget. Adapters: `runtime/gossip/store/peer-store.sqlite.ts`. */
import type { Envelope } from '../../../machines/gossip/envelope.ts';

/**
 * A peer's messages, keys, sessions and mail. Every write is one transaction, durable when its promise
 * resolves; a crash leaves all of it or nothing. One program writes. Every method rejects with
 * MESH_ERR_DATABASE_UNAVAILABLE when the database cannot be used; MESH_ERR_DATABASE_CORRUPT when it
 * is damaged.
 */
export interface PeerStore {
  /**
   * Of these ids, those that are neither stored nor known to have ended, in order. A quarantined message is
   * missing as well: whoever announces it has the key of its author.
   */
  missingOf(ids: readonly string[]): Promise<readonly string[]>;
  /** Of these ids, those that are stored and verified, in order. */
  heldAmong(ids: readonly string[]): Promise<readonly string[]>;
  /** Of these pairs, the indices of those with a tombstone. */
  tombstonesAmong(
    pairs: readonly { readonly messageId: string; readonly signature: string }[],
  ): Promise<readonly number[]>;
  /**
   * Applies a batch; idempotent. A verified item leaves the quarantine, as does a rejected pair; keys stay. Expired
   * ones are the caller's to leave out. Only public, direct and group messages.
   */
  settle(settlement: Settlement): Promise<SettlementResult>;
  /** Keys by peer id, of those that are known. */
  keysOf(peerIds: readonly string[]): Promise<Readonly<Record<string, string>>>;
  /** Keeps a key that its owner's id was checked against. Idempotent. */
  addKey(peerId: string, publicKey: string): Promise<void>;
  /**
   * Quarantined messages whose author's key is known by now, at most `limit`, oldest first: to be verified
   * and settled, or rejected.
   */
  backfillable(limit: number): Promise<readonly VerifiedItem[]>;

  /**
   * Ids of verified, public messages that live at `nowMs` and were stored or made at `sinceMs` or later, in
   * the order in which they were stored. What is stored while pages are read comes on a later page.
   * MESH_ERR_GOSSIP_CURSOR for a cursor that is not this store's.
   */
  publicSince(query: {
    readonly sinceMs: number;
    readonly cursor: string | null;
    readonly limit: number;
    readonly nowMs: number;
  }): Promise<PublicPage>;
  /** Only verified, public messages that live at `nowMs`; at most `bytesMax` octets when encoded, or one. */
  publicEnvelopes(
    ids: readonly string[],
    options: { readonly nowMs: number; readonly bytesMax: number },
  ): Promise<PublicEnvelopes>;
  /** `[id, created_at]` of all verified, public messages that live at `nowMs`, for reconciliation. */
  publicSet(nowMs: number): Promise<readonly (readonly [id: string, createdAtMs: number])[]>;

  /** Messages of the feed after that row, oldest first, unverified ones as well; none of the authors in `notOf`. */
  feed(
    afterRow: number,
    limit: number,
    notOf?: readonly string[],
    kind?: FeedKind,
  ): Promise<readonly FeedItem[]>;
  /** The newest messages of the feed, or before that row; at most `limit`, oldest first: where a reader begins. */
  feedTail(limit: number, beforeRow?: number, kind?: FeedKind): Promise<readonly FeedItem[]>;
  /**
   * Tells, after its commit, the newest row of the feed; several commits may be told once. Returns how to
   * stop. A listener must not throw.
   */
  onFeed(listener: (row: number) => void): () => void;

  /**
   * Messages of this author, this peer itself, that nobody took because its clock was wrong when it made them: they
   * are of the future at `nowMs`, or have expired and are younger than they say. Oldest first.
   */
  misdated(ownId: string, nowMs: number, limit: number): Promise<readonly Envelope[]>;
  /** Puts each envelope in the place of the message with that id, in the feed and in the outbox. */
  replaceOwn(
    items: readonly { readonly id: string; readonly envelope: Envelope }[],
    nowMs: number,
  ): Promise<void>;

  /** Those that were added, in the order of their ids. */
  peers(): Promise<readonly PeerRecord[]>;
  /** Adds a peer with its key, or names it anew. Idempotent. */
  addPeer(peer: {
    readonly peerId: string;
    readonly publicKey: string;
    readonly name: string | null;
  }): Promise<void>;
  /** Its messages and its key stay. Idempotent. */
  removePeer(peerId: string): Promise<void>;
  /** Durable before the first question goes out: `queriedAtMs` and the open session. */
  openSession(peerId: string, session: OpenSession): Promise<void>;
  /**
   * Ends that session, if it is the open one: `done` moves `completedAtMs` to its start, `misbehaved` counts.
   * Idempotent.
   */
  closeSession(peerId: string, sessionId: string, outcome: string): Promise<void>;

  /**
   * Notes ids of messages that were handled, until they expire; gives those that were not noted before, in
   * order.
   */
  markSeen(
    entries: readonly { readonly messageId: string; readonly expiresAtMs: number }[],
  ): Promise<readonly string[]>;

  /** The next number of this peer's own messages; durable, never given twice. */
  nextSeq(): Promise<number>;
  /**
   * Keeps it for each of these recipients. Idempotent. MESH_ERR_GOSSIP_OUTBOX_FULL, and then for none; for a receipt
   * already when the outbox is half full, as anybody can cause one.
   */
  addOutgoing(envelope: Envelope, recipients: readonly string[]): Promise<void>;
  /** What waits for the relay or for a receipt, due at `nowMs` and alive; at most `limit`, longest due first. */
  dueOutgoing(nowMs: number, limit: number): Promise<readonly OutboxItem[]>;
  /** When the next one that lives at `nowMs` is due; null when nothing waits. */
  nextOutgoingAtMs(nowMs: number): Promise<number | null>;
  /** One transaction. What the relay has taken once stays `sent`, whatever becomes of later attempts. */
  settleOutgoing(results: readonly OutboxResult[]): Promise<void>;
  /** A receipt: those of these messages that were for this peer, or for a former key of it, go no more. Idempotent. */
  markArrived(recipient: string, messageIds: readonly string[], nowMs: number): Promise<void>;
  /** All of these messages, or without `messageIds` the newest that were refused, at most 1,000. */
  deliveries(messageIds?: readonly string[]): Promise<readonly Delivery[]>;
  /**
   * Makes this message due at once where it was refused, or waits for the relay or for a receipt; without an id, all
   * that waits. Gives for how many recipients.
   */
  resend(messageId?: string): Promise<number>;
  /** Tells, after its commit, that something waits to be sent. Returns how to stop. */
  onOutgoing(listener: () => void): () => void;

  /**
   * Removes what has expired: messages, quarantined ones, tombstones, seen ids, mail; at most `limit` rows.
   * Gives how many; less than `limit` says that nothing expired is left. An id of a removed message is known
   * as ended until no honest clock takes it for alive.
   */
  prune(nowMs: number, limit: number): Promise<number>;
  counts(): Promise<PeerStoreCounts>;
  /** Later calls reject. Idempotent. */
  close(): Promise<void>;
}

/** Why a message is not stored as verified; `duplicate` is no fault. */
export type ItemResult =
  /** Now in the store, verified. */
  | 'stored'
  /** It was already; nothing changed. */
  | 'duplicate'
  /** Kept apart until its author's key arrives. */
  | 'quarantined'
  /** The quarantine has no room for one more of this author, or of anybody. */
  | 'quarantineFull'
  /** Its author is blocked, or has as many messages here as one may have. */
  | 'unwanted';

/** A proven envelope that is to be stored. The caller has checked id, lifetime, key and signature. */
export interface VerifiedItem {
  readonly envelope: Envelope;
  /** Who delivered it; this peer's own id for its own. */
  readonly from: string;
}

/** A pair that was proven bad: the id does not cover the signature, so only the pair is refused. */
export interface Tombstone {
  readonly messageId: string;
  /** As in the envelope. */
  readonly signature: string;
  /** Who delivered it. */
  readonly from: string;
  /** Wall clock, at the end of the message's life. */
  readonly expiresAtMs: number;
}

/** All that one batch of envelopes comes to: one transaction. */
export interface Settlement {
  readonly nowMs: number;
  /** Self-authenticating: the caller has checked that each key hashes to its peer id. */
  readonly keys: Readonly<Record<string, string>>;
  readonly verified: readonly VerifiedItem[];
  /** Authors without a key. */
  readonly quarantined: readonly VerifiedItem[];
  readonly rejected: readonly Tombstone[];
}

/** One result per item of the settlement, in order. */
export interface SettlementResult {
  readonly verified: readonly ItemResult[];
  readonly quarantined: readonly ItemResult[];
}

/** One page of what may be told to others. */
export interface PublicPage {
  readonly ids: readonly string[];
  /** Where the next page begins; null at the end. */
  readonly next: string | null;
}

/** Messages for a delivery. */
export interface PublicEnvelopes {
  /** In the order of the ids. */
  readonly envelopes: readonly Envelope[];
  /** Keys of their authors, by peer id. */
  readonly senderKeys: Readonly<Record<string, string>>;
  /** Not held, expired, not public, or not verified. */
  readonly gone: readonly string[];
  /** Those that did not fit. */
  readonly left: readonly string[];
}

/** What the sync loop knows of a peer. */
export interface PeerRecord {
  readonly peerId: string;
  /** What its owner calls it. */
  readonly name: string | null;
  /** Wall clock of the last query; null before the first. */
  readonly queriedAtMs: number | null;
  /** Wall clock of the START of the last session that came to its end; null before the first. */
  readonly completedAtMs: number | null;
  /** The session that has begun and not ended; null when there is none. */
  readonly open: OpenSession | null;
  /** How the last session ended: `done`, or the name of another final state, or a code. */
  readonly outcome: string | null;
  /** Sessions that ended in `misbehaved` since it was added. */
  readonly misbehaved: number;
}

/** A session of this peer as requester. */
export interface OpenSession {
  readonly sessionId: string;
  readonly startedAtMs: number;
  readonly sinceMs: number;
}

export interface FeedItem {
  /** Grows by at least one with each message that becomes visible or verified; never used again. */
  readonly row: number;
  readonly envelope: Envelope;
  readonly isVerified: boolean;
  readonly storedAtMs: number;
}

/** A message that waits to be handed to the relay for one recipient. */
export interface OutboxItem {
  readonly envelope: Envelope;
  /** Peer id. */
  readonly recipient: string;
  readonly attempts: number;
  readonly dueAtMs: number;
}

/** What became of an attempt. */
export type OutboxResult = Pick<Delivery, 'messageId' | 'recipient'> &
  (
    | { readonly type: 'sent'; readonly dueAtMs?: number }
    | {
        readonly type: 'retry';
        readonly dueAtMs: number;
        readonly code: string;
        readonly reason: string;
      }
    | { readonly type: 'dead'; readonly code: string; readonly reason: string }
  );

/** One of this peer's messages on its way to one recipient; known until the message expires. */
export interface Delivery {
  readonly messageId: string;
  /** Peer id. */
  readonly recipient: string;
  /** `sent`: the relay has it. `refused`: no further attempt is made. */
  readonly state: 'waiting' | 'sent' | 'refused';
  /** When its receipt came. Null before, and for a public message. */
  readonly arrivedAtMs: number | null;
  readonly attempts: number;
  /** Why the last attempt failed; null after none did. */
  readonly code: string | null;
  readonly reason: string | null;
}

/** Rows of each table, for the operator and for bounds. */
interface PeerStoreCounts {
  readonly messages: number;
  readonly quarantined: number;
  readonly tombstones: number;
  readonly seen: number;
  readonly keys: number;
  readonly peers: number;
  /** Messages that wait for the relay, one per recipient. */
  readonly outbox: number;
  /** Messages that the relay refused for good, one per recipient. */
  readonly deadLetters: number;
}

/** Of the messages that a reader wants; without it, all. */
export type FeedKind = 'public' | 'direct' | 'group';
