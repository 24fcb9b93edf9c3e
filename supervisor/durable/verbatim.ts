/** Spares large values the searches for refs, errors and values that JSON lacks. */
import { hasActiveNodes } from '../xstate/internals.ts';

type Fields = Readonly<Record<string, unknown>>;

/** An object with more keys is a collection, and one with fewer is a structure of named fields. */
export const RECORD_KEYS_MAX = 32;
/** Deeper values take the usual way, which also reports cycles. */
const DEPTH_MAX = 100;
const FIELD_DEPTH_MAX = 4;

/** A value that `JSON.stringify` writes correctly as it is. No search can look inside. */
export class Verbatim {
  readonly #value: unknown;

  constructor(value: unknown) {
    this.#value = value;
  }

  toJSON(): unknown {
    return this.#value;
  }
}

/** A machine's snapshot looks like plain data, but has its own stored form. */
export const isPlainObject = (value: object): value is Fields =>
  Object.getPrototypeOf(value) === Object.prototype && !hasActiveNodes(value);

/** Whether a key needs an escape or a mark. */
export const isReservedKey = (key: string): boolean =>
  key.length > 4 && (key === '$type' || key.includes('$$'));

function isJson(value: unknown, depth: number): boolean {
  if (typeof value === 'number') return Number.isFinite(value) && !Object.is(value, -0);
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean';
  if (value === null) return true;
  if (depth > DEPTH_MAX) return false;

  if (Array.isArray(value)) {
    for (let at = 0; at < value.length; at++) if (!isJson(value[at], depth + 1)) return false;
    return value.constructor === Array;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const key in value) {
    const field = (value as Fields)[key];
    if (isReservedKey(key) || (key === 'sessionId' && 'send' in value)) return false;
    if (typeof field !== 'string' && !isJson(field, depth + 1)) return false;
  }
  return true;
}

/** Returns a copy of a context in which the collections that are plain JSON are `Verbatim`. */
export function withVerbatim(value: unknown, depth = 0): unknown {
  if (typeof value !== 'object' || value === null || depth > FIELD_DEPTH_MAX) return value;
  if (Array.isArray(value))
    return value.length > RECORD_KEYS_MAX && isJson(value, 0) ? new Verbatim(value) : value;
  if (!isPlainObject(value)) return value;

  const keys = Object.keys(value);
  if (keys.length > RECORD_KEYS_MAX) return isJson(value, 0) ? new Verbatim(value) : value;
  const copy = { ...value };
  for (const key of keys) copy[key] = withVerbatim(value[key], depth + 1);
  return copy;
}
