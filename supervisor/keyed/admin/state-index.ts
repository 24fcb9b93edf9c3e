/**
 * The state index holds the state in which an actor would wake in its owner's release. After a
 * rename or a migration, that differs from the state in a sleeping actor's record.
 */
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { readRecord } from '../../durable/record.ts';
import { fitRecord } from '../../durable/releases/fit-record.ts';
import { stateLabel, storedLabel } from '../../durable/state-label.ts';
import type { Kind } from '../kind.ts';
import { indexEntryOf, inputOf, isOwnRelease } from '../records.ts';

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

/** Returns the label that the index has for a record, or undefined if only fitting it would tell. */
export function knownState(kind: Kind, text: string | null | undefined): string | undefined {
  const stored = indexEntryOf(text);
  return text === null || (text && isOwnRelease(kind, stored)) ? stored.state : undefined;
}
