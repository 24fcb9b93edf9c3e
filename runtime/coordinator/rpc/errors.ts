import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of the RPC layer, as opposed to errors of the called method. */
export const RPC_ERRORS = {
  MESH_ERR_RPC_UNATTESTED: {
    hint: 'Call the method on an attested connection, as `MeshApiClient` does.',
    explain:
      "MeshAPI responses depend on the client's attested identity, so MeshAPI needs an attested " +
      'connection. Plain TLS connections can only use UserAPI, and send a seed only to a verified Coordinator.',
  },
  MESH_ERR_RPC_TOO_LARGE: {
    hint: "Send less data. The service's documentation lists the limits.",
    explain: 'A request or response is larger than this service allows.',
  },
  MESH_ERR_RPC_DEADLINE: {
    retryable: true,
    hint: 'Try again, with a longer deadline if the work needs it.',
    explain: 'The server did not answer the call before its deadline.',
  },
  MESH_ERR_RPC_UNAVAILABLE: {
    retryable: true,
    hint: 'Reconnect and try again.',
    explain:
      'The connection closed before the response arrived. The server is stopping, or its state changed ' +
      'and it closed all earlier connections.',
  },
  MESH_ERR_RPC_PROTOCOL: {
    hint: 'Use the same version of this program on both sides.',
    explain:
      'The peer does not support gRPC, does not know the method, or could not parse the message.',
  },
  MESH_ERR_RPC_INTERNAL: {
    hint: "Check the server's log and report the error.",
    explain: 'The call failed on the server with an unexpected error. Its log has the details.',
  },
} as const satisfies ErrorTable;

/** Creates an RPC error. */
export const rpcError = errorsOf(RPC_ERRORS);
