/**
 * Determines when log lines were written, from their own timestamps or from when they were
 * observed.
 */

const TIME_KEYS = ['time', 'timestamp', '@timestamp', 'ts'];
/** Only the start of a line is searched, because later timestamps are part of the message. */
const HEAD_CHARS = 100;
/** Matches RFC 3339, also with a space, a comma or no time zone. */
const DATE_TIME = /\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:[.,]\d{1,9})?(?:Z|[+-]\d\d:?\d\d)?/;
/** The Common Log Format: 02/Jan/2026:03:04:05 +0000. */
const COMMON_LOG = /(\d\d)\/([A-Z][a-z]{2})\/(\d{4})[: ](\d\d:\d\d:\d\d(?: [+-]\d{4})?)/;
/** Smaller numbers are seconds. As milliseconds, they would date from 1973 or earlier. */
const SECONDS_MAX = 1e11;

/**
 * Returns the line's timestamp in epoch milliseconds, or undefined if it has none. A timestamp
 * without a zone is local time.
 */
export function lineTimeMs(line: string): number | undefined {
  const head = line.slice(0, HEAD_CHARS);
  const ms = line.startsWith('{') ? jsonTimeMs(line) : Number.NaN;
  if (!Number.isNaN(ms)) return ms;
  const [, day, month, year, clock] = COMMON_LOG.exec(head) ?? [];
  const text =
    day === undefined
      ? DATE_TIME.exec(head)?.[0].replace(' ', 'T').replace(',', '.')
      : `${day} ${month ?? ''} ${year ?? ''} ${clock ?? ''}`;
  const found = text === undefined ? Number.NaN : Date.parse(text);
  return Number.isNaN(found) ? undefined : found;
}

function jsonTimeMs(line: string): number {
  let fields: Record<string, unknown>;
  try {
    fields = JSON.parse(line) as Record<string, unknown>;
  } catch {
    return Number.NaN;
  }
  const value = TIME_KEYS.map((key) => fields[key]).find((one) => one !== undefined);
  if (typeof value === 'number') return value < SECONDS_MAX ? value * 1_000 : value;
  return typeof value === 'string' ? Date.parse(value) : Number.NaN;
}

/**
 * A line's timestamp is trusted only if it is this close to the observed time, which rules out
 * other time zones.
 */
const TOLERANCE_MS = 3_000;

export interface SeenLine {
  readonly line: string;
  /** The time by which the line existed. Undefined if the log was not being watched. */
  readonly seenMs: number | undefined;
}

export interface TimedLine {
  readonly line: string;
  readonly atMs: number;
}

/**
 * Assigns non-decreasing times to the lines of one log. A line without a timestamp, as in a stack
 * trace, inherits the previous line's time if both were observed together. `changedMs` is the log's
 * modification time.
 */
export function withTimes(lines: readonly SeenLine[], changedMs: number): TimedLine[] {
  const known = lines.map(({ line, seenMs }, index) => {
    const loggedMs = lineTimeMs(line);
    if (loggedMs !== undefined && Math.abs(loggedMs - (seenMs ?? loggedMs)) <= TOLERANCE_MS)
      return loggedMs;
    return index > 0 && seenMs === lines[index - 1]?.seenMs ? undefined : seenMs;
  });
  let atMs = known.find((time) => time !== undefined) ?? changedMs;
  return lines.map(({ line }, index) => {
    atMs = Math.max(atMs, known[index] ?? atMs);
    return { line, atMs };
  });
}
