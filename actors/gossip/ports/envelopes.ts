import type { Envelope, EnvelopeKind } from '../../../machines/gossip/envelope.ts';

/** The fields that an author chooses. The rest of the header is derived from them. */
export interface EnvelopeDraft {
  readonly kind: EnvelopeKind;
  /** A peer id, or `*` for a public message. */
  readonly recipientId: string;
  /** The body as sent: already encrypted for direct and group messages. */
  readonly body: Uint8Array;
  readonly createdAtMs: number;
  readonly seq: number;
  readonly ttlSeconds: number;
  readonly replyTo?: string;
}

/** Signs with this peer's key. */
export interface Signer {
  readonly meshId: string;
  /** SHA-256 of `publicKey`, lower-case hex. */
  readonly peerId: string;
  /** Raw Ed25519 public key, lower-case hex. */
  readonly publicKey: string;
  /** Whether `peerId` is this peer's current or former ID. */
  isOwn(peerId: string): boolean;
  /** The signer for a current or former ID, if this peer has had several. */
  signerOf?(peerId: string): Signer | undefined;
  /**
   * Creates a public announcement that the current key replaces the key of `formerId`, signed by
   * both.
   */
  keyChange(formerId: string, createdAtMs: number): Envelope;
  /** Signs; equal drafts give equal envelopes. Throws MESH_ERR_ENVELOPE_TOO_LARGE. */
  sign(draft: EnvelopeDraft): Envelope;
}

/** The result for one item: an envelope with a valid format, ID and lifetime, or an error code. */
export type Opened =
  | { readonly ok: true; readonly envelope: Envelope }
  | { readonly ok: false; readonly code: string; readonly messageId?: string };

/** One signature to check. */
interface EnvelopeCheck {
  readonly envelope: Envelope;
  /** Raw Ed25519 public key, lower-case hex. */
  readonly publicKey: string;
}

/** Validates envelopes. It has no side effects, and does CPU-heavy work off the main thread. */
export interface EnvelopeVerifier {
  /**
   * Checks format, size, body hash, ID, mesh and lifetime at `nowMs`, but not the signature.
   * Returns one independent result per item, in order. Error codes are MESH_ERR_ENVELOPE_*.
   */
  open(items: readonly unknown[], nowMs: number): Promise<readonly Opened[]>;
  /**
   * Returns the peer ID for a valid key (32 bytes, canonical, not of small order), and undefined
   * otherwise.
   */
  peerIdOf(publicKey: string): string | undefined;
  /**
   * Returns one verdict per check, in order. An invalid key, or one that is not the sender's, gives
   * false. Rejects with MESH_ERR_POOL_* if the worker pool is unavailable.
   */
  verify(checks: readonly EnvelopeCheck[], signal?: AbortSignal): Promise<readonly boolean[]>;
}
