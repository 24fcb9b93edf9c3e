import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of the RPC layer, as opposed to errors of the called method. */
export const RPC_ERRORS = {
  MESH_ERR_RPC_UNATTESTED: {
    hint: 'Call it on an attested connection, as MeshApiClient of this package does.',
    explain:
      'MeshAPI answers depending on what the client has proved about itself, so it needs an ' +
      'attested connection. Plain TLS connections can use UserAPI only.',
  },
  MESH_ERR_RPC_TOO_LARGE: {
    hint: 'Send less data; the documentation of the service has the limits.',
    explain: 'A request or an answer is larger than this service allows.',
  },
  MESH_ERR_RPC_DEADLINE: {
    retryable: true,
    hint: 'Try again, with a longer deadline if the work needs it.',
    explain: 'The server did not answer the call before its deadline.',
  },
  MESH_ERR_RPC_UNAVAILABLE: {
    retryable: true,
    hint: 'Connect again.',
    explain:
      'The connection ended before the answer: the server is stopping, or its state changed ' +
      'and it closed all earlier connections.',
  },
  MESH_ERR_RPC_PROTOCOL: {
    hint: 'Use the same version of this program on both sides.',
    explain:
      'The other side does not speak gRPC, does not know the method, or could not read the ' +
      'message.',
  },
  MESH_ERR_RPC_INTERNAL: {
    hint: 'Look at the log of the server, and report it.',
    explain: 'The call failed on the server with an unexpected error. Its log has the details.',
  },
} as const satisfies ErrorTable;

/** Creates an RPC error. */
export const rpcError = errorsOf(RPC_ERRORS);
