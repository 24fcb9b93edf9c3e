import { errorsOf, type ErrorTable } from '../kernel/coded-error.ts';

/** Errors of instances and rollouts. */
export const WORKLOAD_ERRORS = {
  MESH_ERR_INSTANCE_EXITED: {
    hint: 'Check its log with `mesh logs APP`. The app must keep running and listen on $PORT.',
    explain:
      "An instance's process exited unexpectedly, either before it was ready or while serving. The message has the exit code or signal. A program that daemonises looks the same, so run it in the foreground.",
  },
  MESH_ERR_INSTANCE_GONE: {
    hint: 'Nothing to do: the agent starts a new instance.',
    explain:
      "An instance's process exited while the runtime was not running, so it could not be adopted after the restart.",
  },
  MESH_ERR_INSTANCE_FAILED: {
    hint: 'Read the message, then the log of the runtime.',
    explain: 'Launching an instance failed with an unexpected error.',
  },
  MESH_ERR_INSTANCE_PREPARE_TIMEOUT: {
    retryable: true,
    hint: 'Check the load and the free space of the disk that holds MESH_HOME.',
    explain: 'Verifying and unpacking the package took longer than 120 seconds.',
  },
  MESH_ERR_INSTANCE_SPAWN_TIMEOUT: {
    retryable: true,
    hint: "Check the server's memory and process limits.",
    explain: 'Starting the process took longer than 15 seconds.',
  },
  MESH_ERR_INSTANCE_NOT_HEALTHY: {
    hint: 'Make the app listen on 127.0.0.1:$PORT and return 2xx on its health path, or raise health.startTimeoutMs.',
    explain:
      'The process is running but did not pass a health check within health.startTimeoutMs. `lastProbe` has the result of the last check. A web app passes with a 2xx status, or with any status below 500 if its health path is `/`. Other apps pass by accepting connections.',
  },
  MESH_ERR_INSTANCE_PORT_HIJACKED: {
    retryable: true,
    hint: 'Find the process that took the port with `ss -ltnp`, then deploy again.',
    explain:
      'The health check succeeded, but the port belongs to a process outside the instance. The response says nothing about the instance, so the launch failed.',
  },
  MESH_ERR_INSTANCE_PORT_EXPOSED: {
    hint: 'Make the app listen on 127.0.0.1 instead of 0.0.0.0 or ::, on each of its ports. Or let the mesh close them: `mesh doctor` says what that needs, such as passt.',
    explain:
      "Other computers could connect to the app's own port, past HTTPS, the proxy's limits, edge.basicAuth and edge.allowFrom. The mesh could not give the instance its own network namespace, so it stopped the instance. An app without a password or allowed addresses may be public on a fixed `port` in mesh.json.",
  },
  MESH_ERR_INSTANCE_UNHEALTHY: {
    hint: "Check the app's log. Its health check failed health.failuresMax times in a row.",
    explain:
      'A healthy instance started failing its health checks. It was stopped and is restarted with backoff.',
  },
  MESH_ERR_INSTANCE_SILENT: {
    hint: "This is a bug in the mesh. Report it with the runtime's log.",
    explain: 'A new instance neither became ready nor exited within ten minutes.',
  },
  MESH_ERR_ROLLOUT_TIMEOUT: {
    retryable: true,
    hint: 'Run `mesh tree` to check that the agents are running.',
    explain: 'The deployment made no progress for ten minutes, so it was rolled back.',
  },
} as const satisfies ErrorTable;

/** The code with which an app's keyed actors refuse a release. It is listed with their errors. */
export const RELEASE_REFUSED = 'MESH_ERR_CLUSTER_RELEASE_REFUSED';

export const workloadError = errorsOf(WORKLOAD_ERRORS);
