/**
 * Encrypts the bodies of direct and group messages with NaCl.
 *
 *     direct := 0x01, 24-byte nonce, crypto_box(text)           X25519, XSalsa20-Poly1305
 *     group  := 0x02, 24-byte nonce, crypto_secretbox(text)     XSalsa20-Poly1305
 *
 * A peer has only its signing key pair, which is converted to Curve25519 for encryption as
 * libsodium does (RFC 7748 §4.1). Both the sender and the recipient can decrypt a direct message.
 * The signed envelope names both, so the ciphertext does not bind them again.
 */
import { ed25519 } from '@noble/curves/ed25519.js';
import nacl from 'tweetnacl';
import { isAcceptableKey } from '../system/ed25519.ts';
import { peerError } from './errors.ts';

const DIRECT = 1;
const GROUP = 2;
const NONCE_BYTES = nacl.box.nonceLength;
const SEED_BYTES = 32;
/** Bytes that encryption adds: the type byte, the nonce and the authenticator. */
export const SEALED_OVERHEAD_BYTES = 1 + NONCE_BYTES + nacl.box.overheadLength;

/** The keys of a direct message, from one side's point of view. */
export interface DirectKeys {
  /**
   * This peer's Ed25519 secret key in tweetnacl's format: the 32-byte seed, then the public key.
   */
  readonly secretKey: Uint8Array;
  /** The other peer's Ed25519 public key. */
  readonly otherKey: Uint8Array;
}

/** Encrypts a text for one peer, with a nonce that begins with `prefix`. Throws MESH_ERR_SEALED_KEY. */
export function sealDirect(text: Uint8Array, keys: DirectKeys, prefix?: Uint8Array): Uint8Array {
  const nonce = nacl.randomBytes(NONCE_BYTES);
  if (prefix) nonce.set(prefix);
  return joined(DIRECT, nonce, nacl.box.after(text, nonce, sharedKey(keys)));
}

/** Decrypts a direct message on either side. Throws MESH_ERR_SEALED_KEY or MESH_ERR_SEALED_OPEN. */
export function openDirect(body: Uint8Array, keys: DirectKeys): Uint8Array {
  const { nonce, box } = partsOf(DIRECT, body);
  return opened(nacl.box.open.after(box, nonce, sharedKey(keys)));
}

/** Encrypts a text with a group key. No other text may use the same `unique`, which gives the nonce. */
export function sealGroup(
  text: Uint8Array,
  groupKey: Uint8Array,
  unique: Uint8Array = nacl.randomBytes(NONCE_BYTES),
): Uint8Array {
  const nonce = unique.subarray(0, NONCE_BYTES);
  return joined(GROUP, nonce, nacl.secretbox(text, nonce, groupKey));
}

/** Decrypts a group message. Throws MESH_ERR_SEALED_OPEN. */
export function openGroup(body: Uint8Array, groupKey: Uint8Array): Uint8Array {
  const { nonce, box } = partsOf(GROUP, body);
  return opened(nacl.secretbox.open(box, nonce, groupKey));
}

/**
 * The shared key of a direct message, from Curve25519 keys. Exported for the test vectors. Throws
 * MESH_ERR_SEALED_KEY if the shared secret is all zeros (RFC 7748 §6.1).
 */
export function sharedKeyOf(secret: Uint8Array, publicKey: Uint8Array): Uint8Array {
  const isZero = nacl.scalarMult(secret, publicKey).every((byte) => byte === 0);
  if (isZero) throw keyError('it is of small order');
  return nacl.box.before(publicKey, secret);
}

/** Key agreement costs far more than the rest of a message. Its results live as long as the secret key. */
const sharedKeys = new WeakMap<Uint8Array, Map<string, Uint8Array>>();
const SHARED_KEYS_MAX = 1024;

function sharedKey(keys: DirectKeys): Uint8Array {
  const known = sharedKeys.get(keys.secretKey) ?? new Map<string, Uint8Array>();
  const other = Buffer.from(keys.otherKey).toString('hex');
  const key = known.get(other) ?? agreeOnKey(keys);
  if (known.size >= SHARED_KEYS_MAX) known.clear();
  sharedKeys.set(keys.secretKey, known.set(other, key));
  return key;
}

function agreeOnKey({ secretKey, otherKey }: DirectKeys): Uint8Array {
  if (!isAcceptableKey(otherKey))
    throw keyError('it is not 32 bytes, not canonical, or of small order');
  const secret = ed25519.utils.toMontgomerySecret(secretKey.subarray(0, SEED_BYTES));
  return sharedKeyOf(secret, toCurve25519(otherKey));
}

/**
 * Converts an Ed25519 public key to Curve25519. Throws MESH_ERR_SEALED_KEY if it is not a curve
 * point.
 */
export function toCurve25519(publicKey: Uint8Array): Uint8Array {
  try {
    return ed25519.utils.toMontgomery(publicKey);
  } catch (cause) {
    throw keyError('it is not a point on the curve', cause);
  }
}

const keyError = (found: string, cause?: unknown): Error =>
  peerError(
    'MESH_ERR_SEALED_KEY',
    `The peer's key cannot be used for encryption: ${found}.`,
    cause === undefined ? {} : { cause },
  );

function joined(mark: number, nonce: Uint8Array, box: Uint8Array): Uint8Array {
  return Uint8Array.from([mark, ...nonce, ...box]);
}

function partsOf(mark: number, body: Uint8Array) {
  if (body[0] !== mark || body.length < SEALED_OVERHEAD_BYTES)
    throw openError('it is truncated or of a different type');
  return { nonce: body.slice(1, 1 + NONCE_BYTES), box: body.slice(1 + NONCE_BYTES) };
}

function opened(text: Uint8Array | null): Uint8Array {
  if (text === null) throw openError('the key does not match');
  return text;
}

const openError = (found: string): Error =>
  peerError('MESH_ERR_SEALED_OPEN', `Cannot decrypt the message: ${found}.`);
