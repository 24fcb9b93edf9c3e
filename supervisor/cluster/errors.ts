import { errorsOf } from '../../machines/kernel/coded-error.ts';

/** Every error of keyed actors, by code. */
export const CLUSTER_ERRORS = {
  MESH_ERR_CLUSTER_SETUP: {
    hint: 'See docs/keyed-actors.md for what the journal needs.',
    explain:
      'The journal cannot be used for keyed actors: the package `pg` is not installed, an option ' +
      'is invalid, the database is not in UTF-8, or the target of an import is in use.',
  },
  MESH_ERR_CLUSTER_UNAVAILABLE: {
    retryable: true,
    hint: 'Check that the database runs, has free space, and lets this role in.',
    explain:
      'The database did not answer, or it refused a statement. A tree that runs repeats the ' +
      'statement until it succeeds. Meanwhile mail and effects wait, and nothing is lost.',
  },
  MESH_ERR_CLUSTER_LEASE_LOST: {
    retryable: true,
    hint: 'If this happens to healthy processes, raise `leaseMs` or stop blocking the event loop.',
    explain:
      'A process did not renew its lease in time, or a new one took its name. Others continue ' +
      'its actors from their last commit. If it still runs, it drops them and joins again.',
  },
  MESH_ERR_CLUSTER_COMMIT_STALE: {
    retryable: true,
    hint: 'After a failover this needs no action. Otherwise, check that the URL leads only to the primary.',
    explain:
      'The database has a different revision of an actor than the process had loaded, or a message ' +
      'was already consumed. The process has read from a replica or a former primary, or the ' +
      'database was restored. Nothing was written. The process reconnects and loads its actors again.',
  },
  MESH_ERR_CLUSTER_VERSION_OLDER: {
    hint: 'Start a process with the newer version, or give this machine a higher one.',
    explain:
      'A newer version of the machine has written to some slots, and only older processes run. ' +
      'They leave these slots alone. Mail and timers of the actors in them wait.',
  },
  MESH_ERR_CLUSTER_RECORDS_MISFIT: {
    hint: 'Roll back, or release a machine that fits. `mesh machine check --journal` tests every stored actor.',
    explain:
      'A process has sampled the sleeping actors in its slots, and some of them do not fit its ' +
      'machine. The cause names one and says why. Each will be held when a message or a timer ' +
      'wakes it. Other actors are not affected.',
  },
  MESH_ERR_CLUSTER_RESULT_CRASHES: {
    hint: 'Fix the `onDone` transition and release again.',
    explain:
      'An invoked actor finished successfully, but the keyed actor crashed three times in a row ' +
      'while handling the result. The keyed actor is held with its state and its messages, and ' +
      'is tried again whenever a process takes its slot.',
  },
  MESH_ERR_CLUSTER_LETTER_INVALID: {
    hint: 'Send plain data of at most 1 MiB, and keep bulk data elsewhere.',
    explain:
      'An event for a keyed actor is stored. So it must be plain data of at most 1 MiB, and its ' +
      'id a string of at most 256 characters. This event was not stored.',
  },
  MESH_ERR_CLUSTER_OUTBOX_FULL: {
    retryable: true,
    hint: 'Await `sendDurably` to send no faster than the database stores.',
    explain:
      'This process holds 100,000 events, or 128 MiB of them, that the database has not stored ' +
      'yet. This event was not stored.',
  },
  MESH_ERR_CLUSTER_MAILBOX_FULL: {
    retryable: true,
    hint: 'Find out with `mesh cluster ls` why mail waits, or raise `mailbox.capacity`.',
    explain: 'As many letters wait for the actor as its mailbox takes. This event was not stored.',
  },
  MESH_ERR_CLUSTER_AWAKE_FULL: {
    retryable: true,
    hint: 'Raise `maxChildren` of the supervisor, or add processes.',
    explain:
      'A process has `maxChildren` actors awake, and none can sleep because each has work under ' +
      'way. Mail and timers of sleeping actors wait until one can.',
  },
  MESH_ERR_CLUSTER_RECORD_LARGE: {
    hint: 'Keep bulk data elsewhere, and a reference to it in the context.',
    explain:
      'A warning: the record of a keyed actor takes more than 64 KiB, and it is written whole at ' +
      'every commit. The limit is 8 MiB.',
  },
  MESH_ERR_CLUSTER_UNSUPPORTED: {
    hint: 'Use events: a keyed actor starts with its first one and ends in a final state.',
    explain:
      'A keyed actor may be in any process, or asleep. So it cannot be started, stopped or ' +
      'changed by hand, and what it emits cannot be heard. Let it send an event instead.',
  },
} as const;

export const clusterError = errorsOf(CLUSTER_ERRORS);
