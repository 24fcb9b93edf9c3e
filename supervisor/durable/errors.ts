import { codeOf, errorsOf } from '../../machines/kernel/coded-error.ts';
import type { ExitReason } from '../exit-reason.ts';
import type { FailureSource } from './failure.ts';

/** The errors of durable actors and the journal, by code. */
export const JOURNAL_ERRORS = {
  MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE: {
    hint: 'Keep plain data in the context: JSON, and Date, Temporal values, Map, Set, bigint and Error.',
    explain:
      'A child with `resume: snapshot` holds a value that cannot be serialized: a function, a symbol, ' +
      'a class instance, a getter, a symbol key, a cycle, an actor that is not its own child, a listener ' +
      'on a child, or a child spawned from inline logic (name that logic in `setup({ actors })`). The ' +
      'same applies to its output and to its messages for stored actors. `details.at` gives the ' +
      'location. The step fails, and the child keeps its last stored state. Nothing is dropped silently.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_TOO_LARGE: {
    hint: 'Store large data elsewhere, and keep only a reference to it in the context.',
    explain:
      'The serialized snapshot exceeds the size limit for a journal record. The whole snapshot is ' +
      'written on every commit, so its size slows down every event.',
  },
  MESH_ERR_JOURNAL_CONTEXT_CHANGED: {
    hint: 'Change the context with `assign`, or let the action work on a copy, as with `toSorted`.',
    explain:
      'The custom actions of a stored actor run after the commit, so their changes cannot be stored ' +
      'with their step. The change was taken back, and the action counts as having thrown.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED: {
    hint: 'Check the snapshot with `mesh journal show FILE PATH`, and store it with `mesh journal repair FILE PATH EDITED`. For a keyed actor, use `mesh cluster`.',
    explain:
      'A record does not match its checksum, or is not a valid record. The disk may be faulty, or the ' +
      'record was edited with SQL. The actor is suspended, and keeps its record and messages until ' +
      "you repair or discard it. With `resume.onMisfit: 'fresh'`, the record is quarantined and the " +
      'actor starts from scratch. A damaged message between durable actors is quarantined.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_HELD: {
    hint: 'Release a compatible machine: declare the change in `meta.renamed`, fix `migrate`, or roll back.',
    explain:
      'The saved state of a durable actor is damaged or incompatible with its machine, and the ' +
      'cause says why. The actor is suspended. Its state, timers and stored messages are kept, and it ' +
      'resumes after a repair or in a compatible release. `mesh machine check` finds incompatible actors ' +
      "before a release. To start them from scratch instead, set `resume.onMisfit` to 'fresh'.",
  },
  MESH_ERR_JOURNAL_SNAPSHOT_NEWER: {
    hint: 'Run the newer program, or release this machine with a higher version.',
    explain:
      'The record was written by a newer version of the machine or of this program. The actor is ' +
      "suspended. With `resume.onMisfit: 'fresh'`, the record is quarantined and the actor starts " +
      'from scratch. `mesh journal restore` restores the record.',
  },
  MESH_ERR_JOURNAL_SNAPSHOT_FOREIGN: {
    hint: "Restore the machine's old `id`, or give the child a different id.",
    explain:
      'The record at this path was written by a machine with a different `id`. The actor is suspended. ' +
      "With `resume.onMisfit: 'fresh'`, the record is quarantined and the actor starts from scratch.",
  },
  MESH_ERR_JOURNAL_SNAPSHOT_REFUSED: {
    hint: 'Declare renames in `meta.renamed` of the machine, or convert the snapshot in `resume.migrate`.',
    explain:
      'The machine cannot resume from this snapshot, and `details.found` says why. For example, a state ' +
      'or actor no longer exists, a timer or invocation was replaced, or `migrate` threw. The actor is ' +
      "suspended. With `resume.onMisfit: 'fresh'`, or after `failuresMax` crashes right after " +
      'resuming, the snapshot is quarantined and the actor starts from scratch. To resume from a ' +
      'quarantined snapshot, fix the machine, stop the program, run `mesh journal restore FILE PATH`, ' +
      'and start the program again. `mesh journal ls FILE` lists all records.',
  },
  MESH_ERR_JOURNAL_CHILD_FAILED: {
    hint: 'Fix the cause, and store the unchanged snapshot with `mesh journal repair FILE PATH EDITED`. For a keyed actor, use `mesh cluster`.',
    explain:
      'Version 0.4.0 or earlier stored the error of a child that no state handles, and may have lost ' +
      'the other children of that machine. The actor is suspended. A repair drops the error and starts ' +
      'the lost invocations again, which can repeat their calls. Lost spawned children are not restored. ' +
      'A release that handles `xstate.error.actor.ID` can also resume the actor.',
  },
  MESH_ERR_JOURNAL_EVENT_REFUSED: {
    hint: 'The event was not applied. See `details.reason` for the cause.',
    explain:
      'An event sent with `sendDurably` was not applied. The child does not exist, is not running, is ' +
      'suspended or lacks `resume: snapshot`; or the tree has no journal or has stopped; or too many ' +
      'durable events are pending.',
  },
  MESH_ERR_JOURNAL_EVENT_TIMED_OUT: {
    retryable: true,
    hint: 'Send the event again with the same id. It will be applied only once.',
    explain:
      'An event sent with `sendDurably` was not committed in time. It may still be committed, ' +
      'so repeat it with the same id.',
  },
  MESH_ERR_JOURNAL_UNAVAILABLE: {
    retryable: true,
    hint: 'Check that the disk is not full and that the file can be written.',
    explain:
      'The journal could not be opened, or a commit failed. The affected actors crash and resume from ' +
      'their last committed snapshot a second later, which does not count towards their restart ' +
      'limit. None of the uncommitted events was acknowledged, and none of their effects ran.',
  },
  MESH_ERR_JOURNAL_LOCKED: {
    retryable: true,
    hint: 'Stop the other program, or give this one its own journal.',
    explain: 'A journal allows only one writer, and another tree or process has it open.',
  },
  MESH_ERR_JOURNAL_CORRUPT: {
    hint: 'Restore the file from a backup. To start all actors from scratch, move the file away.',
    explain:
      'The file is not a database, or has corrupt pages. It is left in place, and the tree does not ' +
      "start. The mesh's own journals, and those opened with `onCorrupt`, are renamed and replaced " +
      'with a new file instead.',
  },
  MESH_ERR_JOURNAL_OPERATION_REFUSED: {
    hint: 'Look at the actor with `mesh journal show FILE PATH`. For a keyed actor, use `mesh cluster`.',
    explain:
      'A `mesh journal` command changed nothing, because the actor does not exist or is running, or ' +
      'because the edited snapshot is invalid or out of date.',
  },
  MESH_ERR_JOURNAL_SCHEMA_NEWER: {
    hint: 'Run the newer program, or specify a different file.',
    explain:
      'The file was written by a newer version of this program, or belongs to a different program.',
  },
} as const;

/** Creates a journal error, with the family and hint from `JOURNAL_ERRORS`. */
export const journalError = errorsOf(JOURNAL_ERRORS);

export const operationRefused = (path: string, why: string, hint?: string): Error =>
  journalError('MESH_ERR_JOURNAL_OPERATION_REFUSED', `Cannot operate on ${path}: ${why}.`, {
    details: { path },
    ...(hint && { hint }),
  });

/** Returns the source of a failure that its error identifies. Only a start can find that a record does not fit. */
export function sourceInExit(reason: ExitReason, isStart: boolean): FailureSource | undefined {
  if (isStart && isStateIncompatible(reason)) return 'misfit';
  const isDown = reason.type === 'error' && codeOf(reason.cause) === 'MESH_ERR_JOURNAL_UNAVAILABLE';
  return isDown ? 'store' : undefined;
}

/** Whether the actor failed to start because its saved state is damaged or incompatible. */
export const isStateIncompatible = (reason: ExitReason): boolean =>
  reason.type === 'error' && codeOf(reason.cause) === 'MESH_ERR_JOURNAL_SNAPSHOT_HELD';

export const largeRecordHint = ({ parts }: { readonly parts?: boolean }): string =>
  parts
    ? '`resume.parts` needs a built-in journal, and cannot split delayed events, outputs, or items that contain an error or an actor. Keep bulk data in plain items of the context.'
    : "Set `resume: { from: 'snapshot', parts: true }` to write only what changes, or store bulk data elsewhere.";
