/** A peer's durable state. Adapter: `runtime/gossip/store/peer-store.sqlite.ts`. */
import type { Envelope } from '../../../machines/gossip/envelope.ts';

/**
 * Stores a peer's messages, keys, sessions and outbox. Every write is one atomic transaction,
 * durable when its promise resolves. Only one process may write. Every method rejects with
 * MESH_ERR_DATABASE_UNAVAILABLE if the database is unusable, or MESH_ERR_DATABASE_CORRUPT if it is
 * damaged.
 */
export interface PeerStore {
  /**
   * Returns the IDs that are neither stored nor known to have expired, in order. Quarantined
   * messages count as missing, because a peer that announces one also has its author's key.
   */
  missingOf(ids: readonly string[]): Promise<readonly string[]>;
  /** Returns the IDs that may be confirmed, in order: those that are verified and in the feed. */
  heldAmong(ids: readonly string[]): Promise<readonly string[]>;
  /** Returns the indices of the pairs that have a tombstone. */
  tombstonesAmong(
    pairs: readonly { readonly messageId: string; readonly signature: string }[],
  ): Promise<readonly number[]>;
  /**
   * Applies a batch of public, direct and group messages. Idempotent. Verified and rejected items
   * leave the quarantine, and keys are kept. The caller must omit expired messages.
   */
  settle(settlement: Settlement): Promise<SettlementResult>;
  /** Returns the known keys, by peer ID. */
  keysOf(peerIds: readonly string[]): Promise<Readonly<Record<string, string>>>;
  /** Stores a key that the caller has checked against the peer ID. Idempotent. */
  addKey(peerId: string, publicKey: string): Promise<void>;
  /** Returns up to `limit` quarantined messages whose author's key is now known, oldest first. */
  backfillable(limit: number): Promise<readonly VerifiedItem[]>;

  /**
   * Returns the IDs of verified, unexpired public messages that were stored or created at or after
   * `sinceMs`, in storage order. Messages stored during paging appear on a later page. Rejects with
   * MESH_ERR_GOSSIP_CURSOR for a cursor from another store.
   */
  publicSince(query: {
    readonly sinceMs: number;
    readonly cursor: string | null;
    readonly limit: number;
    readonly nowMs: number;
  }): Promise<PublicPage>;
  /**
   * Returns verified, unexpired public messages, up to `bytesMax` encoded bytes but at least one.
   */
  publicEnvelopes(
    ids: readonly string[],
    options: { readonly nowMs: number; readonly bytesMax: number },
  ): Promise<PublicEnvelopes>;
  /**
   * Returns `[id, created_at]` for every verified, unexpired public message, for reconciliation.
   */
  publicSet(nowMs: number): Promise<readonly (readonly [id: string, createdAtMs: number])[]>;

  /**
   * Returns feed messages after `afterRow`, oldest first, including unverified ones but excluding
   * the authors in `notOf`.
   */
  feed(
    afterRow: number,
    limit: number,
    notOf?: readonly string[],
    kind?: FeedKind,
  ): Promise<readonly FeedItem[]>;
  /** Returns the newest `limit` feed messages (before `beforeRow`, if given), oldest first. */
  feedTail(limit: number, beforeRow?: number, kind?: FeedKind): Promise<readonly FeedItem[]>;
  /**
   * Notifies the listener of the newest feed row after a commit. Notifications may be coalesced.
   * The listener must not throw. Returns an unsubscribe function.
   */
  onFeed(listener: (row: number) => void): () => void;

  /**
   * Returns this peer's own messages that were written with a wrong clock, oldest first. They are
   * future-dated at `nowMs`, or look expired although they are newer than their timestamp.
   */
  misdated(ownId: string, nowMs: number, limit: number): Promise<readonly Envelope[]>;
  /** Replaces the message with each `id` by its new envelope, in the outbox and at the end of the feed. */
  replace(
    items: readonly { readonly id: string; readonly envelope: Envelope }[],
    nowMs: number,
  ): Promise<void>;

  /** Returns the contacts, ordered by ID. */
  peers(): Promise<readonly PeerRecord[]>;
  /** Adds a contact with its key, or renames it. Idempotent. */
  addPeer(peer: {
    readonly peerId: string;
    readonly publicKey: string;
    readonly name: string | null;
  }): Promise<void>;
  /** Removes a contact but keeps its messages and key. Idempotent. */
  removePeer(peerId: string): Promise<void>;
  /**
   * Records `queriedAtMs` and the open session. Must be durable before the first request is sent.
   */
  openSession(peerId: string, session: OpenSession): Promise<void>;
  /**
   * Closes the session if it is the open one. `done` sets `completedAtMs` to the session's start,
   * and `misbehaved` increments the peer's count. Idempotent.
   */
  closeSession(peerId: string, sessionId: string, outcome: string): Promise<void>;

  /** Remembers handled message IDs until they expire. Returns the IDs not seen before, in order. */
  markSeen(
    entries: readonly { readonly messageId: string; readonly expiresAtMs: number }[],
  ): Promise<readonly string[]>;

  /**
   * Returns the next sequence number for this peer's own messages. Numbers are durable and never
   * reused.
   */
  nextSeq(): Promise<number>;
  /**
   * Queues an envelope for all recipients or none. Idempotent. Rejects with
   * MESH_ERR_GOSSIP_OUTBOX_FULL; receipts are rejected when the outbox is half full, because anyone
   * can trigger one.
   */
  addOutgoing(envelope: Envelope, recipients: readonly string[]): Promise<void>;
  /**
   * Returns up to `limit` unexpired outbox items that are due at `nowMs`, most overdue first.
   * Includes items awaiting a receipt.
   */
  dueOutgoing(nowMs: number, limit: number): Promise<readonly OutboxItem[]>;
  /** Returns when the next unexpired outbox item is due; null if there is none. */
  nextOutgoingAtMs(nowMs: number): Promise<number | null>;
  /**
   * Records send results in one transaction. An item that the relay once accepted stays `sent`,
   * even if later attempts fail.
   */
  settleOutgoing(results: readonly OutboxResult[]): Promise<void>;
  /**
   * Records a receipt, so that these messages are not resent to this recipient or its former keys.
   * Idempotent.
   */
  markArrived(recipient: string, messageIds: readonly string[], nowMs: number): Promise<void>;
  /**
   * Returns the deliveries of these messages, or without `messageIds`, the newest 1,000 refused
   * deliveries.
   */
  deliveries(messageIds?: readonly string[]): Promise<readonly Delivery[]>;
  /**
   * Makes a refused or pending message due immediately; without an ID, all pending messages.
   * Returns the number of deliveries affected.
   */
  resend(messageId?: string): Promise<number>;
  /** Notifies the listener after a commit adds outbox work. Returns an unsubscribe function. */
  onOutgoing(listener: () => void): () => void;

  /**
   * Removes up to `limit` expired rows: messages, quarantined messages, tombstones, seen IDs and
   * outbox items. Returns the count; less than `limit` means that none are left. A removed
   * message's ID is remembered until clock skew can no longer make it look unexpired.
   */
  prune(nowMs: number, limit: number): Promise<number>;
  counts(): Promise<PeerStoreCounts>;
  /** Later calls reject. Idempotent. */
  close(): Promise<void>;
}

/** The result of storing one item. `duplicate` is not an error. */
export type ItemResult =
  /** Stored as verified. */
  | 'stored'
  /** Already stored; nothing changed. */
  | 'duplicate'
  /** Held until its author's key arrives. */
  | 'quarantined'
  /** The per-author or total quarantine limit was reached. */
  | 'quarantineFull'
  /** Its author is blocked or has reached the message limit. */
  | 'unwanted';

/** An envelope to store. The caller has checked its ID, lifetime, key and signature. */
export interface VerifiedItem {
  readonly envelope: Envelope;
  /** The delivering peer, or this peer's ID for its own messages. */
  readonly from: string;
  /** For a key change: it enters the feed after this direct message of its author. */
  readonly place?: { readonly stream: number; readonly after: number };
}

/**
 * A forged ID and signature pair. The ID does not cover the signature, so only this pair is
 * rejected.
 */
export interface Tombstone {
  readonly messageId: string;
  readonly signature: string;
  /** The delivering peer. */
  readonly from: string;
  /** The message's expiry, in wall-clock time. */
  readonly expiresAtMs: number;
}

/** The outcome of one batch of envelopes, stored in one transaction. */
export interface Settlement {
  readonly nowMs: number;
  /** Self-authenticating: the caller has checked that each key hashes to its peer id. */
  readonly keys: Readonly<Record<string, string>>;
  readonly verified: readonly VerifiedItem[];
  /** Messages whose author's key is unknown. */
  readonly quarantined: readonly VerifiedItem[];
  readonly rejected: readonly Tombstone[];
}

/** One result per item of the settlement, in order. */
export interface SettlementResult {
  readonly verified: readonly ItemResult[];
  readonly quarantined: readonly ItemResult[];
}

/** One page of public message IDs. */
export interface PublicPage {
  readonly ids: readonly string[];
  /** The cursor of the next page; null on the last page. */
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
  /** IDs that did not fit into the size limit. */
  readonly left: readonly string[];
}

/** A contact and its sync state. */
export interface PeerRecord {
  readonly peerId: string;
  /** The contact's display name. */
  readonly name: string | null;
  /** Wall clock of the last query; null before the first. */
  readonly queriedAtMs: number | null;
  /** The wall-clock time at which the last completed session started; null before the first. */
  readonly completedAtMs: number | null;
  /** The session in progress, if any. */
  readonly open: OpenSession | null;
  /** How the last session ended: `done`, or the name of another final state, or a code. */
  readonly outcome: string | null;
  /** The number of sessions that ended as `misbehaved` since the contact was added. */
  readonly misbehaved: number;
  /** The contact accepted an invitation from this peer. */
  readonly isInvited?: true;
}

/** A session of this peer as requester. */
export interface OpenSession {
  readonly sessionId: string;
  readonly startedAtMs: number;
  readonly sinceMs: number;
}

export interface FeedItem {
  /** Increases whenever a message becomes visible or verified. Never reused. */
  readonly row: number;
  readonly envelope: Envelope;
  readonly isVerified: boolean;
  /** The author's direct messages just before this one that never arrived. Default: 0. */
  readonly missed?: number;
  /** The message is known to come before any change of the key that signed it. */
  readonly isInSequence?: boolean;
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

/** The result of one send attempt. */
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

/**
 * The delivery status of one of this peer's messages for one recipient. Kept until the message
 * expires. A direct or group message that expires without a receipt stays as `refused`.
 */
export interface Delivery {
  readonly messageId: string;
  /** Peer id. */
  readonly recipient: string;
  /** `sent`: the relay has it. `refused`: no further attempt is made. */
  readonly state: 'waiting' | 'sent' | 'refused';
  /** When the receipt arrived. Null until then, and always for a public message. */
  readonly arrivedAtMs: number | null;
  readonly attempts: number;
  /** Why the last attempt failed; null if it did not. */
  readonly code: string | null;
  readonly reason: string | null;
}

/** Row counts per table, for status output and limits. */
interface PeerStoreCounts {
  readonly messages: number;
  readonly quarantined: number;
  readonly tombstones: number;
  readonly seen: number;
  readonly keys: number;
  readonly peers: number;
  /** Messages that wait for the relay, one per recipient. */
  readonly outbox: number;
  /** Messages that the relay rejected permanently, one per recipient. */
  readonly deadLetters: number;
}

/** Filters the feed by message kind. */
export type FeedKind = 'public' | 'direct' | 'group';
