import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of access control and user management. */
export const ACCESS_ERRORS = {
  MESH_ERR_ACCESS_REFUSED: {
    hint: 'List the commands you may run with `mesh --host USER@SERVER help`, or ask the administrator of this mesh.',
    explain:
      'The administrator granted this key access to specific apps with `mesh access add`. The command targets another ' +
      'app, needs a higher role, or uses an option that affects more than the app. A deployer of single apps is also ' +
      'refused on a mesh that cannot isolate apps, because their app could read its keys. Nothing was changed.',
  },
  MESH_ERR_ACCESS_UNKNOWN: {
    hint: 'List all users with `mesh access ls`.',
    explain: 'No user with that name was added to this mesh, or the user was removed.',
  },
  MESH_ERR_ACCESS_KNOWN: {
    hint: 'Change their permissions with `mesh access set NAME`, or choose another name with --name.',
    explain:
      'A user with that name already exists, with different keys or permissions. `mesh access add` never changes ' +
      'the permissions of an existing user, because different users often have key files with the same name.',
  },
  MESH_ERR_ACCESS_KEY: {
    hint: 'Ask the user for their public key: the file in ~/.ssh that ends in .pub.',
    explain:
      'Users are identified by their OpenSSH public keys, one per line. Supported types are Ed25519, ECDSA, hardware ' +
      'security keys, and RSA with at least 2,048 bits. A key created by `mesh keygen` is accepted as a signing key.',
  },
  MESH_ERR_ACCESS_KEY_TAKEN: {
    hint: 'Ask for another key, or remove the existing entry named in the message.',
    explain:
      'A key identifies one user, and sshd uses the first line of authorized_keys that contains it. If that line grants ' +
      'a shell, the key has all the permissions of the system user, regardless of `mesh access`.',
  },
  MESH_ERR_ACCESS_NOT_SHARED: {
    hint: 'Run the same command on a server that has a quorum. `mesh node ls` shows the state of the servers.',
    explain:
      'A change to users or trusted keys succeeds only once a quorum of the servers has it. This server has no quorum, ' +
      'or the mesh is not running on it. The change applies on this server, which shares it as soon as it can. Until ' +
      'then, the other servers keep the previous users and keys, and the change is lost if this server is lost.',
  },
  MESH_ERR_ACCESS_FILE: {
    hint: 'Check the file named in the message.',
    explain:
      'The user list (people.json in the state directory) or the authorized_keys file of the system user that runs ' +
      'the mesh could not be read or written, or sshd would ignore it. Nothing was changed.',
  },
} as const satisfies ErrorTable;

export const accessError = errorsOf(ACCESS_ERRORS);
