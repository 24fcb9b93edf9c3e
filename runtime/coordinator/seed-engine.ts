/**
 * Derives keys and secrets from a seed. Every Coordinator with the same seed derives the same
 * values.
 */
import {
  createPublicKey,
  hkdfSync,
  sign,
  createECDH,
  createHmac,
  createPrivateKey,
  type KeyObject,
} from 'node:crypto';
import { SALT_BYTES, SEED_BYTES, type SeedEngine } from '../../actors/coordinator/ports/keys.ts';
import { Secret } from '../../actors/coordinator/secret.ts';
import { coordinatorError } from '../../machines/coordinator/errors.ts';
import { latestMessage } from '../../machines/coordinator/transition.ts';

/** The size of a key's seed: 1.5 times the size of the curve's order. */
export const KEY_SEED_BYTES = 72;
const WORKLOAD_SECRET_BYTES = 32;
/** A serial number must be positive and at most 20 octets (RFC 5280 §4.1.2.2). */
const SERIAL_BYTES = 16;

/** Derives bytes for one purpose with HKDF-SHA-256 (RFC 5869). */
const derive = (
  { seed, salt }: { readonly seed: Secret; readonly salt: Secret },
  bytes: number,
  purpose: SeedPurpose,
  id = '',
): Buffer =>
  Buffer.from(hkdfSync('sha256', seed.reveal(), salt.reveal(), seedLabel(purpose, id), bytes));

/**
 * Creates the engine for a 64-byte seed and a 32-byte salt. Throws
 * MESH_ERR_COORDINATOR_SEED_MALFORMED for other lengths.
 */
export function createSeedEngine(seed: Secret, salt: Secret): SeedEngine {
  if (seed.length !== SEED_BYTES || salt.length !== SALT_BYTES)
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_SEED_MALFORMED',
      `Expected a seed of ${SEED_BYTES} bytes and a salt of ${SALT_BYTES}, got ${seed.length} and ${salt.length}.`,
    );
  const keyFor = (purpose: SeedPurpose, id = ''): KeyObject =>
    deterministicKey(derive({ seed, salt }, KEY_SEED_BYTES, purpose, id));
  const signingKey = keyFor('transaction-signing-key');
  return {
    seed,
    salt,
    signingKey: createPublicKey(signingKey).export({ type: 'spki', format: 'der' }),
    rootKey: (id) => new Secret(keyFor('root-ca-key', id).export({ type: 'pkcs8', format: 'der' })),
    sign: (transition) => ({
      transition,
      signature: sign('sha384', latestMessage(transition), {
        key: signingKey,
        dsaEncoding: 'ieee-p1363',
      }).toString('hex'),
    }),
    workloadSecret: (id) =>
      new Secret(derive({ seed, salt }, WORKLOAD_SECRET_BYTES, 'workload-secret', id)),
  };
}

/**
 * Derives the root certificate's serial number, which is the same on every Coordinator with this
 * seed.
 */
export const rootSerialOf = ({ seed, salt }: Pick<SeedEngine, 'seed' | 'salt'>, id = ''): Buffer =>
  derive({ seed, salt }, SERIAL_BYTES, 'root-ca-serial', id);

/*
 * The HKDF labels of the seed engine, version 1. A label is
 *
 *     offset 0   23 bytes   "mycelium-mesh/seed/v1\0" and the length of the purpose
 *     then       purpose    ASCII
 *     then       2 bytes    length of the id, big-endian
 *     then       id         UTF-8
 *
 * Both lengths are included, so different purposes and ids never produce the same label.
 */

/** The purposes for which keys and secrets are derived. */
export const SEED_PURPOSES = [
  'root-ca-key',
  'root-ca-serial',
  'transaction-signing-key',
  'workload-secret',
  'transit-key',
] as const;

export type SeedPurpose = (typeof SEED_PURPOSES)[number];

/** The maximum size of an id in UTF-8 bytes. The manifest allows 128 characters. */
const LABEL_ID_BYTES_MAX = 1024;

const DOMAIN = Buffer.from('mycelium-mesh/seed/v1\0');

/**
 * Builds the HKDF info parameter for a purpose and id. Throws a RangeError if the id is too long.
 */
export function seedLabel(purpose: SeedPurpose, id = ''): Buffer {
  const name = Buffer.from(purpose);
  const text = Buffer.from(id);
  if (text.length > LABEL_ID_BYTES_MAX) throw new RangeError('The id of a label is too long.');
  const length = Buffer.alloc(2);
  length.writeUInt16BE(text.length);
  return Buffer.concat([DOMAIN, Buffer.of(name.length), name, length, text]);
}

/*
 * Derives deterministic P-384 keys as in c2sp.org/det-keygen (ECDSA). HMAC_DRBG with SHA-256 (SP
 * 800-90A §10.1.2) yields 48 bytes, which are the private scalar (FIPS 186-5 A.2.2). A value at or
 * above the curve's order has a probability of 2^-194, and causes an error instead of a retry.
 */

/** A shorter seed would weaken the key. */
const KEYGEN_SEED_BYTES_MIN = 16;

const PERSONALIZATION = Buffer.from('det ECDSA key gen P-384');
const SCALAR_BYTES = 48;
const POINT_BYTES = 1 + 2 * SCALAR_BYTES;

const hmac = (key: Buffer, ...parts: readonly Uint8Array[]): Buffer => {
  const mac = createHmac('sha256', key);
  for (const part of parts) mac.update(part);
  return mac.digest();
};

/** Derives the private scalar from a seed. Throws a RangeError if the seed is too short. */
export function scalarOf(seed: Uint8Array): Buffer {
  if (seed.length < KEYGEN_SEED_BYTES_MIN)
    throw new RangeError(`A key needs a seed of at least ${KEYGEN_SEED_BYTES_MIN} bytes.`);
  let key: Buffer = Buffer.alloc(32, 0);
  let value: Buffer = Buffer.alloc(32, 1);
  for (const round of [0, 1]) {
    key = hmac(key, value, Buffer.of(round), seed, PERSONALIZATION);
    value = hmac(key, value);
  }
  const first = hmac(key, value);
  return Buffer.concat([first, hmac(key, first)]).subarray(0, SCALAR_BYTES);
}

/** Derives a key pair from a seed. The same seed always yields the same key. */
export function deterministicKey(seed: Uint8Array): KeyObject {
  const scalar = scalarOf(seed);
  const curve = createECDH('secp384r1');
  // OpenSSL rejects zero and any value at or above the order.
  curve.setPrivateKey(scalar);
  const point = curve.getPublicKey();
  if (point.length !== POINT_BYTES)
    throw new RangeError('The public key point has the wrong length.');
  const [x, y] = [point.subarray(1, 1 + SCALAR_BYTES), point.subarray(1 + SCALAR_BYTES)];
  return createPrivateKey({
    format: 'jwk',
    key: {
      kty: 'EC',
      crv: 'P-384',
      d: scalar.toString('base64url'),
      x: x.toString('base64url'),
      y: y.toString('base64url'),
    },
  });
}
