/** The JSON types exchanged between the feed page and its server. */
import type { MessageView } from '../../../gossip/message-view.ts';

/** The fields of a message that the feed displays. */
export type FeedMessage = Omit<MessageView, 'expiresAt' | 'storedAt' | 'isKept' | 'invitation'>;

/** A contact, or a peer that is muted or blocked. */
export interface KnownPeer {
  readonly peerId: string;
  readonly name: string | null;
  /** `muted` hides the peer's messages. `blocked` rejects them. */
  readonly rule: 'muted' | 'blocked' | null;
}

/** The peer that owns the feed. */
export interface FeedPeer {
  readonly peerId: string;
  /** The key that other peers use to add this peer as a contact. */
  readonly publicKey: string;
  readonly meshId: string;
  /** Null if no relay is configured. */
  readonly relay: { readonly url: string; readonly state: string } | null;
  readonly peers: readonly KnownPeer[];
  /** Group names. */
  readonly groups: readonly string[];
}

/** Sent when a message arrives or its author becomes known. */
export interface FeedEvent {
  readonly type: 'NewMessage';
  /** The message's row, which a client uses to resume the stream. */
  readonly seq: number;
  readonly message: FeedMessage;
}
