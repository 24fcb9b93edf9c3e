/** Formats values for display. */
import { byteCount, counted } from '../../../../machines/kernel/quantities.ts';

export { shortDigest } from '../../../../machines/kernel/ids.ts';
export { byteCount, counted };

const UNITS: readonly (readonly [string, number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
];

/** Formats a duration with at most its two largest units: `3d 4h`, `12s`, `0.4s`. */
export function duration(ms: number): string {
  if (ms < 10_000) return `${(Math.max(0, ms) / 1_000).toFixed(1)}s`;
  const index = UNITS.findIndex(([, unitMs]) => ms >= unitMs);
  const [unit, unitMs] = UNITS[index] ?? ['s', 1_000];
  const next = UNITS[index + 1];
  const first = `${String(Math.floor(ms / unitMs))}${unit}`;
  const rest = next === undefined ? 0 : Math.floor((ms % unitMs) / next[1]);
  return next === undefined || rest === 0 ? first : `${first} ${String(rest)}${next[0]}`;
}

/** Formats the time elapsed since an RFC 3339 timestamp or a Unix time in milliseconds. */
export const age = (since: string | number, nowMs: number): string =>
  duration(nowMs - (typeof since === 'string' ? Date.parse(since) : since));

/** Quotes text as a single shell word. */
export const quoted = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;
