/**
 * The envelope, version 1: a signed message from one peer.
 *
 *     { "body": base64, "header": { … }, "signature": base64 of 64 bytes }
 *
 * The wire format is RFC 8785 canonical JSON, so each message has exactly one encoding. The
 * signature covers the DSSE pre-authentication encoding of the canonical header without
 * `message_id`. The message ID is the SHA-256 of the same bytes, so it covers the body (through
 * `body_sha256`) but not the signature.
 *
 * This file has the rules that need no key. Hashing and signing are in
 * `runtime/gossip/envelope-crypto.ts`.
 */
import { z } from 'zod';
import type { CodedError } from '../kernel/coded-error.ts';
import { isName } from '../kernel/ids.ts';
import { isRecord } from '../kernel/json.ts';
import { envelopeError } from './envelope-errors.ts';
import {
  BODY_BYTES_MAX,
  ENVELOPE_BYTES_MAX,
  FUTURE_SKEW_MS,
  META_BODY_BYTES_MAX,
  META_ENVELOPE_BYTES_MAX,
  BODY_CHARS_MAX,
  TTL_SECONDS_MAX,
} from './limits.ts';

/** The version of header that this program writes, and the only one that it reads. */
export const ENVELOPE_VERSION = 1;
/** The DSSE payload type, which keeps a header signature from being valid for anything else. */
export const ENVELOPE_PAYLOAD_TYPE = 'application/vnd.mycelium-mesh.envelope.v1+json';
/** The recipient of public messages and of messages to a whole group. */
export const EVERYBODY = '*';
/**
 * `public`: readable by all. `direct`: encrypted for one peer. `group`: encrypted with a group key.
 * `meta`: a protocol message to one peer.
 */
const ENVELOPE_KINDS = ['public', 'direct', 'group', 'meta'] as const;

/**
 * Only the author delivers direct and group messages, so the recipient must confirm their arrival.
 */
export const wantsReceipt = ({ kind }: { readonly kind: string }): boolean =>
  kind === 'direct' || kind === 'group';

/** A post gives way to other traffic, because a sync also delivers it. A key change (`seq` 0) does not. */
export const isOptional = ({ kind, seq }: Pick<EnvelopeHeader, 'kind' | 'seq'>): boolean =>
  kind === 'public' && seq > 0;

/** A SHA-256 or a raw key. */
export const SHA256_HEX = /^[0-9a-f]{64}$/;
const BASE64 = /^[A-Za-z0-9+/]*(?:[AQgw]==|[AEIMQUYcgkosw048]=)?$/;
/**
 * Checks for canonical base64 (RFC 4648 §3.5): no whitespace, complete groups and zero padding
 * bits. The length is checked separately, because a regex that counts groups is ten times slower.
 */
const isBase64 = (text: string): boolean => text.length % 4 === 0 && BASE64.test(text);
/** Base64 of 64 bytes. */
const SIGNATURE = /^[A-Za-z0-9+/]{85}[AQgw]==$/;

const sha256 = z.string().regex(SHA256_HEX, 'must be 64 lower-case hex digits');
const count = z.int().min(0);

/** SHA-256 of a raw Ed25519 public key, 64 lower-case hex digits. */
export const peerIdSchema = sha256;
/** SHA-256 of the signed bytes, 64 lower-case hex digits. */
export const messageIdSchema = sha256;
/** A raw Ed25519 public key, 64 lower-case hex digits. */
export const signingKeySchema = sha256;

/** The author signs every header field except `message_id`. */
const envelopeHeaderSchema = z
  .strictObject({
    version: z.literal(ENVELOPE_VERSION),
    /** The mesh that the message belongs to: a DNS label. */
    mesh_id: z.string().refine(isName, 'must be a lower-case DNS label'),
    message_id: messageIdSchema,
    sender_id: peerIdSchema,
    recipient_id: z.union([z.literal(EVERYBODY), peerIdSchema]),
    kind: z.enum(ENVELOPE_KINDS),
    /** Milliseconds since the epoch on the author's clock. */
    created_at: count,
    /**
     * The author's counter, which distinguishes identical bodies created in the same millisecond.
     */
    seq: count,
    ttl_seconds: z.int().min(1).max(TTL_SECONDS_MAX),
    body_sha256: sha256,
    reply_to: messageIdSchema.exactOptional(),
  })
  .refine(
    ({ kind, recipient_id: recipient }) =>
      kind === 'group' || (kind === 'public') === (recipient === EVERYBODY),
    {
      message: 'must be "*" for a public message, and a peer ID for a direct or meta message',
      path: ['recipient_id'],
    },
  );

/** A message in its wire format. */
export const envelopeSchema = z.strictObject({
  header: envelopeHeaderSchema,
  body: z.string().max(BODY_CHARS_MAX).refine(isBase64, 'is not canonical base64'),
  signature: z.string().regex(SIGNATURE, 'must be 64 bytes in canonical base64'),
});

export type EnvelopeHeader = z.output<typeof envelopeHeaderSchema>;
/** A well-formed envelope that has not been verified yet. */
export type Envelope = z.output<typeof envelopeSchema>;
export type EnvelopeKind = (typeof ENVELOPE_KINDS)[number];
/** The signed part of a header. */
export type UnsignedHeader = Omit<EnvelopeHeader, 'message_id'>;

/** The decoded length of base64 text, in bytes. */
const base64Bytes = (text: string): number =>
  (text.length / 4) * 3 - (text.endsWith('==') ? 2 : text.endsWith('=') ? 1 : 0);

/**
 * Validates the format and size of an envelope. Throws MESH_ERR_ENVELOPE_VERSION or
 * MESH_ERR_ENVELOPE_KIND for messages that a newer release may support,
 * MESH_ERR_ENVELOPE_TOO_LARGE, or MESH_ERR_ENVELOPE_MALFORMED with the first problem found.
 */
export function checkEnvelope(value: unknown): Envelope {
  const envelope = isEnvelope(value) ? value : asEnvelope(value);
  const octets = base64Bytes(envelope.body);
  const octetsMax = envelope.header.kind === 'meta' ? META_BODY_BYTES_MAX : BODY_BYTES_MAX;
  if (octets <= octetsMax) return envelope;
  throw envelopeError(
    'MESH_ERR_ENVELOPE_TOO_LARGE',
    `The body of message ${envelope.header.message_id} is ${octets} bytes; the limit is ${octetsMax}.`,
  );
}

const ENVELOPE_MEMBERS = 3;
const HEADER_MEMBERS = 10;
const KINDS: ReadonlySet<unknown> = new Set(ENVELOPE_KINDS);

/**
 * A fast path for the format check. It is ten times faster than the schema, which matters because a
 * delivery has hundreds of envelopes. A differential spec keeps the two in agreement. Rejected
 * values go to the schema for an error message.
 */
export function isEnvelope(value: unknown): value is Envelope {
  if (!isRecord(value) || Object.keys(value).length !== ENVELOPE_MEMBERS) return false;
  const { header, body, signature } = value;
  return (
    typeof body === 'string' &&
    body.length <= BODY_CHARS_MAX &&
    isBase64(body) &&
    typeof signature === 'string' &&
    SIGNATURE.test(signature) &&
    isRecord(header) &&
    isHeader(header)
  );
}

type JsonRecord = Readonly<Record<string, unknown>>;

function isHeader(header: JsonRecord): boolean {
  const isReply = Object.hasOwn(header, 'reply_to');
  const recipient = header['recipient_id'];
  const ttl = header['ttl_seconds'];
  const mesh = header['mesh_id'];
  return (
    Object.keys(header).length === (isReply ? HEADER_MEMBERS + 1 : HEADER_MEMBERS) &&
    header['version'] === 1 &&
    KINDS.has(header['kind']) &&
    isRecipient(header['kind'], recipient) &&
    typeof mesh === 'string' &&
    isName(mesh) &&
    isSha256(header['message_id']) &&
    isSha256(header['sender_id']) &&
    isSha256(header['body_sha256']) &&
    isCount(header['created_at']) &&
    isCount(header['seq']) &&
    isCount(ttl) &&
    ttl >= 1 &&
    ttl <= TTL_SECONDS_MAX &&
    (!isReply || isSha256(header['reply_to']))
  );
}

const isRecipient = (kind: unknown, recipient: unknown): boolean =>
  recipient === EVERYBODY
    ? kind === 'public' || kind === 'group'
    : kind !== 'public' && isSha256(recipient);

const isSha256 = (value: unknown): boolean => typeof value === 'string' && SHA256_HEX.test(value);

const isCount = (value: unknown): value is number =>
  Number.isSafeInteger(value) && Number(value) >= 0;

/** The slow path, which reports why `isEnvelope` rejected the value. */
function asEnvelope(value: unknown): Envelope {
  const parsed = envelopeSchema.safeParse(value);
  if (parsed.success) return parsed.data;
  throw faultOf(value, parsed.error.issues[0]);
}

function faultOf(
  value: unknown,
  found: { readonly path: readonly PropertyKey[]; readonly message: string } | undefined,
): CodedError {
  const header = memberOf(value, 'header');
  const version = memberOf(header, 'version');
  if (typeof version === 'number' && version !== ENVELOPE_VERSION)
    return envelopeError(
      'MESH_ERR_ENVELOPE_VERSION',
      `Unsupported envelope version ${version}; expected ${ENVELOPE_VERSION}.`,
    );
  const kind = memberOf(header, 'kind');
  const isKnown = ENVELOPE_KINDS.some((known) => known === kind);
  if (typeof kind === 'string' && !isKnown)
    return envelopeError(
      'MESH_ERR_ENVELOPE_KIND',
      `Unknown envelope kind ${JSON.stringify(kind.slice(0, 40))}.`,
    );
  const location = found?.path.map(String).join('.') ?? '';
  const what = (found?.message ?? 'is not an envelope').slice(0, 200);
  return envelopeError('MESH_ERR_ENVELOPE_MALFORMED', `Invalid envelope: ${location} ${what}.`, {
    details: { place: location },
  });
}

function memberOf(value: unknown, key: string): unknown {
  if (typeof value !== 'object' || value === null || !Object.hasOwn(value, key)) return undefined;
  return (value as Readonly<Record<string, unknown>>)[key];
}

/** The size limit of an encoded envelope, in bytes. */
export const encodedBytesMax = (kind: EnvelopeHeader['kind']): number =>
  kind === 'meta' ? META_ENVELOPE_BYTES_MAX : ENVELOPE_BYTES_MAX;

/** The expiry time, in milliseconds since the epoch. */
export const expiresAt = (header: Pick<EnvelopeHeader, 'created_at' | 'ttl_seconds'>): number =>
  header.created_at + 1000 * header.ttl_seconds;

/** Whether the message may still be stored and forwarded. */
export const isAlive = (
  header: Pick<EnvelopeHeader, 'created_at' | 'ttl_seconds'>,
  nowMs: number,
): boolean => nowMs < expiresAt(header);

/** Whether the creation time is further in the future than clock skew explains. */
export const isFromFuture = (header: Pick<EnvelopeHeader, 'created_at'>, nowMs: number): boolean =>
  header.created_at > nowMs + FUTURE_SKEW_MS;

/**
 * Checks the mesh ID and the timestamps. Throws MESH_ERR_ENVELOPE_FOREIGN_MESH,
 * MESH_ERR_ENVELOPE_EXPIRED or MESH_ERR_ENVELOPE_FUTURE.
 */
export function assertTimely(header: EnvelopeHeader, meshId: string, nowMs: number): void {
  const { message_id: id, mesh_id: mesh } = header;
  if (mesh !== meshId)
    throw envelopeError(
      'MESH_ERR_ENVELOPE_FOREIGN_MESH',
      `Message ${id} belongs to the mesh ${mesh}, not to ${meshId}.`,
    );
  if (!isAlive(header, nowMs))
    throw envelopeError(
      'MESH_ERR_ENVELOPE_EXPIRED',
      `Message ${id} expired ${nowMs - expiresAt(header)} ms ago.`,
    );
  if (isFromFuture(header, nowMs))
    throw envelopeError(
      'MESH_ERR_ENVELOPE_FUTURE',
      `Message ${id} is dated ${header.created_at - nowMs} ms in the future.`,
    );
}

/**
 * The RFC 8785 encoding of a header without its ID. A validated header has only integers and
 * strings that need no escaping, so writing the keys in sorted order is enough.
 */
export function canonicalUnsignedHeader(header: UnsignedHeader): string {
  return (
    `{"body_sha256":"${header.body_sha256}","created_at":${header.created_at}` +
    `,"kind":"${header.kind}","mesh_id":"${header.mesh_id}"${tailOf(header)}`
  );
}

/** The RFC 8785 encoding of an envelope, which is its wire format. */
export const canonicalEnvelope = (envelope: Envelope): string =>
  `${BEFORE_BODY}${envelope.body}${afterBody(envelope)}`;

/** Whether `text` is the canonical encoding of `envelope`. Avoids copying a large body. */
export const isCanonical = (text: string, envelope: Envelope): boolean =>
  text.startsWith(BEFORE_BODY) &&
  text.startsWith(envelope.body, BEFORE_BODY.length) &&
  text.slice(BEFORE_BODY.length + envelope.body.length) === afterBody(envelope);

const BEFORE_BODY = '{"body":"';

function afterBody({ header, signature }: Envelope): string {
  return (
    `","header":{"body_sha256":"${header.body_sha256}"` +
    `,"created_at":${header.created_at},"kind":"${header.kind}","mesh_id":"${header.mesh_id}"` +
    `,"message_id":"${header.message_id}"${tailOf(header)},"signature":"${signature}"}`
  );
}

/** The members after `message_id`, in order. */
const tailOf = (header: UnsignedHeader): string =>
  `,"recipient_id":"${header.recipient_id}"` +
  (header.reply_to === undefined ? '' : `,"reply_to":"${header.reply_to}"`) +
  `,"sender_id":"${header.sender_id}","seq":${header.seq}` +
  `,"ttl_seconds":${header.ttl_seconds},"version":${header.version}}`;
