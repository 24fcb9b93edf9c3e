/** Values of every Temporal type, with what a careless conversion would lose. */
const { Duration, Instant, PlainDate, PlainDateTime, PlainTime, ZonedDateTime } = Temporal;

export const TEMPORALS = [
  new Instant(-1n),
  // This hour occurs twice.
  ZonedDateTime.from('2026-10-25T02:30:00.000000001+01:00[Europe/Berlin][u-ca=hebrew]'),
  // This offset has seconds.
  ZonedDateTime.from('1970-01-01T12:00[Africa/Monrovia]'),
  ZonedDateTime.from('2001-01-01T12:00[+05:30]'),
  PlainDateTime.from('-000100-01-31T10:00:00.123456789'),
  PlainDate.from('2026-01-31[u-ca=japanese]'),
  PlainTime.from('23:59:59.999999999'),
  PlainDate.from('2026-01-31').toPlainYearMonth(),
  PlainDate.from('2026-01-31[u-ca=hebrew]').toPlainYearMonth(),
  PlainDate.from('2024-02-29').toPlainMonthDay(),
  Duration.from('P1Y2M3W4DT100H0.000000001S'),
  Duration.from({ days: -1, milliseconds: -1_500 }),
  new Duration(),
];

/** Node's own deep comparison takes all values of one type as equal. */
export const detailsOf = (values) =>
  Array.from(values, (value) => [
    value.constructor,
    String(value),
    value.epochNanoseconds,
    value.milliseconds,
  ]);
