import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of access control and user management. */
export const ACCESS_ERRORS = {
  MESH_ERR_ACCESS_REFUSED: {
    hint: 'See what you may do with `mesh --host USER@MACHINE help`, or ask whoever runs this mesh.',
    explain:
      'Whoever runs the mesh has allowed this key certain apps, by `mesh access add`. The command is about another ' +
      'app, needs more rights than these, or has an option that reaches beyond the app. Nothing was done.',
  },
  MESH_ERR_ACCESS_UNKNOWN: {
    hint: 'See all people with `mesh access ls`.',
    explain: 'Nobody of that name was added to this mesh, or they were removed.',
  },
  MESH_ERR_ACCESS_KNOWN: {
    hint: 'Change what they may do with `mesh access set NAME`, or choose another name with --name.',
    explain:
      'There is somebody of that name already, with other keys or other rights. `mesh access add` never changes ' +
      'what a person may do, as two people often have key files of the same name.',
  },
  MESH_ERR_ACCESS_KEY: {
    hint: 'Ask for the public key: the file in ~/.ssh that ends with .pub.',
    explain:
      'People are known by their public keys as OpenSSH writes them, one in each line: Ed25519, ECDSA, those of ' +
      'security keys, and RSA of at least 2,048 bits. A key that `mesh keygen` made is taken for signing.',
  },
  MESH_ERR_ACCESS_KEY_TAKEN: {
    hint: 'Ask for another key, or remove what the message names.',
    explain:
      'A key stands for one person, and sshd takes the first line of authorized_keys that has it. If that line gives a ' +
      'shell, the key may do everything that its user may, whatever `mesh access` says.',
  },
  MESH_ERR_ACCESS_FILE: {
    hint: 'Look at the file that the message names.',
    explain:
      'The list of people (people.json in the state folder), or the authorized_keys of the user whom the mesh runs ' +
      'as, could not be read or written, or sshd would ignore it. Nothing was changed.',
  },
} as const satisfies ErrorTable;

export const accessError = errorsOf(ACCESS_ERRORS);
