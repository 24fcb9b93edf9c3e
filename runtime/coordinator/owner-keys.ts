/**
 * The keys of a mesh's owners, as PEM files in OpenSSL's formats. The workload owner's key (P-384)
 * sets manifests. The seed share owner's key (RSA) can recover a Coordinator.
 */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPair,
  hash,
  sign,
  verify,
  type KeyObject,
} from 'node:crypto';
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { coordinatorError } from '../../machines/coordinator/errors.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import { readKeyText, writeKeyText } from '../workload/spore/keys.fs.ts';

/** The two owner roles. */
export type Owner = 'workload-owner' | 'seed-share-owner';

/** A key pair stored in files. */
export interface OwnerKey {
  readonly keyPath: string;
  readonly publicKeyPath: string;
  /** SubjectPublicKeyInfo, DER. */
  readonly publicKey: Uint8Array;
}

/** Provides 128 bits of security (SP 800-57 part 1, table 2) and takes about 0.3 s to generate. */
const RSA_BITS = 3072;

const generate = promisify(generateKeyPair);
const GENERATE: Readonly<Record<Owner, () => Promise<{ privateKey: KeyObject }>>> = {
  'workload-owner': () => generate('ec', { namedCurve: 'P-384' }),
  'seed-share-owner': () => generate('rsa', { modulusLength: RSA_BITS }),
};
const KINDS: Readonly<Record<Owner, string>> = {
  'workload-owner': 'ec',
  'seed-share-owner': 'rsa',
};

export const ownerKeyPath = (folder: string, owner: Owner): string => join(folder, `${owner}.key`);

/**
 * Creates `OWNER.key` (0600) and `OWNER.pub` in the directory (0700). Rejects with
 * MESH_ERR_KEY_EXISTS.
 */
export async function generateOwnerKey(folder: string, owner: Owner): Promise<OwnerKey> {
  const { privateKey } = await GENERATE[owner]();
  const text = privateKey.export({ type: 'pkcs8', format: 'pem' });
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  await writeKeyText(ownerKeyPath(folder, owner), text, 0o600);
  return savePublicKey(folder, owner, privateKey);
}

/** Like `generateOwnerKey`, but keeps a private key that exists. */
export async function reuseOwnerKey(folder: string, owner: Owner): Promise<OwnerKey> {
  const keyPath = ownerKeyPath(folder, owner);
  rmSync(join(folder, `${owner}.pub`), { force: true });
  if (!existsSync(keyPath)) return generateOwnerKey(folder, owner);
  return savePublicKey(folder, owner, readOwnerKey(keyPath, owner));
}

async function savePublicKey(folder: string, owner: Owner, key: KeyObject): Promise<OwnerKey> {
  const publicKeyPath = join(folder, `${owner}.pub`);
  const text = createPublicKey(key).export({ type: 'spki', format: 'pem' });
  await writeKeyText(publicKeyPath, text, 0o644);
  return { keyPath: ownerKeyPath(folder, owner), publicKeyPath, publicKey: publicBytesOf(key) };
}

/**
 * Reads an owner's private key. Throws MESH_ERR_KEY_UNREADABLE, _EXPOSED, or _MALFORMED for the
 * wrong key type.
 */
export function readOwnerKey(path: string, owner: Owner): KeyObject {
  if (!existsSync(path))
    throw sporeError('MESH_ERR_KEY_UNREADABLE', `The key file ${path} does not exist.`, {
      hint:
        owner === 'seed-share-owner'
          ? 'Specify the key with --key. If it is lost, create a new one while a Coordinator is ready: `mesh coordinator add-owner seed-share --set`.'
          : "Specify a workload owner's key with --key.",
    });
  const key = tryKey(readKeyText(path, true));
  if (key?.asymmetricKeyType === KINDS[owner]) return key;
  throw sporeError(
    'MESH_ERR_KEY_MALFORMED',
    `${path} is not a PEM file with one ${KINDS[owner].toUpperCase()} private key.`,
    { hint: `Use the ${owner.replaceAll('-', ' ')}'s key that \`init\` created.` },
  );
}

function tryKey(pem: string): KeyObject | undefined {
  try {
    return createPrivateKey(pem);
  } catch {
    // Drop OpenSSL's message, which could quote the file.
    return undefined;
  }
}

/** Returns the SubjectPublicKeyInfo for a private key. */
export const publicBytesOf = (key: KeyObject): Uint8Array =>
  createPublicKey(key).export({ type: 'spki', format: 'der' });

/*
 * Offline signing of a manifest. The signature binds the manifest to the transition that it replaces,
 * so it is valid for only one update:
 *
 *     "mycelium-mesh/set-manifest/v1\0" ‖ previous transition, 32 bytes, zeros for none ‖ SHA-256(manifest)
 */

const DOMAIN = Buffer.from('mycelium-mesh/set-manifest/v1\0');
const DIGEST_BYTES = 32;

/** The data that an owner signs. */
export interface SignedSet {
  readonly manifest: Uint8Array;
  /** The previous transition's 32 bytes, or empty for the first manifest. */
  readonly previous: Uint8Array;
}

/** An owner's public key and signature. */
export interface OwnerSignature {
  /** SubjectPublicKeyInfo, DER. */
  readonly ownerKey: Uint8Array;
  readonly ownerSignature: Uint8Array;
}

const messageOf = ({ manifest, previous }: SignedSet): Buffer =>
  Buffer.concat([
    DOMAIN,
    previous.length === 0 ? Buffer.alloc(DIGEST_BYTES) : previous,
    hash('sha256', manifest, 'buffer'),
  ]);

/** Ed25519 does its own hashing. The owner keys that `init` creates are P-384. */
const hashFor = ({ asymmetricKeyType }: KeyObject): string | null =>
  asymmetricKeyType === 'ed25519' ? null : 'sha384';

/** Signs a manifest update with a workload owner's private key. */
export const signSet = (key: KeyObject, set: SignedSet): OwnerSignature => ({
  ownerKey: publicBytesOf(key),
  ownerSignature: sign(hashFor(key), messageOf(set), key),
});

/**
 * Verifies the signature and returns the signer's key. Throws MESH_ERR_COORDINATOR_NOT_OWNER if it
 * does not match.
 */
export function signerOf(set: SignedSet, { ownerKey, ownerSignature }: OwnerSignature): Uint8Array {
  try {
    const key = createPublicKey({ key: Buffer.from(ownerKey), type: 'spki', format: 'der' });
    const isKnown = key.asymmetricKeyType === 'ed25519' || key.asymmetricKeyType === 'ec';
    if (isKnown && verify(hashFor(key), messageOf(set), key, ownerSignature)) return ownerKey;
  } catch {
    // An invalid key is reported below as an invalid signature.
  }
  throw coordinatorError(
    'MESH_ERR_COORDINATOR_NOT_OWNER',
    'The signature does not match this manifest and transition.',
    { hint: 'Sign it again: `mesh coordinator set-manifest FILE --prepare`, then `sign`.' },
  );
}
