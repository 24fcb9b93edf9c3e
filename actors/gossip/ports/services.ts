import type { Envelope } from '../../../machines/gossip/envelope.ts';
import type { Gap, GapFill, KeyReplaced } from '../../../machines/gossip/meta-message.schema.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import type { Tree } from '../../../supervisor/index.ts';
import type { GossipCounters } from '../counters.ts';
import type { PeerClock } from '../peer-clock.ts';
import type { EnvelopeVerifier, Signer } from './envelopes.ts';
import type { PeerStore, Settlement } from './peer-store.ts';
import type { Inbox, RelayClient } from './relay-client.ts';
import type { SyncReport } from './sync-report.ts';

/** The part of the supervision tree that gossip uses; everything is named by path. */
export interface Supervision extends Pick<
  Tree,
  'startChild' | 'terminateChild' | 'deleteChild' | 'snapshotOf' | 'watch'
> {
  send(path: string, event: { readonly type: string; readonly [key: string]: unknown }): boolean;
}

/** Encodes and decodes meta message bodies as strict, unambiguous JSON (RFC 8259). */
export interface MetaCodec {
  /** Canonical JSON (RFC 8785). */
  encode(message: unknown): Uint8Array;
  /** From canonical base64. Throws MESH_ERR_ENVELOPE_MALFORMED. */
  decode(body: string): unknown;
}

/** Closes gaps between direct messages. Adapter: `runtime/gossip/peer/gaps.ts`. */
export interface GapProtocol {
  /** Queues receipts for those of `received` that are in the feed, and for all released messages. */
  confirm(ports: GossipPorts, received: readonly { readonly envelope: Envelope }[]): Promise<void>;
  /** Releases the messages whose wait is over, and reports the remaining gaps to their authors. */
  report(ports: GossipPorts): Promise<void>;
  answer(ports: GossipPorts, gap: Gap): Promise<void>;
  /** Stores what a fill repeats, and passes what it declares void. Idempotent. */
  accept(
    ports: GossipPorts,
    fill: GapFill,
    createdAtMs: number,
    signal: AbortSignal,
  ): Promise<void>;
  /** Tells those who signed these verified envelopes with a contact's former key that it is replaced. */
  tellFormerKeys(ports: GossipPorts, envelopes: readonly Envelope[]): Promise<void>;
  /** Warns if the message shows that this peer or a contact still uses a replaced key. */
  noteReplaced(ports: GossipPorts, replaced: KeyReplaced): Promise<void>;
}

/** Keeps groups up to date. Adapter: `runtime/gossip/groups/protocol.ts`. */
export interface GroupProtocol {
  /** Whether an envelope carries group updates. */
  isUpdate(envelope: Envelope): boolean;
  /** Applies a verified update message. Resolves to false if it is invalid or too large. Idempotent. */
  accept(envelope: Envelope): Promise<boolean>;
  /** Takes out the group messages whose authors are not members, and stores them until they are. */
  screen(settlement: Settlement): Promise<Settlement>;
  /** False for a group message whose key this peer lacks. It gets no receipt yet. */
  isReadable(envelope: Envelope): Promise<boolean>;
}

/** The dependencies of a peer's actors. */
export interface GossipPorts {
  readonly clock: PeerClock;
  readonly random: Random;
  readonly store: PeerStore;
  /** Posts to one of the peer's relays. */
  readonly relay: Pick<RelayClient, 'post'>;
  /** One inbox per relay. All of them are read. */
  readonly inboxes: readonly Inbox[];
  readonly signer: Signer;
  readonly verifier: EnvelopeVerifier;
  readonly meta: MetaCodec;
  /** Without a reconciler, peers exchange pages of IDs instead. */
  readonly reconciler: Reconciler | null;
  readonly tree: Supervision;
  /** Path of the supervisor that `gossipTree` describes. */
  readonly root: string;
  readonly counters: GossipCounters;
  /** Absent if the peer has no groups. */
  readonly groups?: GroupProtocol;
  /** Repeats the messages that must not expire. Called before expired messages are removed. */
  readonly renew?: (nowMs: number) => Promise<void>;
  /** Absent if the store does not order direct messages. */
  readonly gaps?: GapProtocol;
  /** Receives each step of a sync. Must not throw. */
  readonly report?: (report: SyncReport) => void;
  /** Reports errors that have no caller to receive them. */
  readonly warn: (what: string, error: unknown) => void;
}

/**
 * Set reconciliation (capability `negentropy/1`) over this peer's verified, unexpired public
 * messages. Frames are lower-case hex of at most FRAME_BYTES_MAX bytes. The methods are stateless,
 * so either side may restart between rounds; `session` is only a cache key.
 */
export interface Reconciler {
  /** The first frame of a session. */
  initiate(session: string): Promise<string>;
  /**
   * Requester side: returns up to FRAME_IDS_MAX IDs that are missing locally, and the next frame,
   * which is null if the sets are otherwise equal. Rejects with MESH_ERR_RECONCILE_FRAME for a
   * malformed frame.
   */
  reconcile(
    session: string,
    frame: string,
  ): Promise<{ readonly need: readonly string[]; readonly next: string | null }>;
  /**
   * Responder side: returns the response to a frame. Rejects with MESH_ERR_RECONCILE_FRAME for a
   * malformed frame.
   */
  respond(session: string, frame: string): Promise<string>;
  /** Drops what is cached for the session. Idempotent. */
  forget(session: string): void;
}
