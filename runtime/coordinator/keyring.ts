import {
  constants,
  createPublicKey,
  generateKeyPairSync,
  hash,
  hkdfSync,
  publicEncrypt,
  randomBytes,
  verify,
  privateDecrypt,
  type KeyObject,
} from 'node:crypto';
import {
  SALT_BYTES,
  SEED_BYTES,
  type Keyring,
  type SealedShare,
  type SeedEngine,
} from '../../actors/coordinator/ports/keys.ts';
import { Secret } from '../../actors/coordinator/secret.ts';
import { coordinatorError } from '../../machines/coordinator/errors.ts';
import { latestMessage, type LatestRecord } from '../../machines/coordinator/transition.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { createSeedEngine, deterministicKey, KEY_SEED_BYTES } from './seed-engine.ts';

/**
 * The allowed RSA sizes for a seed share owner. Smaller keys are weak, and larger ones are slow
 * enough for a denial of service.
 */
const RSA_BITS = { least: 2048, most: 8192 };
/** The OAEP label, so that no other ciphertext for the same key can pass as a share. */
const SHARE_LABEL = Buffer.from('mycelium-mesh/seed-share/v1');
const NEXT_KEY_LABEL = 'mycelium-mesh/next-mesh-key/v1';
const P384 = 'secp384r1';

/** The RSA-OAEP options for sealing and opening a share. */
export const SHARE_SEALING = {
  padding: constants.RSA_PKCS1_OAEP_PADDING,
  oaepHash: 'sha256',
  oaepLabel: SHARE_LABEL,
} as const;

/** The `Keyring` implementation that uses Node's OpenSSL. */
export const nodeKeyring: Keyring = {
  digest: (bytes) => hash('sha256', bytes) as Digest,
  createSeed: () =>
    createSeedEngine(new Secret(randomBytes(SEED_BYTES)), new Secret(randomBytes(SALT_BYTES))),
  engineOf: createSeedEngine,
  createMeshKey: () => {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: P384 });
    return new Secret(privateKey.export({ type: 'pkcs8', format: 'der' }));
  },
  nextMeshKey: (previous, transition) => {
    const seed = hkdfSync('sha256', previous.reveal(), transition, NEXT_KEY_LABEL, KEY_SEED_BYTES);
    return new Secret(deterministicKey(Buffer.from(seed)).export({ type: 'pkcs8', format: 'der' }));
  },
  isSignedBy,
  sealShares,
};

function isSignedBy(signingKey: Uint8Array, { transition, signature }: LatestRecord): boolean {
  const key = publicKeyOf(signingKey);
  if (key?.asymmetricKeyDetails?.namedCurve !== P384) return false;
  return verify(
    'sha384',
    latestMessage(transition),
    { key, dsaEncoding: 'ieee-p1363' },
    Buffer.from(signature, 'hex'),
  );
}

function publicKeyOf(spki: Uint8Array): KeyObject | undefined {
  try {
    return createPublicKey({ key: Buffer.from(spki), type: 'spki', format: 'der' });
  } catch {
    // Both callers treat an invalid key as a failure.
    return undefined;
  }
}

function sealShares(engine: SeedEngine, owners: readonly string[]): readonly SealedShare[] {
  const plain = Buffer.concat([engine.seed.reveal(), engine.salt.reveal()]);
  try {
    return owners.map((owner, index) => ({ owner, ciphertext: seal(owner, index, plain) }));
  } finally {
    plain.fill(0);
  }
}

function seal(owner: string, index: number, plain: Buffer): string {
  const key = publicKeyOf(Buffer.from(owner, 'base64'));
  const bits = key?.asymmetricKeyDetails?.modulusLength ?? 0;
  if (key?.asymmetricKeyType !== 'rsa' || bits < RSA_BITS.least || bits > RSA_BITS.most)
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
      `seedShareOwnerKeys.${index} must be an RSA key of ${RSA_BITS.least} to ${RSA_BITS.most} bits.`,
    );
  return publicEncrypt({ key, ...SHARE_SEALING }, plain).toString('base64');
}

/** The decrypted contents of a share. */
export interface OpenedShare {
  readonly seed: Secret;
  readonly salt: Secret;
}

/**
 * Decrypts a share with its owner's RSA key. Throws MESH_ERR_COORDINATOR_SEED_MALFORMED if the key
 * is wrong or the data is not a share.
 */
export function openShare(ciphertext: Uint8Array, ownerKey: KeyObject): OpenedShare {
  const plain = decrypted(ciphertext, ownerKey);
  if (plain.length !== SEED_BYTES + SALT_BYTES)
    throw shareError(`expected ${SEED_BYTES + SALT_BYTES} decrypted bytes, got ${plain.length}`);
  const opened = {
    seed: new Secret(plain.subarray(0, SEED_BYTES)),
    salt: new Secret(plain.subarray(SEED_BYTES)),
  };
  plain.fill(0);
  return opened;
}

function decrypted(ciphertext: Uint8Array, ownerKey: KeyObject): Buffer {
  try {
    return privateDecrypt({ key: ownerKey, ...SHARE_SEALING }, ciphertext);
  } catch {
    // OpenSSL's error has no further detail.
    throw shareError('it cannot be decrypted with this key');
  }
}

const shareError = (found: string): Error =>
  coordinatorError('MESH_ERR_COORDINATOR_SEED_MALFORMED', `Cannot open the seed share: ${found}.`, {
    hint: 'Use a share and a key that belong to the same owner of this mesh.',
  });
