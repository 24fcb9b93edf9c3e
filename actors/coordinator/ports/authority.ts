import type { Secret } from '../secret.ts';
import type { SeedEngine } from './keys.ts';

/** The contents of a leaf certificate. */
export interface LeafRequest {
  /** SubjectPublicKeyInfo of the client's TLS key. */
  readonly publicKey: Uint8Array;
  readonly commonName: string;
  /** Hosts and addresses. */
  readonly san: readonly string[];
  /** The certificate's only URI SAN. */
  readonly spiffeId: string;
}

/** An issued leaf certificate, in DER. */
interface IssuedLeaf {
  readonly certificate: Uint8Array;
  /** Lower-case hex. */
  readonly serialNumber: string;
  readonly notAfterMs: number;
}

/**
 * The certificate authority of one state. The root key is derived from the seed, and the mesh key
 * belongs to this transition. All certificates are DER and follow a strict RFC 5280 profile.
 */
export interface CertificateAuthority {
  /** Self-signed by the seed's root key, with the same key and name for the life of the mesh. */
  readonly rootCertificate: Uint8Array;
  /**
   * The mesh key, self-signed. Trusting it accepts only certificates issued under this transition.
   */
  readonly meshCertificate: Uint8Array;
  /** The mesh key, signed by the root: second in each leaf's chain. */
  readonly intermediateCertificate: Uint8Array;
  /**
   * Issues a leaf that is valid for 24 hours and should be renewed after 12. Throws
   * MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED for a key or name outside the profile.
   */
  issue(request: LeafRequest): IssuedLeaf;
  /**
   * The authority of the same state under another root. It uses a different mesh key; otherwise a
   * leaf from the old root would verify against the new intermediate.
   */
  under(rootId: string): CertificateAuthority;
}

/** Makes the authority of a state. */
export interface Authorities {
  /** Throws MESH_ERR_COORDINATOR_PEER_REFUSED if the mesh key is not a P-384 key. */
  create(engine: SeedEngine, meshKey: Secret): CertificateAuthority;
}
