import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** Errors of a multi-server mesh. */
export const SERVER_ERRORS = {
  MESH_ERR_MACHINE_JOIN: {
    hint: 'Create a new invitation with `mesh invite` on any server of the mesh, and try again with it.',
    explain:
      'This server could not join the mesh. The message gives the reason: the invitation was already used or is ' +
      'more than an hour old, none of the servers it lists responded, another server has the same name, or the ' +
      'other servers cannot connect to this one. Nothing was changed.',
  },
  MESH_ERR_MACHINE_VERSION: {
    hint: 'Upgrade or stop the servers that the message names, then repeat this command. `mesh node ls` shows their versions.',
    explain:
      'A server can share a mesh only with servers of its own release and of the release before. Another running ' +
      'server is older, so this one did not start. After `mesh upgrade`, the previous runtime keeps serving. A ' +
      'server that was joining has become a member, and needs no new invitation.',
  },
  MESH_ERR_MACHINE_ALONE: {
    hint: 'Start the mesh with `mesh up --address ADDRESS`, using an address that the other servers can reach.',
    explain:
      'This mesh runs on a single server. Other servers cannot join, because it was started without an address at ' +
      'which they can reach it. Its apps and their history are kept when you restart it with an address.',
  },
  MESH_ERR_MACHINE_STORE: {
    hint: 'Install etcd 3.4 or newer (Debian: apt-get install etcd-server), then start the mesh again.',
    explain:
      'Multiple servers share their state through etcd, which `mesh up` starts on the first three servers. etcd is ' +
      'not installed, is too old, or exited immediately; see the message and the log that it names. A single-server ' +
      'mesh does not need etcd. If etcd is full, free up space with `etcdctl compact REVISION`, ' +
      '`etcdctl defrag --cluster` and `etcdctl alarm disarm`; `etcdctl endpoint status -w json` shows the revision. ' +
      "The mesh's etcd is at https://ADDRESS:7401. Authenticate with ca.crt, machine.crt and machine.key from machine/ in the state directory.",
  },
  MESH_ERR_MACHINE_ADDRESS: {
    hint: "Choose one of this server's IP addresses, and make sure that TCP ports 7400 to 7402 are free.",
    explain:
      'The mesh could not listen for other servers: the address is not an IP address of this server, or one of the ' +
      'ports 7400, 7401 and 7402 is in use.',
  },
  MESH_ERR_MACHINE_VOTERS: {
    hint: 'Run `mesh node ls` to see which servers are etcd members.',
    explain:
      'One, three or five servers are etcd members, so that a majority of them forms a quorum. The specified server ' +
      'cannot become a member now, or is the only server that can be one.',
  },
  MESH_ERR_MACHINE_DATA: {
    hint: 'Move the data with `mesh data move APP SERVER`, or remove the apps with `mesh rm APP --data`.',
    explain:
      'A server cannot leave its mesh while it stores app volumes. Data that could not be moved stays where it was.',
  },
  MESH_ERR_MACHINE_UNKNOWN: {
    hint: 'List the servers with `mesh node ls`.',
    explain:
      'The mesh has no server with this name, or the server is still running and cannot be removed.',
  },
  MESH_ERR_MACHINE_NAME: {
    hint: 'Choose a name that `mesh node ls` does not list.',
    explain:
      'The server could not be renamed: another server or one of its agents has that name, or the name contains ' +
      'something other than lower-case letters, digits and inner hyphens. The server keeps its old name.',
  },
  MESH_ERR_MACHINE_SILENT: {
    retryable: true,
    hint: 'Run `mesh node ls` to see which servers are reachable.',
    explain: 'Another server of the mesh did not respond.',
  },
  MESH_ERR_MACHINE_REFUSED: {
    retryable: true,
    hint: "Check the reason in the message, then that server's log.",
    explain:
      'Another server of the mesh responded, but rejected the request or failed to carry it out.',
  },
} as const;

/** Creates an error from `SERVER_ERRORS`. */
export const serverError = errorsOf(SERVER_ERRORS);

export const startOrRemoveHint = (server: string): string =>
  `Start that server. If it is permanently gone, run: mesh node rm ${server}`;

export const unreachableData = (app: string, server: string): Error =>
  serverError(
    'MESH_ERR_MACHINE_SILENT',
    `The data of ${app} is on ${server}, which is unreachable.`,
    {
      hint: startOrRemoveHint(server),
    },
  );
