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
    hint: 'Unless the file was renamed, restore it from a backup, or move it and its -wal file away to start with an empty database. Then restart the peer or the mesh.',
    explain:
      'The database is damaged. A gossip peer leaves its file in place and does not start, because the file has ' +
      'its contacts, groups, block list and unsent messages. A mesh still serves its apps. The database of a ' +
      'relay or of the app traffic history is renamed at start-up, and replaced with a new one.',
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
