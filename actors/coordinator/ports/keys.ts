import type { Digest } from '../../../machines/kernel/ids.ts';
import type { LatestRecord } from '../../../machines/coordinator/transition.ts';
import type { Secret } from '../secret.ts';

export const SEED_BYTES = 64;
export const SALT_BYTES = 32;

/**
 * Derives all keys from one seed and salt, with the same results on every Coordinator. Each purpose
 * and each ID has its own derivation label.
 */
export interface SeedEngine {
  /** The seed and salt let a peer or a share owner rebuild this engine. */
  readonly seed: Secret;
  readonly salt: Secret;
  /** SubjectPublicKeyInfo of the key that signs latest transitions. */
  readonly signingKey: Uint8Array;
  /** PKCS #8 of the P-384 key of the root with that id; default: the first root. */
  rootKey(id?: string): Secret;
  /** Signs a transition. Signing twice gives two different valid signatures. */
  sign(transition: Digest): LatestRecord;
  /** Derives the 32-byte secret for a `workloadSecretId`. It is the same after every recovery. */
  workloadSecret(id: string): Secret;
}

/** A seed and its salt, sealed for one owner. */
export interface SealedShare {
  /** The owner's key as the manifest has it: SubjectPublicKeyInfo, base64. */
  readonly owner: string;
  /** RSA-OAEP with SHA-256 over seed ‖ salt, base64. */
  readonly ciphertext: string;
}

/** Creates keys and verifies signatures. Performs no I/O. */
export interface Keyring {
  digest(bytes: Uint8Array): Digest;
  /** A new random seed and salt. */
  createSeed(): SeedEngine;
  /** Throws MESH_ERR_COORDINATOR_SEED_MALFORMED unless the seed is 64 bytes and the salt 32. */
  engineOf(seed: Secret, salt: Secret): SeedEngine;
  /** A new random P-384 key, PKCS #8. */
  createMeshKey(): Secret;
  /** Derives the key of a later transition from an earlier key. The seed does not reveal it. */
  nextMeshKey(previous: Secret, transition: Digest): Secret;
  /** Whether the key of that SubjectPublicKeyInfo signed the record. */
  isSignedBy(signingKey: Uint8Array, record: LatestRecord): boolean;
  /**
   * Encrypts the seed for each owner. Throws MESH_ERR_COORDINATOR_MANIFEST_INVALID unless every key
   * is an RSA key of 2048 to 8192 bits.
   */
  sealShares(engine: SeedEngine, owners: readonly string[]): readonly SealedShare[];
}
