import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of the gossip peer and relay databases, and of the app traffic history. */
export const DATABASE_ERRORS = {
  MESH_ERR_DATABASE_UNAVAILABLE: {
    retryable: true,
    hint: 'See the cause, and check the disk.',
    explain:
      'The database of a gossip peer or relay, or of the app traffic history, is closed or could not be ' +
      'read or written. Nothing was stored. Senders retry their messages.',
  },
  MESH_ERR_DATABASE_CORRUPT: {
    hint: 'Inspect the renamed file if you need its data. Other peers will fill the new database.',
    explain:
      'The database is damaged. At start-up it is renamed and replaced with a new one. Public messages ' +
      'are fetched again from other peers. Data that existed only locally remains in the renamed file.',
  },
  MESH_ERR_DATABASE_LOCKED: {
    hint: 'Stop the other program, or use another state directory.',
    explain:
      'Only one program can open the database of a peer or relay, and another one has it open.',
  },
  MESH_ERR_DATABASE_SCHEMA_NEWER: {
    hint: 'Use the newer version, or another state directory.',
    explain:
      'The database was written by a newer version or by another program. It was not changed.',
  },
} as const satisfies ErrorTable;

export const databaseError = errorsOf(DATABASE_ERRORS);
