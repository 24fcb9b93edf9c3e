import { codeOf, errorsOf } from '../kernel/coded-error.ts';

/** Errors of spores, signing keys, the trust store and the spore repository. */
export const SPORE_ERRORS = {
  MESH_ERR_SPORE_UNREADABLE: {
    hint: 'Give the path of a regular file that this user may read.',
    explain:
      'A spore, a manifest or a program could not be opened or read: it does not exist, it is ' +
      'a folder, a device or a symbolic link, or its permissions forbid it. Spores are never ' +
      'opened through symbolic links.',
  },
  MESH_ERR_SPORE_FOREIGN_PLATFORM: {
    hint: "Install the app's packages for the server's platform, or build the app on the server.",
    explain:
      'A production dependency contains native code for another operating system or CPU, such as ' +
      'a package that was installed on a Mac. The app would fail when it first loads the package.',
  },
  MESH_ERR_SPORE_CONTAINER: {
    hint: 'Use a file created by `mesh build`. Other zip tools cannot create spores.',
    explain:
      'A spore is a zip file that contains only manifest.json and either one program or the files ' +
      'of a folder. Comments, extra fields, encryption, other entries and stray bytes are ' +
      'rejected. The message says what is wrong with this file.',
  },
  MESH_ERR_SPORE_TOO_LARGE: {
    hint: 'Make the binary smaller, or raise the configured limit.',
    explain:
      'The manifest, the binary or the whole spore is larger than the format or the configured ' +
      'limits allow. Sizes are checked before anything is inflated, and inflating stops at the ' +
      'declared size.',
  },
  MESH_ERR_SPORE_TOO_COMPLEX: {
    hint: "Shorten the app's PATH, and remove circular symlinks from its files.",
    explain:
      'Before it starts an app, the mesh looks up its program, its user and its version of Node in ' +
      'the package or image. It stops a lookup after 10 seconds, so that other apps are not affected.',
  },
  MESH_ERR_SPORE_DATA: {
    hint: 'Fetch the spore again: its bytes were damaged.',
    explain:
      'The compressed binary does not inflate to the size and CRC-32 that its headers declare, ' +
      'or bytes follow the end of the compressed data.',
  },
  MESH_ERR_SPORE_JSON: {
    hint: 'Correct the manifest at the place that the message names.',
    explain:
      'A manifest is strict JSON, so that every reader sees the same content: UTF-8 without a ' +
      'byte order mark, no duplicate keys, whole numbers only, at most 32 levels deep.',
  },
  MESH_ERR_SPORE_MANIFEST: {
    hint: 'Correct the fields that the message names.',
    explain:
      'The manifest is valid JSON, but a field is missing, unknown, of the wrong type or out ' +
      'of range. The message lists every problem.',
  },
  MESH_ERR_SPORE_DIGEST: {
    hint: 'Fetch the spore again from a source you trust; do not run this one.',
    explain:
      'The SHA-256 of the spore is not the expected digest, or the program inside differs ' +
      'from what the manifest says. The file was changed after it was published.',
  },
  MESH_ERR_SPORE_SIGNATURE: {
    hint: 'Ask the publisher for an unchanged spore; do not run this one.',
    explain:
      'The signature in the manifest does not match its public key and content. The manifest ' +
      'was changed after it was signed, or it was signed by other software.',
  },
  MESH_ERR_SPORE_UNTRUSTED: {
    hint: 'If you trust this key, add it with `mesh trust add NAME.pub`.',
    explain:
      'The signature is valid, but its key is not in the trust store, or is trusted only for ' +
      'other apps. Anybody can sign a spore with a key of their own.',
  },
  MESH_ERR_SPORE_POLICY: {
    hint: 'Change the manifest, or the policy of this node.',
    explain:
      'The spore asks for something that this node does not allow or cannot enforce: more ' +
      'CPU, memory or bytes than the policy allows, a command that is not allowed, an LSM ' +
      'profile or a read-only file system. Security settings are never ignored silently.',
  },
  MESH_ERR_SPORE_UNCHECKED: {
    hint: 'Fix the earlier check that failed.',
    explain: 'This check was skipped, because an earlier check failed.',
  },
  MESH_ERR_SPORE_INPUT_CHANGED: {
    retryable: true,
    hint: 'Pack again when nothing is writing to the file, or exclude the file in .meshignore.',
    explain: 'A file changed while it was being packed. No spore was written.',
  },
  MESH_ERR_SPORE_WRITE: {
    hint: 'Check that the folder exists and is writable.',
    explain:
      'A packed spore or an extracted program could not be written. No partial file is left ' +
      'behind.',
  },
  MESH_ERR_SPORE_NO_SPACE: {
    retryable: true,
    hint: 'Free some space on the file system, then try again.',
    explain:
      'The disk was full while a spore was packed, stored or extracted. No partial file is ' +
      'left behind.',
  },
  MESH_ERR_KEY_EXISTS: {
    hint: 'Choose another name, or move the existing key away first.',
    explain:
      'A key file of this name exists. Keys are never overwritten, because a lost key cannot ' +
      'be restored.',
  },
  MESH_ERR_KEY_NAME: {
    hint: 'Use lower-case letters, digits and hyphens, at most 63 characters.',
    explain: 'The name of a key follows the same rules as the names of apps: one DNS label.',
  },
  MESH_ERR_KEY_UNREADABLE: {
    hint: 'Give the path of a key file that this user may read.',
    explain: 'A key file could not be opened or read, or could not be written.',
  },
  MESH_ERR_KEY_EXPOSED: {
    hint: 'Run `chmod 600` on the key file, and consider who may have read it.',
    explain:
      'Other users can read or write this private key file, so the mesh refuses to use it, as ssh does.',
  },
  MESH_ERR_KEY_MALFORMED: {
    hint: 'Create a key with `mesh keygen`, or convert yours to unencrypted PEM.',
    explain:
      'A key file holds exactly one Ed25519 key in PEM: PKCS #8 for a private key, ' +
      'SubjectPublicKeyInfo for a public key (RFC 8410).',
  },
  MESH_ERR_TRUST_MALFORMED: {
    hint: 'Restore the trust store from a copy, or remove it and add the keys again.',
    explain:
      'The trust store cannot be parsed. It is not repaired automatically, because a wrong ' +
      'guess could trust the wrong key.',
  },
  MESH_ERR_TRUST_CONFLICT: {
    hint: 'Remove the entry with that name first, or choose another name.',
    explain: 'Another key is already trusted under this name.',
  },
  MESH_ERR_TRUST_ENTRY: {
    hint: 'Use lower-case letters, digits and hyphens for names, and a 32-byte Ed25519 key.',
    explain: 'The name, the app or the key of a new entry in the trust store is invalid.',
  },
  MESH_ERR_TRUST_UNKNOWN: {
    hint: 'List the trusted keys with `mesh trust ls`.',
    explain: 'No key in the trust store has this id or name.',
  },
  MESH_ERR_TRUST_FULL: {
    hint: 'Remove keys that are no longer needed.',
    explain: 'The trust store holds 1024 keys, which is its limit.',
  },
  MESH_ERR_TRUST_BUSY: {
    retryable: true,
    hint: 'Try again. If it happens again, look for a process that holds the lock.',
    explain: 'Another process held the lock of the trust store for more than five seconds.',
  },
  MESH_ERR_TRUST_IO: {
    hint: 'Check the permissions and free space of the state directory.',
    explain: 'The trust store could not be read or written.',
  },
  MESH_ERR_REPO_UNKNOWN: {
    hint: 'Publish the spore first: `mesh publish FILE`.',
    explain: 'No spore with this digest has been published in this state directory.',
  },
  MESH_ERR_REPO_CORRUPT: {
    hint: 'Delete that file from the repo and publish the spore again.',
    explain:
      'A stored spore no longer matches its digest: the file was modified, or the disk is ' +
      'damaged. The file is neither used nor deleted.',
  },
  MESH_ERR_REPO_DENIED: {
    hint: 'Give this user write permission for the repo folder.',
    explain: 'The permissions of the repo folder forbid this operation.',
  },
  MESH_ERR_REPO_IO: {
    retryable: true,
    hint: 'Check the cause and the disk.',
    explain: 'Reading or writing the repo failed. The cause has the system error.',
  },
} as const;

export type SporeErrorCode = keyof typeof SPORE_ERRORS;

export const sporeError = errorsOf(SPORE_ERRORS);

/**
 * Whether a repository failed because it lacks the package. It also lacks a package that it refuses
 * to fetch from another server, because the signer is no longer trusted.
 */
export const isPackageMissing = (error: unknown): boolean =>
  codeOf(error) === 'MESH_ERR_REPO_UNKNOWN' || codeOf(error) === 'MESH_ERR_SPORE_UNTRUSTED';
