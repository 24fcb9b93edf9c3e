/** An operator's command for one actor, and the owner's decision whether it applies. */
import type { Snapshot } from 'xstate';
import { CodedError, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { fitRepair } from '../../durable/releases/fit-record.ts';
import { RECORD_CHARS_MAX } from '../../durable/journal.ts';
import { describeGaps } from '../../durable/parts.ts';
import { toPlainJson } from '../../durable/plain-json.ts';
import { readRecord } from '../../durable/record.ts';
import { REPAIRED, ambiguityIn, salvage } from '../../durable/repair.ts';
import { isInState, stateLabel, storedLabel } from '../../durable/state-label.ts';
import { withRenewedCalls } from '../../calls/call-state.ts';
import { clusterError } from '../errors.ts';
import type { Kind } from '../kind.ts';
import { PAUSED } from './operations-store.ts';
import { indexEntryOf, inputOf, snapshotFrom } from '../records.ts';
import type { FieldValue } from '../store.ts';
import { fittedState } from './state-index.ts';
import { changeAt, relabelledTimes, timesAfter, timesIn } from './state-times.ts';

export type Command =
  | {
      readonly type: 'pause' | 'resume' | 'retry' | 'delete';
      /** For a group, the state in which the actor must still be. */
      readonly state?: string | undefined;
      /** For a group, whether the actor must still be suspended or paused, or still not. The name is stored in `mesh_command`. */
      readonly isHeld?: boolean | undefined;
      /** For a group, the value that one of the actor's `fields` must still have. */
      readonly field?: FieldValue | undefined;
      /** Further such values. A process of 0.6.0 checks only `field`. */
      readonly otherFields?: readonly FieldValue[] | undefined;
      /** For a group, the time by which the actor must have entered its state. See `skipTooRecent`. */
      readonly untilMs?: number | undefined;
    }
  | {
      readonly type: 'repair';
      readonly rev: number;
      readonly snapshot: object;
      /** The record from a backup, for an actor that is not stored. */
      readonly record?: string | undefined;
    };

/** The result of a command. Any other result is a `CodedError` as JSON. */
export const APPLIED = 'applied';
export const SKIPPED = 'skipped';

export interface Subject {
  readonly path: string;
  /** Undefined if the actor has never been saved. */
  readonly record: string | null | undefined;
  readonly isDamaged?: boolean;
  /** False if the actor has lost the command's `field`. */
  readonly hasField?: boolean;
  readonly rev: number;
  readonly suspensionCode: string | null;
}

/** Returns the result of the command, and the new record if it changes. Changes nothing. */
export function decide(
  kind: Kind,
  subject: Subject,
  command: Command,
  nowMs: number,
): { readonly result: string; readonly record?: string } {
  if (command.type === 'repair')
    try {
      return { result: APPLIED, record: repaired(kind, subject, command, nowMs) };
    } catch (error) {
      const { path } = subject;
      const detail = error instanceof CodedError ? error.details?.['found'] : undefined;
      const reason = (typeof detail === 'string' ? detail : errorMessage(error)).replace(/\.$/, '');
      const code =
        subject.rev === command.rev
          ? 'MESH_ERR_CLUSTER_REPAIR_MISFIT'
          : 'MESH_ERR_CLUSTER_REV_STALE';
      const refusal = clusterError(code, `Cannot repair ${path}: ${reason}.`, {
        details: { path, rev: subject.rev },
        ...(command.record &&
          subject.rev > 0 && { hint: 'To replace the actor, run `cluster delete` first.' }),
      });
      return { result: JSON.stringify(refusal) };
    }

  const { type, state, isHeld: isSuspended } = command;
  const { record, suspensionCode } = subject;
  const applies = {
    pause: suspensionCode !== PAUSED,
    resume: suspensionCode !== null,
    retry: suspensionCode !== PAUSED,
    delete: true,
  }[type];
  // A command that was queued before a release has the stored name of the state.
  const isMember =
    subject.hasField !== false &&
    (state === undefined ||
      isInState(indexEntryOf(record).state, state) ||
      isInState(fittedState(kind, subject.path, record), state)) &&
    (isSuspended === undefined || isSuspended === (suspensionCode !== null));
  if (!applies || !isMember) return { result: SKIPPED };

  const continues = (type === 'resume' || type === 'retry') && !subject.isDamaged;
  const renewed = continues && record && withRenewedCalls(record, nowMs, type === 'retry');
  return renewed ? { result: APPLIED, record: renewed } : { result: APPLIED };
}

/** If the stored version is lost, the operator's snapshot counts as current and is not migrated. */
function salvaged({ tag }: Kind, text: string | null, replacement: object): string {
  const record = salvage(text, replacement);
  const { version } = 'machine' in record ? record : tag;
  const snapshot = { ...(record.snapshot as object), context: {} };
  return JSON.stringify({ ...record, snapshot, machine: tag.machine, version });
}

function repaired(
  kind: Kind,
  { path, record: saved, rev, isDamaged }: Subject,
  { rev: expected, snapshot, record: backup }: Command & { type: 'repair' },
  nowMs: number,
): string {
  if (backup && rev > 0) throw new Error('it exists, and a backup only replaces a deleted actor');
  if (rev !== expected)
    throw new Error(
      'it has changed since you read its snapshot. Pause it, and start the repair again',
    );
  const gaps = describeGaps(snapshot);
  if (gaps) throw new Error(`the marker of a lost part must be replaced or removed at ${gaps}`);
  const ambiguity = ambiguityIn(snapshot, backup ?? saved ?? null);
  if (ambiguity) throw new Error(ambiguity);

  const text = isDamaged ? salvaged(kind, saved ?? null, snapshot) : (backup ?? saved);
  if (!text) throw new Error('it has no saved snapshot');
  const stored = readRecord(path, text, kind.tag);
  if (stored instanceof CodedError) throw new Error(stored.message);

  const { logic, resume } = kind.template;
  const input = (): unknown => inputOf(kind, path);
  const { record, addresses } = fitRepair(path, stored, snapshot, { logic, resume, input });
  const { failures: _, ...rest } = record;
  const children = new Set([...(addresses?.values() ?? [])].flat());
  const own = timesIn(stored);
  const old = own && relabelledTimes(logic, own, fittedState(kind, path, text), nowMs);
  const state = storedLabel(stateLabel(record.snapshot));
  const times = old && old.state !== state ? timesAfter(old, [changeAt(nowMs)], state) : old;
  // The retention that a finished actor was promised depends on when it was saved.
  const staysFinished =
    !backup &&
    [stored, record].every((one) => (one.snapshot as Snapshot<unknown>).status === 'done');
  const fields = {
    ...kind.tag,
    migrates: resume.migrate && true,
    savedAtMs: staysFinished ? stored.savedAtMs : nowMs,
    release: REPAIRED,
    beforeRepair: undefined,
    stateSinceMs: times?.sinceMs,
    olderStates: times?.older,
    repairedState: state,
  };
  const next = toPlainJson(path, { ...rest, ...fields }, children);
  if (next.length > RECORD_CHARS_MAX)
    throw new Error(`the snapshot is longer than ${RECORD_CHARS_MAX} characters`);

  snapshotFrom(kind, path, next);
  return next;
}
