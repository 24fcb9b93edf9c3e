/**
 * The stored form of a durable actor. Format 1 is a JSON object in which objects with a `$type`
 * field encode values that JSON lacks. The journal checks that the bytes are intact and converts
 * format 2 (see `parts.ts`) to format 1, and this module interprets the result.
 */
import type { StateValue } from 'xstate';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import { journalError } from './errors.ts';
import type { Journal } from './journal.ts';
import { describeGaps } from './parts.ts';
import { fromPlainJson, storedJsonOf } from './plain-json.ts';
import type { Place } from './shared-objects.ts';

/** The format that this program writes. */
export const RECORD_FORMAT = 1;

/** A delayed event of the actor or of one of its descendants. */
export interface SavedDeadline {
  /** The IDs from the actor down to the deadline's owner. Empty for the actor itself. */
  readonly of: readonly string[];
  /** The recipient, in the same form as `of`. A string is the path of another child of the tree. */
  readonly to: readonly string[] | string;
  readonly id?: string;
  readonly event: { readonly type: string };
  /** A wall-clock time, so that the delay also elapses while the program is not running. */
  readonly dueAtMs: number;
  /** The remaining delay when the record was written. The actor never waits longer than this. */
  readonly leftMs: number;
}

/** An unhandled event between the actor and its descendants. */
export interface SavedEvent {
  readonly to: readonly string[];
  readonly event: { readonly type: string };
}

export interface DurableRecord {
  readonly format: number;
  /** The machine's `id`, or the kind of logic if it has no ID. */
  readonly machine: string;
  readonly version?: string | undefined;
  /** Set if the writer has a `migrate`, so that the context may mean something else to a lower version. */
  readonly migrates?: true | undefined;
  readonly savedAtMs: number;
  /** The result of XState's `getPersistedSnapshot`. */
  readonly snapshot: unknown;
  /** The machine's fingerprint, from `releaseOf`. */
  readonly release?: string | undefined;
  /** The result of `detailsOf`. */
  readonly details?: string | undefined;
  /** The delayed transitions and invocations of the active states. */
  readonly waits?: readonly string[] | undefined;
  readonly deadlines?: readonly SavedDeadline[] | undefined;
  readonly mail?: readonly SavedEvent[] | undefined;
  /** The highest number in an ID that was generated for a child machine. */
  readonly spawned?: number | undefined;
  /** The highest number in the session ID of any descendant so far. */
  readonly lastSession?: number | undefined;
  /** The number in each descendant's session ID, by its location in the record. */
  readonly sessions?: Readonly<Record<string, number>> | undefined;
  /** The IDs of a machine's active states in the order of their entry, if that matters, by its location. */
  readonly stateOrders?: Readonly<Record<string, readonly string[]>> | undefined;
  /** For each object that the actor holds in several places, those places. */
  readonly shared?: readonly Place[][] | undefined;
  /** The number of consecutive crashes right after resuming from this record. */
  readonly failures?: number | undefined;
  /** The snapshot that an operator has replaced, without its context. `waits` still belongs to it. */
  readonly beforeRepair?: unknown;
  /** Set if the steps that led to this record are in the event log. */
  readonly hasEventLog?: true | undefined;
  /** The machine's state when it last satisfied its `ready` predicate. */
  readonly readyIn?: StateValue | undefined;
  /** The latest steps, oldest first, if `resume.history` is set. */
  readonly history?: readonly SavedStep[] | undefined;
  /** These two are a keyed actor's `StateTimes`. Every step writes them, so the label is left out. */
  readonly stateSinceMs?: number | undefined;
  readonly olderStates?: StateTimes['older'];
  /** After a repair, the label to which they belong. Repairs before 0.6.0 left them unchanged. */
  readonly repairedState?: string | undefined;
  /** For each promise or timer that finished during a shutdown, its messages. See `repeated-work.ts`. */
  readonly sent?: Readonly<Record<string, SentMessage[]>> | undefined;
}

export interface StateTimes {
  /** The label to which the times belong. */
  readonly state: string;
  /** The time of the last step that entered a state, or started or stopped a child machine. */
  readonly sinceMs: number;
  /** The times of the active states that were entered before that, by name. */
  readonly older?: Readonly<Record<string, number>> | undefined;
}

export type SentMessage = readonly [position: number, workAndRecipientAndType: string];

export type SavedStep = readonly [atMs: number, event: string, state: string];

/** Identifies the machine that a record must belong to. */
export interface MachineTag {
  readonly machine: string;
  readonly version: string | undefined;
}

/** Parses a record, or returns an error that says why it cannot be used. */
export function readRecord(
  path: string,
  text: string,
  tag: MachineTag,
): DurableRecord | CodedError {
  let record: unknown;
  try {
    record = fromPlainJson(text);
  } catch (cause) {
    return damaged(path, 'its record is not valid JSON', cause);
  }

  if (!isRecord(record)) return damaged(path, 'the stored data is not a record');
  if (record.format > RECORD_FORMAT)
    return newer(path, `format ${record.format}`, `format ${RECORD_FORMAT}`);
  if (record.machine !== tag.machine)
    return journalError(
      'MESH_ERR_JOURNAL_SNAPSHOT_FOREIGN',
      `Cannot resume ${path} as ${tag.machine}: its record belongs to ${record.machine}.`,
      { details: { path, found: record.machine, wanted: tag.machine } },
    );
  if (isNewer(record.version, tag.version))
    return newer(path, `version ${record.version}`, `version ${tag.version ?? 'none'}`);
  return record;
}

/** Returns a record's fields in their stored form, without validating them. */
export function fieldsIn(text: string | null): Partial<DurableRecord> {
  try {
    return { ...(JSON.parse(text ?? '') as object) };
  } catch {
    // The damage is reported when the record's actor starts.
    return {};
  }
}

function isRecord(value: unknown): value is DurableRecord {
  if (typeof value !== 'object' || value === null) return false;
  const { format, machine, snapshot, savedAtMs, history } = value as Partial<DurableRecord>;
  return (
    typeof format === 'number' &&
    typeof machine === 'string' &&
    typeof savedAtMs === 'number' &&
    typeof snapshot === 'object' &&
    snapshot !== null &&
    // A newer format may store it differently.
    (format > RECORD_FORMAT || history === undefined || Array.isArray(history))
  );
}

const NUMBERS = /^\d+(\.\d+)*$/;

/**
 * Compares dotted version numbers. If the versions cannot be ordered, any difference counts as
 * newer.
 */
export function isNewer(stored: string | undefined, own: string | undefined): boolean {
  if (stored === undefined || stored === own) return false;
  if (own === undefined || !NUMBERS.test(stored) || !NUMBERS.test(own)) return true;
  const ownParts = own.split('.').map(Number);
  const storedParts = stored.split('.').map(Number);
  for (let at = 0; at < Math.max(ownParts.length, storedParts.length); at++) {
    const difference = (storedParts[at] ?? 0) - (ownParts[at] ?? 0);
    if (difference !== 0) return difference > 0;
  }
  return false;
}

/** The error for a corrupt record. */
export const damaged = (path: string, problem: string, cause?: unknown): CodedError =>
  journalError('MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED', `Cannot resume ${path}: ${problem}.`, {
    cause,
    details: { path, found: problem },
  });

/** The error for a record that the journal has found to be corrupt. */
export function corrupt(path: string, text: string | null): CodedError {
  const gaps = describeGaps(fieldsIn(text).snapshot);
  return damaged(
    path,
    gaps ? `a part is missing or corrupt at ${gaps}` : 'its checksum does not match',
  );
}

const newer = (path: string, stored: string, supported: string): CodedError =>
  journalError(
    'MESH_ERR_JOURNAL_SNAPSHOT_NEWER',
    `Cannot resume ${path}: its record has ${stored}, but this program has ${supported}.`,
    { details: { path, found: stored, known: supported } },
  );

/**
 * Restores an actor's most recently quarantined state for its next start, and quarantines the
 * current state instead. Use it once the program can resume from that state, for example after
 * adding `resume.migrate`. Returns false if nothing is quarantined. Do not call it while a tree is
 * using the journal.
 */
export function restoreState(journal: Journal, path: string, nowMs: number): boolean {
  if (!journal.restore(path, nowMs)) return false;
  // A dynamic child is discarded together with its note.
  if (!journal.load(childNotePath(path))) journal.restore(childNotePath(path), nowMs);
  // Crashes from before the quarantine no longer count.
  forgetFailures(journal, path);
  return true;
}

/** The path of the note that says how a child was added. */
export const childNotePath = (path: string): string => `${path.split('/', 1)[0]}//child/${path}`;

export function forgetFailures(journal: Journal, path: string): void {
  const { record: text, isSound } = journal.load(path) ?? {};
  if (!isSound || !text?.includes('"failures"')) return;
  const { failures, ...record } = fieldsIn(text);
  if (failures === undefined) return;
  journal.commit([{ path, record: storedJsonOf(record), ids: [] }]);
}
