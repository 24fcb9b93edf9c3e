import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** Errors in the communication between the `mesh` command and a running mesh. */
export const CONTROL_ERRORS = {
  MESH_ERR_CONTROL_UNREACHABLE: {
    retryable: true,
    hint: 'Start the mesh with `mesh up`, or name its state folder with --home or MESH_HOME.',
    explain:
      'No mesh answers on the control socket `mesh.sock` of the state folder. ENOENT means ' +
      'that no mesh is running in this folder, ECONNREFUSED that it ended without removing ' +
      'its socket, EACCES that it belongs to another user.',
  },
  MESH_ERR_CONTROL_ALREADY_RUNNING: {
    hint: 'Use the running mesh (`mesh run APP SOURCE`), stop it first, or choose another state folder with --home.',
    explain:
      'Only one mesh can run in a state folder, and a running process holds the lock on ' +
      '`mesh.lock` or answers on the control socket. The lock is released when that process ' +
      'ends, however it ends.',
  },
  MESH_ERR_CONTROL_HOME_UNUSABLE: {
    hint: 'Make the state folder writable for this user, or choose another one with --home.',
    explain:
      'The state folder cannot be created, opened or written: it is a file, it belongs to ' +
      'another user, or its file system is read-only or full. The cause has the error of the ' +
      'system.',
  },
  MESH_ERR_CONTROL_COPY: {
    hint: 'Do what the message says, then start the mesh again.',
    explain:
      'The state folder was copied, and the copy would touch what belongs to its original: the data of apps, ' +
      'which lies outside of the state folder, or the name of a machine among several.',
  },
  MESH_ERR_CONTROL_TIMED_OUT: {
    retryable: true,
    hint: 'Check `mesh tree` and the log of the mesh, then try again.',
    explain:
      'The mesh received the request and did not answer in time. The request may still be ' +
      'carried out: check `mesh status APP` before you repeat it.',
  },
  MESH_ERR_CONTROL_DISCONNECTED: {
    retryable: true,
    hint: 'Check with `mesh ps` whether the mesh is still running, then try again.',
    explain:
      'The connection broke before the answer was complete, usually because the mesh was ' +
      'stopped or killed. A deployment in progress continues when a mesh is started again in ' +
      'the same state folder.',
  },
  MESH_ERR_CONTROL_INVALID_REQUEST: {
    hint: 'Correct the arguments that the message names.',
    explain:
      'The mesh refused the request: a field is missing, unknown or out of range. Nothing was ' +
      'changed. This also happens when the command is newer than the running mesh.',
  },
  MESH_ERR_CONTROL_BODY_TOO_LARGE: {
    hint: 'Send less.',
    explain: 'A request to the control socket may have at most 1 MiB.',
  },
  MESH_ERR_CONTROL_UNKNOWN_ROUTE: {
    hint: 'Use the same version of `mesh` for the command and for the running mesh.',
    explain:
      'The mesh does not know this operation, usually because the command and the running ' +
      'mesh have different versions.',
  },
  MESH_ERR_CONTROL_BAD_RESPONSE: {
    hint: 'Use the same version of `mesh` for the command and for the running mesh.',
    explain:
      'The answer on the control socket was not valid JSON, or was too large. Usually the ' +
      'command and the running mesh have different versions.',
  },
  MESH_ERR_CONTROL_ADMIN_PORT: {
    hint: 'Choose another --admin-port, or 0 for any free port.',
    explain:
      'The port for /metrics, /livez and /readyz is in use, or this user may not listen on ' +
      'it. The mesh does not start, so that missing metrics do not go unnoticed.',
  },
  MESH_ERR_CONTROL_INTERNAL: {
    hint: 'Find the message in the log of the mesh, and report it.',
    explain:
      'The request failed with an unexpected error, which is a bug in the mesh. Its log has ' +
      'the stack.',
  },
} as const;

/** Creates a control socket error. */
export const controlError = errorsOf(CONTROL_ERRORS);
