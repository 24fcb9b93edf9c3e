import { errorsOf } from '../../../machines/kernel/coded-error.ts';
import { OLDEST_RELEASE } from '../oldest-release.ts';

/** Errors in the communication between the `mesh` command and a running mesh. */
export const CONTROL_ERRORS = {
  MESH_ERR_CONTROL_UNREACHABLE: {
    retryable: true,
    hint: 'Start the mesh with `mesh up`, or specify its state directory with --home or MESH_HOME.',
    explain:
      'Nothing is listening on the control socket `mesh.sock` in the state directory. ENOENT means ' +
      'that no mesh is running there. ECONNREFUSED means that it exited without removing its socket. ' +
      'EACCES means that it belongs to another user.',
  },
  MESH_ERR_CONTROL_ALREADY_RUNNING: {
    hint: 'Use the running mesh (`mesh run APP SOURCE`), stop it first, or choose another state directory with --home.',
    explain:
      'Only one mesh can run in a state directory, and a running process holds the lock on ' +
      '`mesh.lock` or is listening on the control socket. The lock is released when that process ' +
      'exits for any reason.',
  },
  MESH_ERR_CONTROL_TOO_OLD: {
    hint: `Upgrade to ${OLDEST_RELEASE} first, or stop the mesh and start this version.`,
    explain:
      `A running mesh, or the \`mesh\` on a server, is older than ${OLDEST_RELEASE}, so this version can ` +
      'neither use it nor replace it without downtime. Once the old mesh is stopped, this version ' +
      'opens its state directory, whichever release wrote it. A gossip command is also refused beside a ' +
      `mesh of ${OLDEST_RELEASE} that runs no peer, because it would convert that mesh's messages.`,
  },
  MESH_ERR_CONTROL_HOME_UNUSABLE: {
    hint: 'Make the state directory writable for this user, or choose another one with --home.',
    explain:
      'The state directory cannot be created, opened or written. It is a file, it belongs to ' +
      'another user, or its file system is read-only or full. The cause contains the system error.',
  },
  MESH_ERR_CONTROL_COPY: {
    hint: 'Fix the problem in the message, then start the mesh again.',
    explain:
      "The state directory is a copy, and running it would use the original's resources: its app data, " +
      'which is stored outside the state directory, or its identity in a multi-server mesh.',
  },
  MESH_ERR_CONTROL_TIMED_OUT: {
    retryable: true,
    hint: "Check `mesh tree` and the mesh's log, then try again.",
    explain:
      'The mesh received the request but did not respond in time. The request may still complete, ' +
      'so check `mesh status APP` before you repeat it.',
  },
  MESH_ERR_CONTROL_DISCONNECTED: {
    retryable: true,
    hint: 'Check with `mesh ps` whether the mesh is still running, then try again.',
    explain:
      'The connection closed before the response was complete, usually because the mesh was ' +
      'stopped or killed. A deployment in progress resumes when a mesh is started again in ' +
      'the same state directory.',
  },
  MESH_ERR_CONTROL_INVALID_REQUEST: {
    hint: 'Correct the arguments named in the message.',
    explain:
      'The mesh refused the request: a field is missing, unknown or out of range. Nothing was ' +
      'changed. This also happens when the command is newer than the running mesh.',
  },
  MESH_ERR_CONTROL_BODY_TOO_LARGE: {
    hint: 'Send a smaller request.',
    explain: 'Requests to the control socket are limited to 1 MiB.',
  },
  MESH_ERR_CONTROL_UNKNOWN_ROUTE: {
    hint: 'Use the same version of `mesh` for the command and for the running mesh.',
    explain:
      'The mesh does not support this operation, usually because the command and the running ' +
      'mesh have different versions.',
  },
  MESH_ERR_CONTROL_BAD_RESPONSE: {
    hint: 'Use the same version of `mesh` for the command and for the running mesh.',
    explain:
      'The response on the control socket was not valid JSON, or was too large. Usually the ' +
      'command and the running mesh have different versions.',
  },
  MESH_ERR_CONTROL_ADMIN_PORT: {
    hint: 'Choose another --admin-port, or 0 for any free port.',
    explain:
      'The port for /metrics, /livez and /readyz is in use, or this user may not listen on ' +
      'it. The mesh does not start, so that missing metrics do not go unnoticed.',
  },
  MESH_ERR_CONTROL_INTERNAL: {
    hint: "Find the error in the mesh's log, and report it as a bug.",
    explain:
      'The request failed with an unexpected error, which is a bug in Mesh. The log contains ' +
      'the stack trace.',
  },
} as const;

/** Creates a control socket error. */
export const controlError = errorsOf(CONTROL_ERRORS);
