/** Recognizes Temporal values, which have no fields of their own, and converts them to and from JSON. */

const NAMES = [
  'Instant',
  'ZonedDateTime',
  'PlainDateTime',
  'PlainDate',
  'PlainTime',
  'PlainYearMonth',
  'PlainMonthDay',
  'Duration',
] as const;
const UNITS = 'year month week day hour minute second millisecond microsecond nanosecond';

export const TEMPORAL_TYPES: readonly string[] = NAMES.map((name) => `Temporal.${name}`);

/** Returns a type such as `Temporal.PlainDate`, also for the value of a polyfill. */
export function temporalTypeOf(value: unknown): string | undefined {
  const tag = (value as Partial<Temporal.Instant> | undefined)?.[Symbol.toStringTag];
  return tag && TEMPORAL_TYPES.includes(tag) ? tag : undefined;
}

/** Some runtimes have no `Temporal`. */
const classOf = (type: string) =>
  globalThis.Temporal?.[type.slice('Temporal.'.length) as (typeof NAMES)[number]];

/** Whether `temporalFrom` would restore the value. It restores no subclass and no added field. */
export function isTemporal(value: object): boolean {
  const type = temporalTypeOf(value);
  const isExact = type && Object.getPrototypeOf(value) === classOf(type)?.prototype;
  return isExact === true && Object.keys(value).length === 0;
}

/** Returns the text of RFC 9557, or the fields of a duration whose text would turn 1,500 ms into 1.5 s. */
export function temporalJson(value: unknown): string | object {
  const { offset, milliseconds, microseconds, nanoseconds } = value as Temporal.Duration &
    Temporal.ZonedDateTime;
  if ([milliseconds, microseconds, nanoseconds].some((amount) => Math.abs(amount) >= 1_000)) {
    const fields = UNITS.split(' ').map((unit) => [
      `${unit}s`,
      Reflect.get(value as object, `${unit}s`),
    ]);
    return Object.fromEntries(fields.filter(([, amount]) => amount !== 0));
  }
  // The usual text rounds the offset of a historical time zone to minutes.
  return String(value).replace(/[+-]\d\d:\d\d(?=\[)/, offset);
}

/** Reverses `temporalJson`. By default, a zoned time keeps its instant if its zone's rules have changed. */
export function temporalFrom(
  type: string,
  json: unknown,
  offset: 'use' | 'reject' = 'use',
): object {
  if (!classOf(type)) throw new SyntaxError(`This runtime has no ${type}.`);
  return (classOf(type) as typeof Temporal.ZonedDateTime).from(json as string, { offset });
}
