import type { AttestedClaims, Evidence } from '../../../machines/coordinator/evidence.ts';
import type { ReferenceValues } from '../../../machines/coordinator/mesh-manifest.schema.ts';

export type { Evidence } from '../../../machines/coordinator/evidence.ts';

/** The identity proved by valid evidence. */
export interface ProvenIdentity {
  /** 64 hex digits, looked up among the manifest's policies. */
  readonly identity: string;
  /** False for evidence of software only. */
  readonly isHardware: boolean;
  /** Names of the reference values that hardware evidence matched. */
  readonly measurements?: readonly string[];
  /** The evidence's claims, as plain JSON. */
  readonly attested?: AttestedClaims;
}

/** The attester's side. */
export interface Issuer {
  /** Object identifier of the evidence that it makes. */
  readonly type: string;
  /**
   * Creates fresh evidence over 64 bytes of report data, which bind it to the key, nonce and
   * session. `accepted` lists the types that the verifier supports, if known. Rejects with the
   * key's or hardware's error.
   */
  issue(
    reportData: Uint8Array,
    signal: AbortSignal,
    accepted?: readonly string[],
  ): Promise<Evidence>;
}

/** The verifier's side, for one manifest. */
export interface Validator {
  /** Object identifiers of the evidence that the manifest has reference values for. */
  readonly accepts?: readonly string[];
  /**
   * Resolves to the proven identity. Rejects with MESH_ERR_ATTEST_* if the evidence is malformed,
   * expired, not from a trusted root, does not match the reference values, or covers different
   * report data. Arbitrary input never causes any other error.
   */
  validate(
    evidence: Evidence,
    reportData: Uint8Array,
    signal: AbortSignal,
  ): Promise<ProvenIdentity>;
}

/** Makes a validator for the manifest of one state. */
export interface ValidatorSource {
  /** Cheap and synchronous, as it is called for each connection. */
  validatorFor(references: ReferenceValues): Validator;
}
