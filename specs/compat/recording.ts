/**
 * A recording has one line of JSON for each result, `[label, value]`. In a value, `<number>` and the like stand for any
 * value of that type, and a list that starts with `<more>` may have further items, in any order.
 */
import { existsSync, readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { documented } from './releases.ts';

export type Results = Map<string, unknown>;

export const MORE = '<more>';
const ANY = '<any>';

/** Fields with prose, a time or a measurement. Only their type is frozen. */
const VARYING =
  /^(message|hint|explain|summary|stack|mermaid|what|rev|pid|port|chars)$|(At|atMs|AtMs|geMs|inceMs|ntilMs|Bytes)$/;

const isPlaceholder = (value: unknown) => typeof value === 'string' && /^<\w+>$/.test(value);
const typeOf = (value: unknown): string =>
  `<${value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value}>`;
const isObject = (value: unknown) => typeOf(value) === '<object>';

export function parseResults(text: string): Results {
  const lines = text.split('\n').filter(Boolean);
  const results = new Map(lines.map((line) => JSON.parse(line)));
  if (results.size < lines.length) throw new Error(`Two results have the same label:\n${text}`);
  return results;
}

/** Returns what two runs of one release have in common. */
export function common(one, other, key = ''): unknown {
  if (typeOf(one) !== typeOf(other)) return ANY;
  if (isPlaceholder(one) && one === other) return one;
  if (Array.isArray(one)) {
    if (one.length === other.length) return one.map((item, at) => common(item, other[at], key));
    const isShared = (item) => item !== MORE && other.some((it) => isDeepStrictEqual(item, it));
    return [MORE, ...one.filter(isShared)];
  }
  if (!isObject(one))
    return one === null || (one === other && !VARYING.test(key)) ? one : typeOf(one);
  const shared = Object.keys(one).filter((name) => name in other);
  // The keys of `whyUncovered` are transitions, and its values are prose.
  const keyOf = (name) => (key === 'whyUncovered' ? 'message' : name);
  return Object.fromEntries(
    shared.map((name) => [name, common(one[name], other[name], keyOf(name))]),
  );
}

/** Prose, paths, digests, dates, and the names and versions of this computer and release. */
const VARYING_TEXT = /\s|^\/.|@|[0-9a-f]{16}|^\d{4}-\d\d-|^v?(?![01]\.0\.0$)\d+\.\d+\.\d+(-\w+)?$/;
/** Fields that may be null or not, depending on the computer and on timing. */
const UNKNOWN =
  /^(\w+DiskBytes|cpuPercent|p95Ms|noSandbox|noImages|pasta|limits|hasStore|lastRecoveryFailure|clockOffsetMs|commit)$/;
/** Sizes and measurements, which two runs can have in common by chance. */
const MEASURED =
  /^(fabric|pausedMs|duration|bytes|size|binary_size|connections|cpu\w*|memory(?!_mb)\w*|\w*(took|duration|commit)Ms)$/i;

/** Reduces those parts of a command's output to their types. */
export function generalized(value, isMeasured = false): unknown {
  if (Array.isArray(value)) return value.map((item) => generalized(item, isMeasured));
  if (isObject(value))
    return Object.fromEntries(
      Object.entries(value).map(([key, inner]) => [
        key,
        UNKNOWN.test(key) ? ANY : generalized(inner, isMeasured || MEASURED.test(key)),
      ]),
    );
  const varies =
    typeof value === 'string'
      ? VARYING_TEXT.test(value) || value === hostname()
      : isMeasured && typeof value === 'number';
  return varies ? typeOf(value) : value;
}

/** Lists where today's value differs from a recorded one. Objects may have more fields. */
export function differences(recorded, today, path = ''): string[] {
  const differs = [`${path}: was ${JSON.stringify(recorded)}, is ${JSON.stringify(today)}`];
  if (today === undefined) return differs;
  if (recorded === ANY || recorded === typeOf(today) || recorded === today) return [];
  if (typeOf(recorded) !== typeOf(today)) return differs;
  if (Array.isArray(recorded) && recorded[0] === MORE)
    return recorded
      .slice(1)
      .filter((item) => !today.some((it) => differences(item, it).length === 0))
      .map((item) => `${path}: has lost ${JSON.stringify(item)}`);
  if (Array.isArray(recorded) ? recorded.length !== today.length : !isObject(recorded))
    return differs;
  return Object.keys(recorded).flatMap((key) =>
    differences(recorded[key], today[key], `${path}.${key}`),
  );
}

export const readRecording = (file: string): Results => parseResults(readFileSync(file, 'utf8'));

/**
 * Lists where today's results differ from a recording in `documented/`, as `LABEL.FIELD: …`. A program or a session that
 * is newer than the previous release has no recording yet.
 */
export function differencesFrom(file: string, today: Results): string[] {
  const recorded = existsSync(documented(file)) ? [...readRecording(documented(file))] : [];
  return recorded.flatMap(([label, value]) => differences(value, today.get(label), label));
}
