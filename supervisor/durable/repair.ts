/** Recovers the usable parts of a record that may be damaged, for an operator's repair. */
import { RECORD_FORMAT, fieldsIn, type DurableRecord } from './record.ts';

type Fields = Readonly<Record<string, unknown>>;

/** No machine has this fingerprint, so the actor is fitted when it starts, which begins its new waits. */
export const REPAIRED = 'repaired';

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;

const isEvent = (value: unknown): boolean => isObject(value) && typeof value['type'] === 'string';

/** The lists in a record, each with the rule for its items. */
const LISTS: Readonly<Record<string, (item: Fields) => boolean>> = {
  deadlines: ({ of, to, event, dueAtMs, leftMs }) =>
    Array.isArray(of) &&
    to !== undefined &&
    isEvent(event) &&
    typeof dueAtMs === 'number' &&
    typeof leftMs === 'number',
  mail: ({ to, event }) => Array.isArray(to) && isEvent(event),
  history: Array.isArray,
};

/** Returns the names of the record's lists that are invalid. */
export const invalidListsIn = (record: object): string[] =>
  Object.entries(LISTS).flatMap(([name, isValid]) => {
    const { [name]: list = [] } = record as Fields;
    return Array.isArray(list) && list.every((item) => isObject(item) && isValid(item)) ? [] : name;
  });

/** Only machines are checked, because other logic can persist anything. */
export function isSnapshot(snapshot: unknown): boolean {
  if (!isObject(snapshot) || !('historyValue' in snapshot))
    return snapshot !== undefined && snapshot !== null;
  const { status, value, children } = snapshot;
  return (
    typeof status === 'string' &&
    (typeof value === 'string' || isObject(value)) &&
    isObject(children) &&
    Object.values(children).every((child) => isObject(child) && isSnapshot(child['snapshot']))
  );
}

/**
 * Returns a record in its stored form, without its invalid parts. `replacement` takes the place of an
 * unusable snapshot. If the waits are lost, all timers and invocations of the state start again.
 */
export function salvage(text: string | null, replacement: object): Omit<DurableRecord, 'machine'> {
  const { format: _format, failures: _failures, beforeRepair, ...stored } = fieldsIn(text);
  const invalid = invalidListsIn(stored);
  const valid = Object.entries(stored).filter(([name]) => !invalid.includes(name));

  const { waits = [] } = stored;
  const snapshot = beforeRepair ?? stored.snapshot;
  const isUsable =
    isObject(snapshot) && isSnapshot(snapshot) && 'value' in snapshot === 'value' in replacement;
  const hasWaits =
    !invalid.includes('deadlines') &&
    Array.isArray(waits) &&
    waits.every((wait) => typeof wait === 'string');

  return {
    format: RECORD_FORMAT,
    release: isUsable ? undefined : REPAIRED,
    ...Object.fromEntries(valid),
    savedAtMs: 0,
    snapshot: isUsable ? snapshot : replacement,
    ...(!hasWaits && { waits: [], deadlines: [] }),
  };
}
