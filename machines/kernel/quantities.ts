/** Parses human-readable durations and sizes in flags, environment variables and files. */

const TIME_UNITS: readonly (readonly [RegExp, number])[] = [
  [/^(?:ms|msecs?|milliseconds?)$/i, 1],
  [/^(?:s|secs?|seconds?)$/i, 1_000],
  // A bare capital M means months in systemd and nginx, so it is not accepted.
  [/^m$|^[Mm](?:ins?|INS?|inutes?|INUTES?)$/, 60_000],
  [/^(?:h|hrs?|hours?)$/i, 3_600_000],
  [/^(?:d|days?)$/i, 86_400_000],
  [/^(?:w|weeks?)$/i, 604_800_000],
];

/** Rejects `1.000`, because the point could be a thousands separator. */
const NUMBER = String.raw`(?![1-9]\d{0,2}\.\d{3}(?!\d))\d{1,16}(?:\.\d{1,9})?`;
const BARE = new RegExp(`^${NUMBER}$`);
const TIME_PART = new RegExp(String.raw`(${NUMBER})\s*([a-z]+)\s*`, 'giy');
const SIZE = new RegExp(String.raw`^(${NUMBER})\s*(?:([kmgt])i?b?|(b|bytes?))?$`, 'i');

export const DURATION_EXAMPLES = 'a time such as 30s, 1h30m or 7d';
const SIZE_EXAMPLES = 'a size such as 512m or 2g';

/**
 * Parses `500ms`, `1.5h`, `1h30m` or `7 days` into whole milliseconds. A bare number is multiplied
 * by `bareMs`. Returns undefined for invalid input.
 */
export function durationMs(typed: string, bareMs = 1_000): number | undefined {
  const text = typed.trim();
  if (BARE.test(text)) return Math.round(Number(text) * bareMs);
  let [ms, length, lastUnitMs] = [0, 0, Infinity];
  for (const [part, number, unit = ''] of text.matchAll(TIME_PART)) {
    const unitMs = TIME_UNITS.find(([name]) => name.test(unit))?.[1];
    if (unitMs === undefined || unitMs >= lastUnitMs) return undefined;
    ms += Number(number) * unitMs;
    length += part.length;
    lastUnitMs = unitMs;
  }
  return length > 0 && length === text.length ? Math.round(ms) : undefined;
}

/**
 * Parses `512m`, `1.5 GB` or `64KiB` into whole bytes. Prefixes are powers of 1024, as in Docker
 * and nginx. A bare number is multiplied by `bareBytes`. Returns undefined for invalid input.
 */
export function sizeBytes(typed: string, bareBytes = 1): number | undefined {
  const [, number, prefix, bytes] = SIZE.exec(typed.trim()) ?? [];
  if (number === undefined) return undefined;
  if (prefix === undefined) return Math.round(Number(number) * (bytes ? 1 : bareBytes));
  return Math.round(Number(number) * 1024 ** ('kmgt'.indexOf(prefix.toLowerCase()) + 1));
}

/** The unit of a setting, inferred from its key or option name. */
const SETTINGS = [
  { name: /(?:[a-z]Ms|_ms)$/, read: durationMs, unit: 1 },
  { name: /^(?:timeout|ttl)$|[a-z](?:Seconds|_seconds)$/, read: durationMs, unit: 1_000 },
  { name: /[a-z](?:BytesMax|_bytes_max)$|^shmBytes$/, read: sizeBytes, unit: 1 },
  { name: /^memory(?:_mb|Mb)?$/, read: sizeBytes, unit: 1024 ** 2 },
] as const;

const settingOf = (name: string) => SETTINGS.find((one) => one.name.test(name));

/**
 * Converts a value to the setting's unit, rounding up: `"2s"` is 2000 for `startTimeoutMs`, and
 * `"1g"` is 1024 for `memory_mb`. Other values are returned unchanged.
 */
export function inUnitOf<Value>(name: string, value: Value): Value | number {
  const setting = settingOf(name);
  if (setting === undefined || typeof value !== 'string' || /^\d*\.[\d.]*$/.test(value))
    return value;
  const amount = setting.read(value, setting.unit);
  return amount === undefined ? value : Math.ceil(amount / setting.unit);
}

/**
 * A suffix for a "must be a whole number" error, naming the other format that the setting accepts,
 * if any.
 */
export function orWithUnit(name: string): string {
  const read = settingOf(name)?.read;
  if (read === undefined) return '';
  return `, or ${read === durationMs ? DURATION_EXAMPLES : SIZE_EXAMPLES}`;
}

/** Keys under these are user-defined, so their values are not converted. */
const FREE_KEYS = new Set(['env', 'headers']);

/** Applies `inUnitOf` to every value of a parsed configuration file. */
export function withUnits(settings: unknown): unknown {
  if (typeof settings !== 'object' || settings === null) return settings;
  if (Array.isArray(settings) || settings instanceof Date) return settings;
  return Object.fromEntries(
    Object.entries(settings).map(([key, value]: [string, unknown]) => [
      key,
      FREE_KEYS.has(key) ? value : withUnits(inUnitOf(key, value)),
    ]),
  );
}

const BINARY_UNITS = ['B', 'KiB', 'MiB', 'GiB'];

/** `1.5 MiB`. */
export function byteCount(bytes: number): string {
  const power = Math.min(BINARY_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const scaled = bytes / 1024 ** power;
  return `${power === 0 ? String(bytes) : scaled.toFixed(1)} ${BINARY_UNITS[power] ?? 'B'}`;
}

/** `1 instance`, `2 instances`. */
export const counted = (count: number, noun: string): string =>
  `${String(count)} ${noun}${count === 1 ? '' : 's'}`;

/** Formats an RFC 3339 timestamp in UTC as `2026-01-02 14:03 UTC`. */
export const formatMinute = (time: string): string => `${time.slice(0, 16).replace('T', ' ')} UTC`;
