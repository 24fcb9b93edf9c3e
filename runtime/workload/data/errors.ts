import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** Error codes for persistent volumes and backups. */
export const DATA_ERRORS = {
  MESH_ERR_DATA_MISSING: {
    hint: 'Mount its disk, or bring it back by `mesh restore --app APP` or `mesh data import APP FILE`.',
    explain:
      'The app had data, and would start without it: its folder is gone, the machine that kept it was removed, or ' +
      'the new version lacks "data": true. It is not started. `mesh data init APP` gives up data that is gone.',
  },
  MESH_ERR_DATA_COPY: {
    hint: 'Remove the cause that the message names, and repeat it.',
    explain:
      'There is no copy of the data as it was at one moment: the disk has no room for it, something other than ' +
      'the app writes to it, or the backup command of the app failed. The data itself is unchanged.',
  },
  MESH_ERR_BACKUP_TARGET: {
    hint: 'Check that the target can be reached and has room, and repeat it.',
    explain:
      'restic could not use the place where backups are kept: it is away, full or damaged, the passphrase is ' +
      'wrong, or restic is not installed. The message has what restic said.',
  },
  MESH_ERR_BACKUP_REFUSED: {
    hint: 'See which backups there are with `mesh backup ls`.',
    explain:
      'The backup or the restore was not begun: the backup is of another mesh or of a newer release, this mesh ' +
      'has apps that a restore would replace, or a setting is missing or wrong. Nothing was changed.',
  },
} as const;

export const dataError = errorsOf(DATA_ERRORS);

export const missingDataHint = (app: string): string =>
  `Bring it back: mesh restore --app ${app}, or mesh data import ${app} FILE. ` +
  `To begin without it: mesh data init ${app}.`;

export const missingData = (app: string, why: string): Error =>
  dataError('MESH_ERR_DATA_MISSING', `The data of ${app} is missing: ${why}.`, {
    hint: missingDataHint(app),
    details: { app },
  });
