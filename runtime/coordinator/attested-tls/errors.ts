import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors in establishing an attested connection. */
export const TRANSPORT_ERRORS = {
  MESH_ERR_TRANSPORT_LISTEN: {
    retryable: true,
    hint: 'Free the port, or choose another one.',
    explain: 'The listener for attested connections could not be opened; the cause says why.',
  },
  MESH_ERR_TRANSPORT_CONNECT: {
    retryable: true,
    hint: 'Check the address, and that a Coordinator is running there.',
    explain: 'The connection failed; the cause has the error of the system.',
  },
  MESH_ERR_TRANSPORT_TLS: {
    hint: 'Speak TLS 1.3 with the application protocol of an attested connection.',
    explain:
      'The TLS handshake failed: an older version, no common application protocol, a key of an ' +
      'unknown kind, a resumed session, or bytes that are no TLS.',
  },
  MESH_ERR_TRANSPORT_CERTIFICATE: {
    hint: 'Show a certificate in the TLS handshake; a self-signed one will do.',
    explain:
      'Evidence is bound to the TLS key of who gives it. The other end showed no certificate, so ' +
      'there is no key to bind to, or one with a key that is neither of P-256, P-384 nor Ed25519.',
  },
  MESH_ERR_TRANSPORT_FRAME: {
    hint: 'Use a client and a server of the same version of this program.',
    explain:
      'The two sides exchange a few frames between the TLS handshake and the first request. ' +
      'One of them was unexpected, too long or malformed.',
  },
  MESH_ERR_TRANSPORT_NONCE: {
    hint: 'Do not trust the peer: somebody is reflecting messages.',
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
