import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors in establishing an attested connection. */
export const TRANSPORT_ERRORS = {
  MESH_ERR_TRANSPORT_LISTEN: {
    retryable: true,
    hint: 'Free the port, or choose another one.',
    explain:
      'The listener for attested connections could not be opened. The cause of the error gives the reason.',
  },
  MESH_ERR_TRANSPORT_CONNECT: {
    retryable: true,
    hint: 'Check the address, and that a Coordinator is running there.',
    explain: 'The connection failed. The cause of the error is the system error.',
  },
  MESH_ERR_TRANSPORT_TLS: {
    hint: 'Use TLS 1.3 with the ALPN protocol for attested connections.',
    explain:
      'The TLS handshake failed. Possible causes are an older TLS version, no common ALPN protocol, an ' +
      'unsupported key type, a resumed session, or a peer that does not use TLS.',
  },
  MESH_ERR_TRANSPORT_CERTIFICATE: {
    hint: 'Present a certificate in the TLS handshake. A self-signed certificate is enough.',
    explain:
      "Evidence is bound to its sender's TLS key. The peer presented no certificate, or its key is not " +
      'P-256, P-384 or Ed25519.',
  },
  MESH_ERR_TRANSPORT_FRAME: {
    hint: 'Use a client and a server of the same version of this program.',
    explain:
      'The two sides exchange a few frames between the TLS handshake and the first request. ' +
      'One of them was unexpected, too long or malformed.',
  },
  MESH_ERR_TRANSPORT_NONCE: {
    hint: 'Do not trust the peer. An attacker may be reflecting messages.',
    explain: "The peer sent this side's own nonce back instead of a new one.",
  },
  MESH_ERR_TRANSPORT_DEADLINE: {
    retryable: true,
    hint: 'Try again. If it happens again, check why the other side is slow.',
    explain: 'The connection was not established and attested in time.',
  },
  MESH_ERR_TRANSPORT_CLOSED: {
    retryable: true,
    hint: 'Try again, and check the log of the other side.',
    explain:
      'The other side, or the network, closed the connection before both sides were attested.',
  },
  MESH_ERR_TRANSPORT_PEER_REFUSED: {
    hint: 'Look up the code of the other side with `mesh explain CODE`.',
    explain:
      'The other side did not accept the evidence of this side, or cannot serve now. Its log ' +
      'has the details.',
  },
  MESH_ERR_TRANSPORT_BUSY: {
    retryable: true,
    hint: 'Try again. If it happens again, look for clients that connect and send nothing.',
    explain: 'Too many connections were waiting for their handshake, so the oldest one was closed.',
  },
} as const satisfies ErrorTable;

/** Creates a transport error. */
export const transportError = errorsOf(TRANSPORT_ERRORS);
