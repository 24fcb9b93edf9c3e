/** Checks the snapshot of an operator's repair, and recovers the usable parts of a damaged record. */
import { isRecord } from '../../machines/kernel/json.ts';
import { TEMPORAL_TYPES, temporalFrom, temporalJson } from '../../machines/kernel/temporal.ts';
import { RECORD_FORMAT, fieldsIn, type DurableRecord } from './record.ts';
import { isEqual } from './releases/equal-data.ts';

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

const MONTH = '(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*';
/** A day in ISO 8601, or with the name of its month. */
const DAY = String.raw`[1-9]\d{3}-\d\d-(\d\d)|(?:[a-z]+,? )?(?:(\d\d?) ${MONTH}|${MONTH} (\d\d?),?) [1-9]\d{3}`;
const ZONED_TIME = String.raw`[T ]\d\d:\d\d[\d:.]* ?(?:Z|UTC|GMT|(?:GMT)?[+-][\d:]+)(?: \(.*\))?`;
const DATE = new RegExp(String.raw`^(${DAY})(?:${ZONED_TIME}|(?<=-\d\d))$`, 'i');
/** A smaller number of milliseconds is as likely to be seconds, or a date such as 20270131. */
const EPOCH_MS_MIN = 1e11;
/** A number in this range is more likely to be microseconds. Its end is the last valid date. */
const isMicroseconds = (time: number): boolean => time >= 1e15 && time < 8.64e15;

/** Whether the value means the same instant in every country and time zone. */
function isClearDate(value: unknown): boolean {
  if (typeof value !== 'string' && typeof value !== 'number') return false;
  const iso: string | null = new Date(value).toJSON();
  if (iso === null) return false;
  if (typeof value === 'number')
    return value === 0 || (Math.abs(value) >= EPOCH_MS_MIN && !isMicroseconds(value));
  const [, day, ...numbers] = DATE.exec(value) ?? [];
  // `Date` turns 30 February into a day in March.
  return value === iso || new Date(`${day} 00:00Z`).getUTCDate() === Number(numbers.join(''));
}

/** Objects are never equal as the items of a Set or the keys of a Map, but two bigints can be. */
function areDistinct(items: readonly unknown[]): boolean {
  const compared = (item: unknown) =>
    isObject(item) && item['$type'] !== 'bigint' ? item : JSON.stringify(item);
  return new Set(items.map(compared)).size === items.length;
}

const isPair = (entry: unknown): entry is unknown[] => Array.isArray(entry) && entry.length === 2;

/** What the `value` of a `$type` must be, the check for that, and its other fields. */
type Tag = [string, (value: unknown) => boolean, ...string[]];

const temporalTag = (type: string): Tag => [
  `a text that ${type}.from accepts`,
  (value) => {
    try {
      // From fields, `from` would ignore a misspelt one, and turn 30 February into the 28th.
      const json = temporalJson(temporalFrom(type, value, 'reject'));
      return typeof value === 'string' || isEqual(json, value);
    } catch {
      return false;
    }
  },
];

const TAGS: Readonly<Record<string, Tag>> = {
  Date: ['a date such as "2027-01-31", or with a time zone, "2027-01-31T10:00+01:00"', isClearDate],
  bigint: [
    'a string of digits',
    (value) =>
      typeof value === 'string'
        ? /^([+-]?\d+|0x[\da-f]+)$/i.test(value)
        : Number.isSafeInteger(value),
  ],
  Set: ['a list of distinct items', (value) => Array.isArray(value) && areDistinct(value)],
  Map: [
    'a list of [key, value] pairs with distinct keys',
    (value) =>
      Array.isArray(value) && value.every(isPair) && areDistinct(value.map(([key]) => key)),
  ],
  undefined: ['absent', (value) => value === undefined],
  Object: ['an object', isRecord, 'prototype'],
  Error: ['an object', isRecord, 'fields', 'keys', 'base', 'class'],
  ...Object.fromEntries(TEMPORAL_TYPES.map((type) => [type, temporalTag(type)])),
};

function problemOf({ $type: type, value, ...others }: Fields): string | undefined {
  const tag = typeof type === 'string' && Object.hasOwn(TAGS, type) && TAGS[type];
  if (!tag)
    return `has the $type ${JSON.stringify(type)}, but the types are ${Object.keys(TAGS).join(', ')}`;
  const [expected, isValid, ...fields] = tag;
  const unknown = Object.keys(others).find((name) => !fields.includes(name));
  if (unknown !== undefined) return `has the field "${unknown}", which its $type cannot store`;
  return isValid(value) ? undefined : `has the $type ${type}, so its \`value\` must be ${expected}`;
}

/** `isTag` is false where a `$type` is the user's own field: in the `value` of an Object or an Error. */
function* ambiguities(node: unknown, at: string, isTag = true): Generator<[Fields, string]> {
  if (!isObject(node)) return;
  const type = isTag ? node['$type'] : undefined;
  const problem = type !== undefined && problemOf(node);
  if (problem) yield [node, `${at} ${problem}`];
  for (const [key, inner] of Object.entries(node))
    yield* ambiguities(
      inner,
      Array.isArray(node) ? `${at}[${key}]` : `${at}.${key}`,
      key !== 'value' || (type !== 'Object' && type !== 'Error'),
    );
}

/**
 * Describes the first tagged value that would not be restored as the operator meant it. A value that
 * the `stored` record already has, such as an invalid Date, is accepted.
 */
export function ambiguityIn(snapshot: unknown, stored: string | null): string | undefined {
  const old = ambiguities(fieldsIn(stored).snapshot, '');
  const unedited = new Set(Array.from(old, ([node]) => JSON.stringify(node)));
  for (const [node, problem] of ambiguities(snapshot, 'snapshot'))
    if (!unedited.has(JSON.stringify(node))) return problem;
  return undefined;
}
