/** A peer's API, which is called directly in its process or by the CLI over its control socket. */
import type {
  DeliveryView,
  GroupView,
  MessageView,
  PeerInfo,
  PeerView,
  RelayRow,
} from '../message-view.ts';

/** A public message. */
export interface PostRequest {
  /**
   * Makes a retry safe: for 90 days, a call with the same `id` sends nothing and resolves to the
   * first message's ID. 1 to 256 characters. In `reply`, `id` is the message being replied to.
   */
  readonly id?: string;
  readonly text: string;
  /**
   * How long the message may travel, in seconds. Default: the maximum of seven days. A contact deletes
   * a direct or group message after that time only if it is shorter than the maximum.
   */
  readonly ttlSeconds?: number;
  /** The ID, or an ID prefix, of the message being replied to. */
  readonly replyTo?: string;
  /** Keep the message locally after it expires. */
  readonly isKept?: boolean;
}

/** An encrypted message. At least one of `to` and `group` is required. */
export interface SendRequest extends PostRequest {
  /** A contact's name, or any known author's ID or ID prefix. */
  readonly to?: string;
  /** Encrypt with this group's key. Without `to`, the message is sent to all members. */
  readonly group?: string;
}

/** An operation on a group. */
export interface GroupRequest {
  readonly name: string;
  /** `rotate` sends a new key to every member except `peer`, if given. */
  readonly change: 'create' | 'invite' | 'join' | 'rotate' | 'leave';
  /** The peer to invite, or to exclude from the new key. */
  readonly peer?: string;
}

export interface MessageQuery {
  /** Return messages after this row, oldest first. Default: the newest messages. */
  readonly after?: number;
  /** The maximum number of messages. Default: 50. */
  readonly limit?: number;
  /** Return only unread messages, oldest first. */
  readonly isUnread?: boolean;
  /** Return only messages that contain all these words, ignoring case. */
  readonly search?: string;
  /** Filter by author: a name, an ID or ID prefix, or `me`. */
  readonly from?: string;
  readonly kind?: MessageView['kind'];
  /** Filter by group name. */
  readonly group?: string;
}

/** The progress of a sync round. */
export interface SyncStep {
  /** The peers queried in this round. */
  readonly peers: readonly SyncPeer[];
  /** Messages from other peers stored since the round began, from any source. */
  readonly received: number;
  readonly relay: RelayRow['state'];
  /** Why that relay refuses this peer's requests or messages, if it does. */
  readonly refusal?: RelayRow['refusal'];
  /** Whether the round is over: every session has ended, and the inbox is empty. */
  readonly isEnded: boolean;
}

/** One peer's progress in a sync round. */
export interface SyncPeer {
  readonly peerId: string;
  readonly name: string | null;
  /** State of the requester's machine; `waiting` before it begins, `ended` after. */
  readonly state: string;
  /**
   * The outcome: `done`, `refused`, `timedOut`, `misbehaved`, `interval` if the peer was queried
   * too recently, or `late` if its session did not start in time.
   */
  readonly outcome: string | null;
  /** RFC 3339: when the peer may be queried again. Set only for the outcome `interval`. */
  readonly nextAt: string | null;
  /** Messages stored by this session. */
  readonly stored: number;
  /** Messages currently known to be missing. */
  readonly missing: number;
  readonly refused: number;
}

/** Operations that work even if the peer is not running. */
export interface PeerApi {
  info(): Promise<PeerInfo>;
  peers(): Promise<readonly PeerView[]>;
  /**
   * Adds a contact by its raw public key in hex, or renames it. Idempotent. Rejects with
   * MESH_ERR_PEER_KEY.
   */
  addPeer(peer: { readonly publicKey: string; readonly name?: string }): Promise<PeerView>;
  /**
   * Removes a contact by name, ID or ID prefix, and keeps its messages. Rejects with
   * MESH_ERR_PEER_UNKNOWN.
   */
  removePeer(who: string): Promise<PeerView>;
  /** Replaces this peer's key. Contacts accept the new key because the old one signs it. */
  rotateKey(): Promise<{ readonly peerId: string; readonly publicKey: string }>;
  /** Replaces a contact's lost key. Rejects with MESH_ERR_PEER_KEY or MESH_ERR_PEER_UNKNOWN. */
  replacePeer(peer: { readonly who: string; readonly publicKey: string }): Promise<PeerView>;
  /**
   * Mutes or blocks any author, or clears the rule with null. Rejects with MESH_ERR_PEER_UNKNOWN.
   */
  setRule(request: {
    readonly who: string;
    readonly rule: 'muted' | 'blocked' | null;
  }): Promise<{ readonly peerId: string }>;
  /**
   * Creates, joins or changes a group. Rejects with MESH_ERR_PEER_GROUP, MESH_ERR_PEER_UNKNOWN or
   * MESH_ERR_SEALED_GROUP_KEY.
   */
  group(request: GroupRequest): Promise<GroupView>;
  /**
   * Posts a public message, and resolves once it is durable. Contacts receive it immediately, other
   * peers when they sync. Rejects with MESH_ERR_PEER_MESSAGE.
   */
  post(request: PostRequest): Promise<{ readonly id: string }>;
  /**
   * Queues an encrypted message for the relay, and resolves once it is durable. Rejects with
   * MESH_ERR_PEER_UNKNOWN or MESH_ERR_SEALED_*.
   */
  send(request: SendRequest): Promise<{ readonly id: string }>;
  /**
   * Replies in the original message's scope: public, direct or group. Rejects with
   * MESH_ERR_PEER_MESSAGE_UNKNOWN.
   */
  reply(request: PostRequest & { readonly id: string }): Promise<{ readonly id: string }>;
  /**
   * Sets whether a message is kept after it expires. Rejects with MESH_ERR_PEER_MESSAGE_UNKNOWN.
   */
  keep(request: {
    readonly id: string;
    readonly isKept: boolean;
  }): Promise<{ readonly id: string }>;
  messages(query?: MessageQuery): Promise<readonly MessageView[]>;
  /** Marks all messages up to `row` as read. */
  markRead(row: number): Promise<{ readonly row: number }>;
  /** Lists the deliveries that expired or that the relay rejected permanently, newest first. */
  deadLetters(): Promise<readonly DeliveryView[]>;
  /** Retries a pending or refused message now. Resolves to the number of deliveries retried. */
  resend(id: string): Promise<{ readonly deliveries: number }>;
}

/** The API of a running peer. */
export interface PeerControl extends PeerApi {
  /**
   * Yields messages after row `after` as they arrive, oldest first, until the signal aborts or the
   * peer stops. Skips direct messages from strangers. Rejects with MESH_ERR_GOSSIP_CURSOR if this
   * peer never had that row.
   */
  tail(after: number, signal?: AbortSignal): AsyncIterable<MessageView>;
  /** With `isContact: true`, yields only the messages of current contacts. With `false`, skips nothing. */
  tail(
    from: number | { readonly after: number; readonly isContact?: boolean },
    signal?: AbortSignal,
  ): AsyncIterable<MessageView>;
  /**
   * Syncs with contacts now, querying each at most once per interval, and yields progress until all
   * sessions have ended. Rejects with MESH_ERR_PEER_RELAY if there is no relay, or with
   * MESH_ERR_PEER_UNKNOWN.
   */
  sync(request: { readonly peer?: string }, signal?: AbortSignal): AsyncIterable<SyncStep>;
  /** Like `sync`, but also queries recently queried peers, up to twenty times in ten minutes. */
  syncNow(request: { readonly peer?: string }, signal?: AbortSignal): AsyncIterable<SyncStep>;
}

/** A single-use link to the web feed. */
export interface FeedInvitation {
  readonly url: string;
}

/** A running peer with its web feed. */
export interface RunningPeer extends PeerControl {
  /**
   * Serves the web feed and returns a single-use link to it. Rejects with MESH_ERR_INSPECT_PORT.
   */
  feed(options?: { readonly port?: number }): Promise<FeedInvitation>;
}

/** The peer operations that the web feed uses. */
export type FeedSource = Pick<
  RunningPeer,
  'info' | 'peers' | 'messages' | 'post' | 'send' | 'reply' | 'markRead' | 'setRule' | 'tail'
>;

/** The web feed of a peer's messages. */
export interface FeedPage {
  /** See `RunningPeer.feed`. */
  invite(options?: { readonly port?: number }): Promise<FeedInvitation>;
  /**
   * Resumes the feed sessions that were open when the last process exited. Rejects with
   * MESH_ERR_INSPECT_PORT.
   */
  resume(): Promise<void>;
  close(): Promise<void>;
}

/** `file` stores the open feed sessions. */
export type CreateFeed = (source: FeedSource, file: string) => FeedPage;
