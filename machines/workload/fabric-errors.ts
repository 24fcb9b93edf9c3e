import { errorsOf } from '../kernel/coded-error.ts';

/** Errors of the control plane (the fabric). */
export const FABRIC_ERRORS = {
  MESH_ERR_FABRIC_UNAVAILABLE: {
    retryable: true,
    hint: 'Check that the state directory exists, is writable and has free space, then try again.',
    explain:
      'The database of the mesh could not be opened, read or written: its folder is missing ' +
      'or read-only, the disk is full, or another process held the write lock for more than ' +
      'two seconds. Nothing was changed.',
  },
  MESH_ERR_FABRIC_INVALID: {
    hint: 'Correct the field that the message names.',
    explain:
      'An argument is invalid: a name that is not a DNS label, a digest that is not a ' +
      'SHA-256, a number out of range, a missing or unknown field. Nothing was changed.',
  },
  MESH_ERR_FABRIC_NAME_MISMATCH: {
    hint: 'Use the name of the package, or allow another one with `--any-name`.',
    explain:
      "The name in the package's manifest differs from the app's name. Usually one of them is " +
      'mistyped, or the digest belongs to a different service. To run one package as several ' +
      'apps, such as staging and production, use `--any-name`. Nothing was deployed.',
  },
  MESH_ERR_FABRIC_HOST_TAKEN: {
    hint: 'Choose another host or `--path`, or add `--take-host` to move it to this app.',
    explain:
      'Another app already uses this host and path. A stopped app keeps its hosts until it is ' +
      'removed. Nothing was deployed.',
  },
  MESH_ERR_FABRIC_NEEDS: {
    hint: 'Set it with `mesh env set APP NAME=VALUE` or `mesh secret set APP NAME`.',
    explain:
      'An environment variable that the manifest lists in `needs` is not set. Nothing was deployed.',
  },
  MESH_ERR_FABRIC_RELEASE: {
    hint: 'Fix the error above, then deploy again.',
    explain:
      "The new version's release command (`release` in its manifest or Procfile) failed. The " +
      'version was not deployed, and the previous one keeps running. Changes that the command ' +
      'made before it failed are not undone.',
  },
  MESH_ERR_FABRIC_JOB_RUNNING: {
    retryable: true,
    hint: "Wait for the current run to finish (see `mesh ps`), or set overlap to true in the job's settings.",
    explain:
      'Another run of the job is active, on this server or on another one, and the manifest ' +
      'does not allow runs to overlap. No run was started.',
  },
  MESH_ERR_FABRIC_JOB_TIMED_OUT: {
    hint: "Read its output with `mesh logs APP`, or raise jobTimeoutMs in the job's settings.",
    explain:
      'A job run exceeded `jobTimeoutMs` in its manifest and was stopped. The run counts as ' +
      'failed, regardless of its exit code.',
  },
  MESH_ERR_FABRIC_JOB_HISTORY: {
    hint: 'Delete the file that the message names. The job then starts a new history.',
    explain:
      'The file that lists the last runs of a job is damaged or unreadable. The job does not ' +
      'run on this server, because the mesh cannot tell which scheduled times have already run.',
  },
  MESH_ERR_FABRIC_SECRET: {
    hint: 'Restore the file `keys/secrets` in the state directory, or set the secret again.',
    explain:
      'Secrets are encrypted with a key in the state directory. That key is missing, or is not ' +
      'the one this secret was encrypted with. The app cannot start without the secret.',
  },
  MESH_ERR_FABRIC_OLDER: {
    hint: 'Roll back with `mesh rollback APP`, or deploy it anyway with `--older`.',
    explain:
      'The spore has a lower version than the last successful deployment, or the same version ' +
      'and was packed earlier. An old spore keeps its valid signature, but also its old bugs, ' +
      'so deploying it has to be explicit. Nothing was deployed.',
  },
  MESH_ERR_FABRIC_BUDGET_EXCEEDED: {
    hint: "Raise the app's budget, or ask for fewer or smaller instances.",
    explain:
      "The deployment needs at least `min` instances, and the app's budget allows fewer: " +
      'because of `maxInstances`, or of `cpuMilli` or `memoryMb` divided by what one instance ' +
      'needs. The details name the limit and how many instances it allows. Nothing was ' +
      'deployed.',
  },
  MESH_ERR_FABRIC_CAPACITY_EXCEEDED: {
    hint: 'Add a node, or ask for fewer or smaller instances.',
    explain:
      'The deployment needs at least `min` instances, but the agents do not have enough free ' +
      'capacity. The details name the exhausted resource and how many instances fit; `nodes` ' +
      'means that no agent is running. Nothing was deployed.',
  },
  MESH_ERR_FABRIC_UNKNOWN_APP: {
    hint: 'List all apps with `mesh status`.',
    explain: 'No app of this name was deployed here, or it was removed.',
  },
  MESH_ERR_FABRIC_UNKNOWN_NODE: {
    hint: 'Register the node again, and then its endpoints.',
    explain:
      'A heartbeat came from an agent that is not registered. Its lease had expired, for example ' +
      'while the server was suspended, and its instances were placed elsewhere. The agent must ' +
      'register again.',
  },
  MESH_ERR_FABRIC_UNKNOWN_INSTANCE: {
    hint: 'Nothing to do: the instance has exited.',
    explain:
      'An instance exited between its last health check and the traffic switch. No route was changed.',
  },
  MESH_ERR_FABRIC_APP_RUNNING: {
    retryable: true,
    hint: 'Stop the app, and wait for its instances to exit.',
    explain:
      'An app can be deleted only when none of its instances is left; otherwise their ' +
      'processes would run unsupervised.',
  },
  MESH_ERR_FABRIC_NO_ROLLBACK: {
    hint: 'Choose a generation from `mesh history APP`.',
    explain:
      'There is no earlier successful deployment with another digest, or the given generation ' +
      'did not succeed.',
  },
  MESH_ERR_FABRIC_FULL: {
    hint: 'Remove what is no longer used.',
    explain:
      'The mesh has reached one of its limits: 1,000 apps, 1,000 nodes, 10,000 slots, 20,000 ' +
      'instances or endpoints, 10,000 watches.',
  },
  MESH_ERR_FABRIC_CORRUPT: {
    hint: 'Restore a backup at the original path, or start with an empty state.',
    explain:
      'The database of the mesh is damaged. If this is found at the start, the file is ' +
      'renamed and kept (see the details), and the mesh starts with an empty state.',
  },
  MESH_ERR_FABRIC_SCHEMA_NEWER: {
    hint: 'Use the newer version of `mesh`, or another state directory.',
    explain: 'The database was written by a newer version of `mesh`. It was not changed.',
  },
} as const;

export const fabricError = errorsOf(FABRIC_ERRORS);

/** Commands also derive this code from a deployment's outcome. */
export const REQUEST_ERRORS = {
  MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN: {
    hint: 'See `mesh history APP` for the newer deployment.',
    explain:
      'A newer command for the same app (run, apply, rollback, stop or rm) replaced this ' +
      'one before it was complete. Its change is not in effect.',
  },
} as const;

export const requestError = errorsOf(REQUEST_ERRORS);
