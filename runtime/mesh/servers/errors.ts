import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** Errors of a multi-server mesh. */
export const MACHINE_ERRORS = {
  MESH_ERR_MACHINE_JOIN: {
    hint: 'Print a new invitation with `mesh invite` on a machine of the mesh, and use that one.',
    explain:
      'This machine could not join the mesh. The message says why: the invitation was used before or is ' +
      'older than an hour, no machine that it names answered, another machine has the same name, or the ' +
      'others cannot connect to this one. Nothing was changed.',
  },
  MESH_ERR_MACHINE_ALONE: {
    hint: 'Start the mesh with `mesh up --address ADDRESS`, where ADDRESS is one that others can reach.',
    explain:
      'This mesh runs on one machine and cannot take in others, because it was not told at which address ' +
      'they can reach it. Its apps and their history stay when it is started with an address.',
  },
  MESH_ERR_MACHINE_STORE: {
    hint: 'Install etcd 3.4 or newer (Debian: apt-get install etcd-server), then start the mesh again.',
    explain:
      'Several machines agree on what shall run through etcd, which `mesh up` starts on the first three of ' +
      'them. It is not installed, is too old, or ended at once; the message and the log that it names say ' +
      'which. A mesh on one machine does not need it. An etcd that is full gets room by `etcdctl compact REVISION`, ' +
      '`etcdctl defrag --cluster` and `etcdctl alarm disarm`; `etcdctl endpoint status -w json` has the revision. ' +
      'That of the mesh is at https://ADDRESS:7401, for ca.crt, machine.crt and machine.key in machine/ of the state folder.',
  },
  MESH_ERR_MACHINE_ADDRESS: {
    hint: 'Choose an address of this machine, and free the TCP ports 7400 to 7402 there.',
    explain:
      'The mesh could not listen for other machines: the address is not one of this machine, is no IP ' +
      'address, or one of the ports 7400, 7401 and 7402 is taken.',
  },
  MESH_ERR_MACHINE_VOTERS: {
    hint: 'See with `mesh node ls` which machines keep the plans.',
    explain:
      'One, three or five machines keep the plans, so that a majority of them can decide. The machine that was ' +
      'named cannot be one of them now, or is the only one that can.',
  },
  MESH_ERR_MACHINE_DATA: {
    hint: 'Move their data with `mesh data move APP MACHINE`, or remove them with `mesh rm APP --data`.',
    explain:
      'A machine cannot leave its mesh while apps keep data on it, and data that could not be moved stays where it was.',
  },
  MESH_ERR_MACHINE_UNKNOWN: {
    hint: 'List the machines with `mesh node ls`.',
    explain: 'No machine of this name belongs to the mesh, or it is alive and cannot be removed.',
  },
  MESH_ERR_MACHINE_NAME: {
    hint: 'Choose a name that `mesh node ls` does not list.',
    explain:
      'A machine could not be renamed: another machine or one of its nodes has that name, or it is no name of ' +
      'lower-case letters, digits and inner hyphens. It keeps the name that it had.',
  },
  MESH_ERR_MACHINE_SILENT: {
    retryable: true,
    hint: 'See with `mesh node ls` which machines answer.',
    explain: 'Another machine of the mesh did not answer.',
  },
  MESH_ERR_MACHINE_REFUSED: {
    retryable: true,
    hint: 'Read the reason in the message, then the log of that machine.',
    explain: 'Another machine of the mesh answered, but refused the request or failed at it.',
  },
} as const;

/** Creates an error from `MACHINE_ERRORS`. */
export const machineError = errorsOf(MACHINE_ERRORS);
