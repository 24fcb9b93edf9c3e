/** Brings a stored record to the present release. The runtime, `read` and the release check all use this. */
import type { AnyActorLogic } from 'xstate';
import { errorMessage, type CodedError } from '../../machines/kernel/coded-error.ts';
import { tagOf } from '../xstate/xstate-durable.ts';
import { fit, type Fitted } from '../xstate/xstate-fit.ts';
import { releaseOf } from '../xstate/xstate-release.ts';
import { isMachine } from '../xstate/xstate-shape.ts';
import { journalError } from './errors.ts';
import { fromPlainJson } from './plain-json.ts';
import { isNewer, type DurableRecord } from './record.ts';
import type { ResumeOptions } from './resume-options.ts';

/** A record to continue from, as text too: XState and `migrate` write into the snapshot that they get. */
export interface Resumable {
  readonly record: DurableRecord;
  readonly text: string;
}

/** What is to continue from a record. */
export interface Successor {
  readonly logic: AnyActorLogic;
  readonly resume: Pick<ResumeOptions, 'version' | 'migrate' | 'beginAnew'>;
  /** The input of a fresh start; it gives new fields of the context their values. */
  readonly input: () => unknown;
}

/**
 * Runs `migrate` on a record of an older version, and fits the result to the machine. A record with the
 * same fingerprint that needs no migration is returned as it is. Nothing is started or written.
 * Throws `MESH_ERR_JOURNAL_SNAPSHOT_REFUSED`, with the reason in `details.found`.
 */
export function fitRecord(
  path: string,
  { record, text }: Resumable,
  { logic, resume, input }: Successor,
): Fitted {
  const snapshot = migrated(path, record, text, logic, resume);
  const isCurrent = snapshot === record.snapshot && record.release === releaseOf(logic);
  if (isCurrent) return { record, changes: [] };
  if (!isMachine(logic) || resume.beginAnew)
    return { record: { ...record, snapshot }, changes: [] };
  try {
    return fit(logic, record, snapshot, input);
  } catch (error) {
    throw refused(path, errorMessage(error));
  }
}

/** Fits a snapshot that comes without the waits of its record. Throws as `fitRecord`. */
export function fitSnapshot(path: string, logic: AnyActorLogic, snapshot: unknown): unknown {
  const stored = { record: { snapshot } as DurableRecord, text: '' };
  return fitRecord(path, stored, { logic, resume: {}, input: () => undefined }).record.snapshot;
}

function migrated(
  path: string,
  record: DurableRecord,
  text: string,
  logic: AnyActorLogic,
  { migrate, beginAnew, version: given }: Successor['resume'],
): unknown {
  if (!migrate) return record.snapshot;
  const { version } = tagOf(logic, given);
  if (record.version === version || isNewer(record.version, version)) return record.snapshot;
  let snapshot: unknown;
  try {
    snapshot = migrate((fromPlainJson(text) as DurableRecord).snapshot, record.version);
  } catch (cause) {
    throw refused(path, `\`migrate\` threw: ${errorMessage(cause)}`, cause);
  }
  // XState would take a missing snapshot for a fresh start.
  if (!beginAnew && typeof (snapshot as { status?: unknown } | undefined)?.status !== 'string')
    throw refused(path, '`migrate` did not return a snapshot');
  return snapshot;
}

/** A sound record that the present logic cannot continue from. */
export const refused = (path: string, found: string, cause?: unknown): CodedError =>
  journalError(
    'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED',
    `The saved state of ${path} cannot be used: ${found.replace(/\.$/, '')}.`,
    { cause, details: { path, found } },
  );

/** Fails the start of an actor whose record stays as it is. `misfit` says why, and becomes the cause. */
export const held = (path: string, misfit: CodedError): CodedError =>
  journalError(
    'MESH_ERR_JOURNAL_SNAPSHOT_HELD',
    `${path} is held, and its stored state is kept. ${misfit.message}`,
    { cause: misfit, details: { path, code: misfit.code, reason: misfit.message } },
  );
