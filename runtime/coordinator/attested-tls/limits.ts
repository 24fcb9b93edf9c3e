import { EVIDENCE_BYTES_MAX } from '../../../machines/coordinator/evidence.ts';

/** The ALPN protocol (RFC 7301) of a connection that starts with mutual attestation. */
export const ATTESTED_PROTOCOL = 'mycelium-mesh-attested/1';
/** The ALPN protocol of an unattested connection, which starts HTTP/2 immediately. */
export const PLAIN_PROTOCOL = 'h2';

/** The size of each side's nonce. It equals a SHA-256, so collisions do not occur in practice. */
export const NONCE_BYTES = 32;
/** The size limit of a dotted OID. The longest in use has 43 bytes. */
export const OID_BYTES_MAX = 64;
/** The largest frame payload: the evidence, its type and the type's length. */
export const FRAME_BYTES_MAX = EVIDENCE_BYTES_MAX + OID_BYTES_MAX + 1;
/** The size limit of an error code. */
export const CODE_BYTES_MAX = 64;

/** A listener's limits. */
export interface ListenerLimits {
  /** The timeout from accepting a socket to completing attestation, in milliseconds. */
  readonly handshakeTimeoutMs: number;
  /** The maximum number of connections awaiting attestation. One more closes the oldest. */
  readonly pendingMax: number;
  /** The maximum number of connections. Further ones are not accepted. */
  readonly connectionsMax: number;
}

/**
 * The timeout allows ten intercontinental round trips and a slow verifier. The sockets and TLS
 * state of 256 pending connections use about 20 MiB.
 */
export const LISTENER_LIMITS: ListenerLimits = {
  handshakeTimeoutMs: 10_000,
  pendingMax: 256,
  connectionsMax: 4096,
};
