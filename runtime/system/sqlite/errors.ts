import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of the gossip peer and relay databases, and of the app traffic history. */
export const DATABASE_ERRORS = {
  MESH_ERR_DATABASE_UNAVAILABLE: {
    retryable: true,
    hint: 'Look at the cause, and check the disk.',
    explain:
      'The messages of this peer or relay, or the past traffic of apps, could not be read or written, or ' +
      'their database was closed. Nothing was stored; whoever sent a message repeats it.',
  },
  MESH_ERR_DATABASE_CORRUPT: {
    hint: 'Look at the file that was kept; a new one is filled by other peers.',
    explain:
      'The database is damaged. At the start it is renamed and a new one is made. Public messages ' +
      'come back from other peers; what only this file had is in the kept one.',
  },
  MESH_ERR_DATABASE_LOCKED: {
    hint: 'Stop the other program, or use another state folder.',
    explain:
      'Only one program can open the database of a peer or relay, and another one has it open.',
  },
  MESH_ERR_DATABASE_SCHEMA_NEWER: {
    hint: 'Use the newer version, or another state folder.',
    explain: 'The database was written by a later version or another program. It was not changed.',
  },
} as const satisfies ErrorTable;

export const databaseError = errorsOf(DATABASE_ERRORS);
