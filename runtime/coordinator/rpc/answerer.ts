/**
 * One-way attestation: an unattested client asks a Coordinator for evidence that is bound to their
 * TLS session.
 */
import { randomBytes } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type {
  Evidence,
  Issuer,
  ProvenIdentity,
  Validator,
} from '../../../actors/coordinator/ports/attestation.ts';
import { NONCE_BYTES } from '../attested-tls/limits.ts';
import { answererKeysOf, reportDataOf } from '../attested-tls/exchange.ts';
import { transportError } from '../attested-tls/errors.ts';

/** Evidence and the nonce that its issuer added. */
interface EvidenceResponse extends Evidence {
  readonly nonce: Uint8Array;
}

/**
 * Issues evidence for one connection. Rejects with MESH_ERR_TRANSPORT_NONCE if the nonce has the
 * wrong length.
 */
export type Answerer = (
  nonce: Uint8Array,
  signal: AbortSignal,
  accepted?: readonly string[],
) => Promise<EvidenceResponse>;

/** Call this before HTTP/2 takes over the socket. */
export function createAnswerer(
  socket: TLSSocket,
  { issuer, publicKey }: { readonly issuer: Issuer; readonly publicKey: Uint8Array },
): Answerer {
  const exported = answererKeysOf(socket);
  return async (peerNonce, signal, accepted) => {
    checkNonce(peerNonce);
    const ownNonce = randomBytes(NONCE_BYTES);
    const end = { role: 'answerer', ownNonce, peerNonce, ownPublicKey: publicKey } as const;
    const evidence = await issuer.issue(reportDataOf(exported, end), signal, accepted);
    return { ...evidence, nonce: ownNonce };
  };
}

/** The client's side of one connection. */
export interface EvidenceChallenge {
  readonly nonce: Uint8Array;
  /**
   * Returns the identity that the answer proves. Rejects like `Validator.validate`, or with
   * MESH_ERR_TRANSPORT_NONCE.
   */
  appraise(
    response: EvidenceResponse,
    validator: Validator,
    signal: AbortSignal,
  ): Promise<ProvenIdentity>;
}

/** Call this before HTTP/2 takes over the socket. `publicKey` is the server's key. */
export function createChallenge(socket: TLSSocket, publicKey: Uint8Array): EvidenceChallenge {
  const exported = answererKeysOf(socket);
  const nonce = randomBytes(NONCE_BYTES);
  return {
    nonce,
    appraise: async (response, validator, signal) => {
      checkNonce(response.nonce);
      const reportData = reportDataOf(exported, {
        role: 'answerer',
        ownNonce: response.nonce,
        peerNonce: nonce,
        ownPublicKey: publicKey,
      });
      return validator.validate(response, reportData, signal);
    },
  };
}

function checkNonce({ length }: Uint8Array): void {
  if (length === NONCE_BYTES) return;
  throw transportError(
    'MESH_ERR_TRANSPORT_NONCE',
    `Invalid nonce: expected ${NONCE_BYTES} bytes, got ${length}.`,
    { hint: 'Send 32 fresh random bytes.' },
  );
}
