/**
 * Converts between coded errors and gRPC statuses. The error code is sent unchanged in the status
 * details.
 */
import { Code, ConnectError } from '@connectrpc/connect';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { rpcError } from './errors.ts';
import { ErrorDetailSchema } from './generated/error-detail.ts';

/**
 * The status for each code, for generic gRPC clients. Other codes map to `unavailable` if they are
 * retryable, and to `failed_precondition` otherwise.
 */
const STATUS: Readonly<Record<string, Code>> = {
  MESH_ERR_RPC_UNATTESTED: Code.Unauthenticated,
  MESH_ERR_RPC_TOO_LARGE: Code.ResourceExhausted,
  MESH_ERR_RPC_DEADLINE: Code.DeadlineExceeded,
  MESH_ERR_RPC_INTERNAL: Code.Internal,
  MESH_ERR_COORDINATOR_MANIFEST_INVALID: Code.InvalidArgument,
  MESH_ERR_COORDINATOR_MANIFEST_CONFLICT: Code.Aborted,
  MESH_ERR_COORDINATOR_IDEMPOTENCY_KEY: Code.InvalidArgument,
  MESH_ERR_COORDINATOR_SEED_MALFORMED: Code.InvalidArgument,
  MESH_ERR_COORDINATOR_WRONG_SEED: Code.InvalidArgument,
  MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED: Code.InvalidArgument,
  MESH_ERR_COORDINATOR_NOT_OWNER: Code.PermissionDenied,
  MESH_ERR_COORDINATOR_NOT_AUTHORISED: Code.PermissionDenied,
  MESH_ERR_COORDINATOR_NOT_SEED_OWNER: Code.PermissionDenied,
  MESH_ERR_COORDINATOR_NEEDS_RECOVERY: Code.FailedPrecondition,
};

/** The codes for statuses without details, which come from the gRPC library or the network. */
const CODES = {
  [Code.DeadlineExceeded]: 'MESH_ERR_RPC_DEADLINE',
  [Code.ResourceExhausted]: 'MESH_ERR_RPC_TOO_LARGE',
  [Code.Unavailable]: 'MESH_ERR_RPC_UNAVAILABLE',
  [Code.Canceled]: 'MESH_ERR_RPC_UNAVAILABLE',
  [Code.Aborted]: 'MESH_ERR_RPC_UNAVAILABLE',
  [Code.Internal]: 'MESH_ERR_RPC_INTERNAL',
} as const;

/** The maximum length of an error message sent to a client. */
const MESSAGE_CHARS_MAX = 2048;

/**
 * Converts an error for the client. An uncoded error becomes MESH_ERR_RPC_INTERNAL, without its
 * details.
 */
export function toStatus(error: unknown): ConnectError {
  if (error instanceof ConnectError) return error;
  const coded =
    error instanceof CodedError
      ? error
      : rpcError('MESH_ERR_RPC_INTERNAL', 'The call failed with an internal server error.');
  const status =
    STATUS[coded.code] ?? (coded.retryable ? Code.Unavailable : Code.FailedPrecondition);
  const { code, hint, retryable, retryAfterMs } = coded;
  const value = { code, hint, retryable, ...(retryAfterMs !== undefined && { retryAfterMs }) };
  return new ConnectError(
    coded.message.slice(0, MESSAGE_CHARS_MAX),
    status,
    undefined,
    [{ desc: ErrorDetailSchema, value }],
    error,
  );
}

/** Restores the server's coded error, or returns MESH_ERR_RPC_* if the status has no details. */
export function fromStatus(thrown: unknown, method: string): CodedError {
  if (thrown instanceof CodedError) return thrown;
  const status = ConnectError.from(thrown);
  const [detail] = status.findDetails(ErrorDetailSchema);
  if (detail !== undefined && /^MESH_ERR_[A-Z0-9_]{1,64}$/.test(detail.code))
    return CodedError.fromJSON({
      code: detail.code,
      message: status.rawMessage,
      hint: detail.hint,
      ...(detail.retryable && { retryable: true }),
      ...(detail.retryAfterMs !== undefined && { retryAfterMs: detail.retryAfterMs }),
    });
  const code = CODES[status.code as keyof typeof CODES] ?? 'MESH_ERR_RPC_PROTOCOL';
  return rpcError(code, `The call to ${method} failed: ${Code[status.code]}.`, { cause: thrown });
}
