/**
 * The storage format of transitions, version 1.
 *
 *     transition        offset 0   32 bytes   SHA-256 of the manifest's exact bytes
 *     (64 bytes)        offset 32  32 bytes   ID of the previous transition, zeros for the first
 *     latest            offset 0   32 bytes   ID of the latest transition
 *     (128 bytes)       offset 32  96 bytes   ECDSA P-384 with SHA-384, r ‖ s (IEEE P1363)
 *
 * A transition's ID is the SHA-256 of its 64 bytes. The signature in `latest` covers
 * `latestMessage`. Any other length is MESH_ERR_HISTORY_CORRUPT.
 */
import type { Digest } from '../kernel/ids.ts';
import { historyError } from './errors.ts';

/** One step of the history. */
export interface Transition {
  readonly manifest: Digest;
  /** `null` for the first one. */
  readonly previous: Digest | null;
}

/** The `latest` record: the current transition, signed with the seed's signing key. */
export interface LatestRecord {
  readonly transition: Digest;
  /** 192 hex digits. */
  readonly signature: string;
}

const TRANSITION_BYTES = 64;
/** Bytes of the encoded latest record. */
const LATEST_BYTES = 128;
/** Bytes of a P-384 signature, r ‖ s. */
const SIGNATURE_BYTES = 96;
/** Maximum length of a history: a new manifest every ten minutes for a year. */
export const GENERATIONS_MAX = 52_560;

const DIGEST_BYTES = 32;
const ZEROS = new Uint8Array(DIGEST_BYTES);
const LATEST_DOMAIN = new TextEncoder().encode('mycelium-mesh/latest-transition/v1\0');

const digestBytes = (digest: Digest): Uint8Array => bytesOfHex(digest) ?? ZEROS;

export const encodeTransition = ({ manifest, previous }: Transition): Uint8Array<ArrayBuffer> =>
  concatBytes(digestBytes(manifest), previous === null ? ZEROS : digestBytes(previous));

/** Decodes a transition. Throws MESH_ERR_HISTORY_CORRUPT unless it is 64 bytes long. */
export function decodeTransition(bytes: Uint8Array): Transition {
  if (bytes.length !== TRANSITION_BYTES) throw lengthError('transition', bytes, TRANSITION_BYTES);
  const previous = bytes.subarray(DIGEST_BYTES);
  return {
    manifest: hexOf(bytes.subarray(0, DIGEST_BYTES)) as Digest,
    previous: previous.every((byte) => byte === 0) ? null : (hexOf(previous) as Digest),
  };
}

/** Encodes `latest`. Throws MESH_ERR_HISTORY_CORRUPT if the signature has the wrong length. */
export function encodeLatest({ transition, signature }: LatestRecord): Uint8Array<ArrayBuffer> {
  const bytes = bytesOfHex(signature) ?? new Uint8Array();
  if (bytes.length !== SIGNATURE_BYTES) throw lengthError('signature', bytes, SIGNATURE_BYTES);
  return concatBytes(digestBytes(transition), bytes);
}

/** Decodes `latest`. Throws MESH_ERR_HISTORY_CORRUPT unless it is 128 bytes long. */
export function decodeLatest(bytes: Uint8Array): LatestRecord {
  if (bytes.length !== LATEST_BYTES) throw lengthError('latest transition', bytes, LATEST_BYTES);
  return {
    transition: hexOf(bytes.subarray(0, DIGEST_BYTES)) as Digest,
    signature: hexOf(bytes.subarray(DIGEST_BYTES)),
  };
}

/** The bytes that the signature in `latest` covers. */
export const latestMessage = (transition: Digest): Uint8Array<ArrayBuffer> =>
  concatBytes(LATEST_DOMAIN, digestBytes(transition));

/** Also compares the signatures, because two seeds can sign the same transition. */
export const isSameRecord = (one: LatestRecord | null, other: LatestRecord | null): boolean =>
  one?.transition === other?.transition && one?.signature === other?.signature;

function lengthError(what: string, { length }: Uint8Array, due: number): Error {
  return historyError(
    'MESH_ERR_HISTORY_CORRUPT',
    `Invalid ${what}: expected ${due} bytes, got ${length}.`,
  );
}

/* Hex helpers, because Node's Buffer is not available in machines/. */

/** Two lower-case digits for each byte. */
export function hexOf(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += byte.toString(16).padStart(2, '0');
  return text;
}

/** Decodes hex digits of either case. Returns `undefined` for invalid input. */
export function bytesOfHex(text: string): Uint8Array<ArrayBuffer> | undefined {
  if (!/^(?:[0-9a-fA-F]{2})*$/.test(text)) return undefined;
  const bytes = new Uint8Array(text.length / 2);
  for (let at = 0; at < bytes.length; at++)
    bytes[at] = Number.parseInt(text.slice(2 * at, 2 * at + 2), 16);
  return bytes;
}

export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}
