/**
 * The state index holds the state in which an actor would wake in its owner's release. After a
 * rename or a migration, that differs from the state in a sleeping actor's record.
 */
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { readRecord, type StateTimes } from '../../durable/record.ts';
import { fitRecord } from '../../durable/releases/fit-record.ts';
import { stateLabel, storedLabel } from '../../durable/state-label.ts';
import type { Kind } from '../kind.ts';
import { indexEntryOf, inputOf, isOwnRelease } from '../records.ts';
import { relabelledTimes } from './state-times.ts';

/** Returns the label after `migrate` and `meta.renamed`, or the stored one if the record does not fit. */
export function fittedState(kind: Kind, path: string, text: string | null | undefined): string {
  const stored = indexEntryOf(text);
  if (!text || isOwnRelease(kind, stored)) return stored.state;

  const { logic, resume } = kind.template;
  const input = (): unknown => inputOf(kind, path);
  try {
    const record = readRecord(path, text, kind.tag);
    if (record instanceof CodedError) return stored.state;
    const { snapshot } = fitRecord(path, { record, text }, { logic, resume, input }).record;
    return snapshot ? storedLabel(stateLabel(snapshot)) : stored.state;
  } catch {
    // The misfit is reported when the actor wakes.
    return stored.state;
  }
}

/** Returns the times that the index has for a record, or undefined if only fitting it would tell. */
export function knownTimes(kind: Kind, text: string | null | undefined): StateTimes | undefined {
  const stored = indexEntryOf(text);
  return isOwnRelease(kind, stored) ? stored.times : undefined;
}

/** Returns the index entry for a record. Without its own times, the actor is as old as the record. */
export function fittedTimes(
  kind: Kind,
  { path, record }: { readonly path: string; readonly record: string | null | undefined },
  nowMs: number,
): StateTimes & { readonly isExact: boolean } {
  const { times, savedAtMs = nowMs } = indexEntryOf(record);
  const state = fittedState(kind, path, record);
  return times
    ? { ...relabelledTimes(kind.template.logic, times, state, nowMs), isExact: true }
    : { state, sinceMs: savedAtMs, isExact: record === null };
}
