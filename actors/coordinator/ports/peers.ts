import type { Digest } from '../../../machines/kernel/ids.ts';
import type { Secret } from '../secret.ts';
import type { ProvenIdentity, Validator } from './attestation.ts';

/** Lists the other Coordinators. */
export interface PeerDirectory {
  /**
   * Names of the other Coordinators that report being ready. Rejects if the directory is
   * unavailable.
   */
  peers(signal: AbortSignal): Promise<readonly string[]>;
}

/** The state that a peer hands over. */
export interface RecoverResponse {
  readonly seed: Secret;
  readonly salt: Secret;
  /** PKCS #8. */
  readonly meshKey: Secret;
  readonly transition: Digest;
  readonly generation: number;
}

/** How a peer is authorised before it is asked. */
interface PeerAppraisal {
  /** From the manifest of the unverified state. */
  readonly validator: Validator;
  /**
   * Throws MESH_ERR_COORDINATOR_NOT_AUTHORISED unless the manifest gives the peer the coordinator
   * role.
   */
  authorise(proven: ProvenIdentity): void;
}

/** Asks a peer for its state. */
export interface RecoveryTransport {
  /**
   * Performs the mutual attested handshake, calls `authorise` with the peer's identity, and
   * exchanges RecoverRequest and RecoverResponse. Rejects with the peer's or the handshake's coded
   * error. Honours the signal.
   */
  recover(peer: string, appraisal: PeerAppraisal, signal: AbortSignal): Promise<RecoverResponse>;
}
