import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** Error codes for persistent volumes and backups. */
export const DATA_ERRORS = {
  MESH_ERR_DATA_MISSING: {
    hint: 'Mount the disk, or restore the data with `mesh restore --app APP` or `mesh data import APP FILE`.',
    explain:
      'The app was not started because its data is missing: the directory is gone, the server that stored it was removed, or ' +
      'the new version does not set "data": true. If the data is lost for good, run `mesh data init APP` to start with an empty volume. ' +
      'A new version is also refused if the app has a SQLite database outside its volume: list that file under "keep" or "cache" in mesh.json.',
  },
  MESH_ERR_DATA_COPY: {
    hint: 'Fix the cause given in the message, then try again.',
    explain:
      'A consistent snapshot of the data could not be taken: the disk is too full, another program ' +
      "is writing to the data, or the app's backup command failed. The data itself is unchanged. " +
      'A deployment also stops with this error if it cannot copy or move a SQLite database that the app wrote outside its volume.',
  },
  MESH_ERR_DATA_REMOVE: {
    hint: 'Stop any process that writes to the directory, remove files that belong to other users, then try again.',
    explain:
      "Some of an app's files could not be deleted. The mesh deletes them as the app's user, and does not " +
      'empty directories that belong to other users of the server.',
  },
  MESH_ERR_BACKUP_TARGET: {
    hint: 'Check that the backup target is reachable and has free space, then try again.',
    explain:
      'restic could not use the backup target: the target is unreachable, full or corrupt, the passphrase is ' +
      "wrong, or restic is not installed. The message includes restic's output.",
  },
  MESH_ERR_BACKUP_REFUSED: {
    hint: 'List the available backups with `mesh backup ls`.',
    explain:
      'The backup or restore did not start: the backup comes from another mesh or a newer release, a restore ' +
      'would replace apps in this mesh, or a setting is missing or invalid. Nothing was changed.',
  },
} as const;

export const dataError = errorsOf(DATA_ERRORS);

export const backupRefused = (message: string, hint: string): Error =>
  dataError('MESH_ERR_BACKUP_REFUSED', message, { hint });

export const missingDataHint = (app: string): string =>
  `Restore it with mesh restore --app ${app}, or with mesh data import ${app} FILE. ` +
  `To start with an empty volume, run mesh data init ${app}.`;

export const missingData = (app: string, why: string): Error =>
  dataError('MESH_ERR_DATA_MISSING', `The data of ${app} is missing: ${why}.`, {
    hint: missingDataHint(app),
    details: { app },
  });
