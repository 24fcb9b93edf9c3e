import { errorsOf } from '../../machines/kernel/coded-error.ts';

/** The errors of durable actors and the journal, by code. */
export const JOURNAL_ERRORS = {
  MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE: {
    hint: 'Keep plain data in the context: JSON, and Date, Map, Set, bigint and Error.',
    explain:
      'A child with `resume: snapshot` holds something that cannot be written and read again: a ' +
      'function, a symbol, an instance of a class of yours, a cycle, an actor that is not its own ' +
      'child, or a child spawned from inline logic: name it in `setup({ actors })`. `details.at` is ' +
      'the place. It is looked for at the start, in the initial snapshot, and again at each write; ' +
      'the child crashes, and goes on from the last snapshot that could be written. Nothing is ' +
      'dropped silently.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_TOO_LARGE: {
    hint: 'Keep bulk data elsewhere, and a reference to it in the context.',
    explain:
      'The written form of a snapshot is longer than a record of the journal may be. It is written ' +
      'whole at every commit, so its size is a cost of every event.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED: {
    hint: 'Check the disk; the damaged record is kept in the quarantine of the journal.',
    explain:
      'The bytes of a record do not match their checksum, or they are not a record at all. The ' +
      'record was set aside and the child started fresh: no part of it was used.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_HELD: {
    hint: 'Release a machine that fits: declare the change in `meta.renamed`, fix `migrate`, or roll back.',
    explain:
      'The stored state of a durable actor does not fit this release of its machine, and the cause ' +
      'says why. The actor does not run. Its state, timers and stored messages are kept, and it ' +
      'continues as soon as a release that fits starts it. `mesh machine check` finds such actors ' +
      "before a release. To start them from scratch instead, set `resume.onMisfit` to 'fresh'.",
  },
  MESH_ERR_JOURNAL_SNAPSHOT_NEWER: {
    hint: 'Run the newer program, or release this machine with a higher version.',
    explain:
      'The record was written by a newer version of the machine, or of this program, than the one ' +
      "that runs. The actor is held. With `resume.onMisfit: 'fresh'`, the record is quarantined and " +
      'the actor starts from scratch; `mesh journal restore` puts the record back.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_FOREIGN: {
    hint: 'Give the machine its old `id` back, or give the child another id.',
    explain:
      'The record under this path was written by another machine (another `id`). The actor is held. ' +
      "With `resume.onMisfit: 'fresh'`, the record is quarantined and the actor starts from scratch.",
  },
  MESH_ERR_JOURNAL_SNAPSHOT_REFUSED: {
    hint: 'Declare renames in `meta.renamed` of the machine, or convert the snapshot in `resume.migrate`.',
    explain:
      'The machine cannot continue from this snapshot, and `details.found` says why: a state or an ' +
      'actor no longer exists, a timer or an invocation was replaced, or `migrate` threw, for example. ' +
      "The actor is held. With `resume.onMisfit: 'fresh'`, or after `failuresMax` crashes right after " +
      'resuming, the snapshot is quarantined and the actor starts from scratch. To continue from a ' +
      'quarantined snapshot, fix the machine, stop the program, run `mesh journal restore FILE PATH`, ' +
      'and start the program again. `mesh journal ls FILE` lists all records.',
  },
  MESH_ERR_JOURNAL_EVENT_REFUSED: {
    hint: 'Look at `details.reason`; the event was not applied.',
    explain:
      'An event sent with `sendDurably` could not be stored: there is no such child, it is ' +
      'not running or set aside, it has no `resume: snapshot`, the tree has no journal or has ended, or ' +
      'too many such events are waiting. The event was not applied.',
  },
  MESH_ERR_JOURNAL_EVENT_TIMED_OUT: {
    retryable: true,
    hint: 'Send it again with the same id: it is applied once, however often it is sent.',
    explain:
      'An event sent with `sendDurably` was not committed in time. It may still be committed, ' +
      'so repeat it with the same id.',
  },
  MESH_ERR_JOURNAL_UNAVAILABLE: {
    retryable: true,
    hint: 'Check that the disk is not full and that the file can be written.',
    explain:
      'The journal could not be opened, or a commit failed. The actors involved crash and ' +
      'continue from their last committed snapshot a second later, which does not count as a ' +
      'restart of theirs. None of these events was acknowledged, and none of their effects took place.',
  },
  MESH_ERR_JOURNAL_LOCKED: {
    retryable: true,
    hint: 'Stop the other program, or give this one a journal of its own.',
    explain: 'A journal has one writer, and another tree or process has this one open.',
  },
  MESH_ERR_JOURNAL_CORRUPT: {
    hint: 'Restore the file that was kept aside, or accept that its actors start fresh.',
    explain:
      'The file is not a database or has damaged pages. It was renamed, never deleted, and a new ' +
      'one takes its place.',
  },
  MESH_ERR_JOURNAL_SCHEMA_NEWER: {
    hint: 'Run the newer program, or name another file.',
    explain: 'The file was written by a later version of this program, or belongs to another one.',
  },
} as const;

/** Creates a journal error, with the family and hint from `JOURNAL_ERRORS`. */
export const journalError = errorsOf(JOURNAL_ERRORS);
