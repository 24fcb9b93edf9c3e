/**
 * Signs envelopes, and verifies their ID, body hash and signature. The format is defined in
 * `machines/gossip/envelope.ts`.
 */
import { createPrivateKey, sign, hash, type KeyObject } from 'node:crypto';
import type { EnvelopeVerifier, Opened } from '../../actors/gossip/ports/envelopes.ts';
import type { SignatureCheck, WorkerPool } from '../../actors/pool/ports.ts';
import { envelopeError, type EnvelopeErrorCode } from '../../machines/gossip/envelope-errors.ts';
import {
  canonicalEnvelope,
  checkEnvelope,
  encodedBytesMax,
  isCanonical,
  ENVELOPE_VERSION,
  EVERYBODY,
  canonicalUnsignedHeader,
  ENVELOPE_PAYLOAD_TYPE,
  assertTimely,
  SHA256_HEX,
  type Envelope,
  type EnvelopeKind,
  type UnsignedHeader,
} from '../../machines/gossip/envelope.ts';
import { META_ENVELOPE_BYTES_MAX } from '../../machines/gossip/limits.ts';
import { codeOf, type CodedError } from '../../machines/kernel/coded-error.ts';
import { isAcceptableKey, verifyEd25519 } from '../system/ed25519.ts';

/** A peer's signing key pair. */
export interface PeerKey {
  /** SHA-256 of the public key, lower-case hex. */
  readonly id: string;
  /** 32 bytes. */
  readonly publicKey: Uint8Array;
  /** Returns a 64-byte Ed25519 signature from node:crypto, identical to tweetnacl's. */
  sign(message: Uint8Array): Uint8Array;
}

/** The author's input. `makeEnvelope` adds the IDs, hash and signature. */
export interface EnvelopeContent {
  readonly meshId: string;
  readonly kind: EnvelopeKind;
  /** Left out for a public message. */
  readonly recipientId?: string;
  readonly body: Uint8Array;
  /** Milliseconds since the epoch. */
  readonly createdAtMs: number;
  readonly seq: number;
  readonly ttlSeconds: number;
  readonly replyTo?: string;
}

/**
 * The DSSE pre-authentication encoding of a header. A validated header is ASCII, so its string
 * length equals its byte length, and one string serves for both hashing and signing.
 */
export function signedText(header: UnsignedHeader): string {
  const canonical = canonicalUnsignedHeader(header);
  return `${BEFORE_LENGTH}${canonical.length} ${canonical}`;
}

const BEFORE_LENGTH = `DSSEv1 ${ENVELOPE_PAYLOAD_TYPE.length} ${ENVELOPE_PAYLOAD_TYPE} `;

export const messageIdOf = (header: UnsignedHeader): string => hash('sha256', signedText(header));

/** SHA-256 of a body, lower-case hex. */
const bodyHashOf = (body: Uint8Array): string => hash('sha256', body);

/** The id of the peer that has this raw public key: its SHA-256, lower-case hex. */
export const peerIdOf = (publicKey: Uint8Array): string => hash('sha256', publicKey);

/** Whether a raw public key is valid and belongs to this peer ID. */
export const isKeyOf = (publicKey: Uint8Array, peerId: string): boolean =>
  isAcceptableKey(publicKey) && peerIdOf(publicKey) === peerId;

/** Checks the ID and the body hash, which needs no key. Returns an error code or `undefined`. */
function integrityFault(envelope: Envelope): EnvelopeErrorCode | undefined {
  const { header, body } = envelope;
  if (messageIdOf(header) !== header.message_id) return 'MESH_ERR_ENVELOPE_ID';
  const isBody = bodyHashOf(Buffer.from(body, 'base64')) === header.body_sha256;
  return isBody ? undefined : 'MESH_ERR_ENVELOPE_BODY';
}

/** The DER prefix of the 32-byte seed (RFC 8410 §7). */
const PKCS8_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');
const SEED_BYTES = 32;

/**
 * Creates a peer key from a tweetnacl secret key (64 bytes: the seed, then the public key). Throws
 * MESH_ERR_ENVELOPE_KEY if the public key is invalid.
 */
export function createPeerKey(secretKey: Uint8Array): PeerKey {
  const publicKey = Uint8Array.from(secretKey.subarray(SEED_BYTES));
  const id = peerIdOf(publicKey);
  if (!isKeyOf(publicKey, id))
    throw envelopeError('MESH_ERR_ENVELOPE_KEY', 'The key pair has an invalid public key.');
  const key: KeyObject = createPrivateKey({
    key: Buffer.concat([PKCS8_PREFIX, secretKey.subarray(0, SEED_BYTES)]),
    format: 'der',
    type: 'pkcs8',
  });
  return { id, publicKey, sign: (message) => sign(null, message, key) };
}

/**
 * Creates and signs an envelope. Throws like `checkEnvelope` for invalid content. Ed25519 is
 * deterministic, so the same content and key give the same envelope.
 */
export function makeEnvelope(content: EnvelopeContent, key: PeerKey): Envelope {
  const unsigned = {
    version: ENVELOPE_VERSION,
    mesh_id: content.meshId,
    sender_id: key.id,
    recipient_id: content.recipientId ?? EVERYBODY,
    kind: content.kind,
    created_at: content.createdAtMs,
    seq: content.seq,
    ttl_seconds: content.ttlSeconds,
    body_sha256: bodyHashOf(content.body),
    ...(content.replyTo === undefined ? {} : { reply_to: content.replyTo }),
  } as const;
  const signature = key.sign(Buffer.from(signedText(unsigned), 'latin1'));
  return checkEnvelope({
    header: { ...unsigned, message_id: messageIdOf(unsigned) },
    body: base64(content.body),
    signature: base64(signature),
  });
}

const base64 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64');

/** The decoded body of a message. */
export const bodyOf = ({ body }: Pick<Envelope, 'body'>): Buffer => Buffer.from(body, 'base64');

/** Encodes an envelope in its wire format. */
export const encodeEnvelope = (envelope: Envelope): Buffer =>
  Buffer.from(canonicalEnvelope(envelope), 'latin1');

/**
 * Decodes the wire format, accepting only canonical envelopes of a known version and kind within
 * the size limit. Throws MESH_ERR_ENVELOPE_MALFORMED, _TOO_LARGE, _VERSION or _KIND.
 */
export function decodeForm(bytes: Uint8Array): Envelope {
  checkSize(bytes.length, META_ENVELOPE_BYTES_MAX);
  // Non-ASCII bytes decode to characters that no field allows, so they are rejected below.
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
  const envelope = checkEnvelope(parse(text));
  checkSize(bytes.length, encodedBytesMax(envelope.header.kind));
  // This rejects duplicate keys, whitespace, escapes and alternative spellings of numbers.
  if (isCanonical(text, envelope)) return envelope;
  throw envelopeError(
    'MESH_ERR_ENVELOPE_MALFORMED',
    `Message ${envelope.header.message_id} is not in canonical form.`,
  );
}

/**
 * Verifies that `publicKey` belongs to the sender and signed the envelope. Throws
 * MESH_ERR_ENVELOPE_ID, _BODY, _KEY or _SIGNATURE. For batches, use `createEnvelopeVerifier`, which
 * runs on worker threads.
 */
export function proveEnvelope(envelope: Envelope, publicKey: Uint8Array): void {
  const { header, signature } = envelope;
  const fault = integrityFault(envelope);
  if (fault !== undefined) throw faultOf(fault, envelope);
  if (!isKeyOf(publicKey, header.sender_id)) throw faultOf('MESH_ERR_ENVELOPE_KEY', envelope);
  const signed = Buffer.from(signedText(header), 'latin1');
  if (!verifyEd25519(publicKey, signed, Buffer.from(signature, 'base64')))
    throw faultOf('MESH_ERR_ENVELOPE_SIGNATURE', envelope);
}

function checkSize(bytes: number, bytesMax: number): void {
  if (bytes <= bytesMax) return;
  throw envelopeError(
    'MESH_ERR_ENVELOPE_TOO_LARGE',
    `The envelope is ${bytes} bytes; the limit is ${bytesMax}.`,
  );
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw envelopeError('MESH_ERR_ENVELOPE_MALFORMED', 'The envelope is not valid JSON.', {
      cause,
    });
  }
}

const FOUND: Readonly<Partial<Record<EnvelopeErrorCode, string>>> = {
  MESH_ERR_ENVELOPE_ID: 'its ID is not the SHA-256 of its signed bytes',
  MESH_ERR_ENVELOPE_BODY: 'its body does not match the SHA-256 in its header',
  MESH_ERR_ENVELOPE_KEY: "the key is invalid or is not the sender's",
  MESH_ERR_ENVELOPE_SIGNATURE: "its signature is not the sender's",
};

/** Builds the error for a failed check. */
function faultOf(code: EnvelopeErrorCode, envelope: Pick<Envelope, 'header'>): CodedError {
  const { message_id: id, sender_id: sender } = envelope.header;
  return envelopeError(
    code,
    `Could not verify message ${id} from ${sender}: ${FOUND[code] ?? 'it was rejected'}.`,
  );
}

export interface EnvelopeVerifierOptions {
  /** Envelopes of another mesh are refused. */
  readonly meshId: string;
  readonly pool: Pick<WorkerPool, 'verifySignatures'>;
}

/** Size of the key cache. A delivery of a thousand messages typically has only a few authors. */
const KNOWN_KEYS_MAX = 4096;
/** Envelopes checked before yielding to the event loop: about a millisecond of work. */
const SLICE = 128;

/**
 * Checks formats and hashes on this thread, and signatures in batches on `pool`. The caller must
 * close the pool.
 */
export function createEnvelopeVerifier({
  meshId,
  pool,
}: EnvelopeVerifierOptions): EnvelopeVerifier {
  const keys = new Map<string, { readonly bytes: Uint8Array; readonly peerId: string }>();
  /** Invalid keys are not cached, so that junk cannot evict valid keys. */
  const keyOf = (publicKey: string) => {
    if (keys.has(publicKey) || !SHA256_HEX.test(publicKey)) return keys.get(publicKey);
    const bytes = Uint8Array.from(Buffer.from(publicKey, 'hex'));
    if (!isAcceptableKey(bytes)) return undefined;
    const [oldest = ''] = keys.keys();
    if (keys.size >= KNOWN_KEYS_MAX) keys.delete(oldest);
    return keys.set(publicKey, { bytes, peerId: peerIdOf(bytes) }).get(publicKey);
  };
  return {
    peerIdOf: (publicKey) => keyOf(publicKey)?.peerId,
    async open(items, nowMs) {
      const opened: Opened[] = [];
      for (const item of items) {
        if (opened.length > 0 && opened.length % SLICE === 0)
          await new Promise((next) => setImmediate(next));
        opened.push(openOne(item, meshId, nowMs));
      }
      return opened;
    },
    async verify(checks, signal) {
      const areValid: boolean[] = checks.map(() => false);
      const indexes: number[] = [];
      const signatures: SignatureCheck[] = [];
      for (const [index, { envelope, publicKey }] of checks.entries()) {
        const key = keyOf(publicKey);
        if (key === undefined || key.peerId !== envelope.header.sender_id) continue;
        indexes.push(index);
        signatures.push({
          publicKey: key.bytes,
          signature: Buffer.from(envelope.signature, 'base64'),
          message: Buffer.from(signedText(envelope.header), 'latin1'),
        });
      }
      const found = await pool.verifySignatures(signatures, signal === undefined ? {} : { signal });
      for (const [at, index] of indexes.entries()) areValid[index] = found[at] === true;
      return areValid;
    },
  };
}

function openOne(item: unknown, meshId: string, nowMs: number): Opened {
  let messageId: string | undefined;
  try {
    const envelope = checkEnvelope(item);
    messageId = envelope.header.message_id;
    const fault = integrityFault(envelope);
    if (fault !== undefined) return { ok: false, code: fault, messageId };
    assertTimely(envelope.header, meshId, nowMs);
    return { ok: true, envelope };
  } catch (error) {
    const code = codeOf(error);
    if (!code?.startsWith('MESH_ERR_ENVELOPE_')) throw error;
    return { ok: false, code, ...(messageId !== undefined && { messageId }) };
  }
}
