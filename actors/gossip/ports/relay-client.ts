import type { Envelope } from '../../../machines/gossip/envelope.ts';

/**
 * An envelope and its destination inbox: the header's recipient, or any peer for a public message.
 */
export interface Outgoing {
  readonly envelope: Envelope;
  /** Peer id. */
  readonly recipient: string;
}

/** The relay's result for one envelope of a batch. */
export type PostResult =
  /** Durably in the recipient's inbox. */
  | { readonly type: 'accepted' }
  /** The relay already had this recipient and ID. Equivalent to `accepted`. */
  | { readonly type: 'duplicate' }
  /** Rejected. Retrying helps only if `retryable` is set. */
  | {
      readonly type: 'refused';
      readonly code: string;
      readonly message: string;
      readonly retryable: boolean;
    };

/** A leased message. Unless it is acknowledged, it is redelivered when the lease expires. */
export interface InboxItem {
  /** The token for acknowledging the message. */
  readonly lease: string;
  /** Unverified data from the relay. */
  readonly envelope: unknown;
  /**
   * The sender's raw public key in lower-case hex, if the relay knows it. Trust it only if it
   * hashes to the sender's ID.
   */
  readonly senderKey?: string;
}

/** An inbox of this peer at one relay. */
export type Inbox = Omit<RelayClient, 'post'>;

/**
 * A client for one relay. The relay is untrusted: it may lose, repeat, reorder and forge messages.
 * Every method honours its signal, and rejects with the retryable MESH_ERR_RELAY_UNAVAILABLE if the
 * relay is unreachable or times out. In that case a post may or may not have been accepted.
 */
export interface RelayClient {
  /** One result per item, in order. Idempotent by (recipient, id). */
  post(messages: readonly Outgoing[], signal: AbortSignal): Promise<readonly PostResult[]>;
  /** Oldest first, at most `max`; empty when there is nothing. */
  lease(max: number, signal: AbortSignal): Promise<readonly InboxItem[]>;
  /** Idempotent. An expired lease is not an error. */
  ack(leases: readonly string[], signal: AbortSignal): Promise<void>;
  /**
   * Notifies the listener that the inbox may have messages. Unreliable, so poll as well. Returns an
   * unsubscribe function.
   */
  onWake(listener: () => void): () => void;
}
