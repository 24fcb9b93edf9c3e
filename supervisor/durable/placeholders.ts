/**
 * Replaces live objects, such as actor refs, with placeholders that can be stored. Plain data that
 * looks like a placeholder has its keys escaped, so that it comes back unchanged.
 */

/** The field that marks a placeholder. */
export const PLACEHOLDER = 'mesh$$type';
/** The field that marks a child in the context of XState's persisted snapshots. */
export const XSTATE_MARK = 'xstate$$type';
/** In a stored event, an object with only this field is a placeholder for the actor at a path. */
export const PATH_MARK = 'mesh$$path';
/** Text without this string has no placeholders of ours and no escaped keys. */
export const MARK_PREFIX = 'mesh$$';
const ESCAPE = 'mesh$$:';

/** Where a value is stored. A key is escaped only where it would be misread. */
export type Position = 'context' | 'event' | 'other';

type Fields = Readonly<Record<string, unknown>>;

/** `replace` is offered each object, and returns its replacement or undefined. */
export interface Replacer {
  replace(value: object, position: Position): unknown;
  onCycle?(): void;
}

const NOTHING: Replacer = { replace: () => undefined };

/** Returns the value with placeholders and escaped keys. Only the parts that change are copied. */
export function escaped<Value>(value: Value, position: Position, replacer = NOTHING): Value {
  try {
    return rewritten(value, position, replacer, escapedKey, true) as Value;
  } catch (error) {
    // The stack overflowed in a cycle, which the serializer reports with its location.
    if (!(error instanceof RangeError)) throw error;
    replacer.onCycle?.();
    return value;
  }
}

/** Reverses `escaped`. */
export const unescaped = <Value>(value: Value, replacer = NOTHING): Value =>
  rewritten(value, 'other', replacer, unescapedKey, true) as Value;

function escapedKey(key: string, object: Fields, position: Position, isTop: boolean): string {
  const isReserved = key.includes('$$')
    ? key === PLACEHOLDER ||
      key === XSTATE_MARK ||
      key.startsWith(ESCAPE) ||
      (key === PATH_MARK && position === 'event')
    : // XState takes any object in a context for an actor if it has these three fields.
      key === 'sessionId' &&
      position === 'context' &&
      !isTop &&
      'send' in object &&
      'ref' in object;
  return isReserved ? ESCAPE + key : key;
}

const unescapedKey = (key: string): string =>
  key.startsWith(ESCAPE) ? key.slice(ESCAPE.length) : key;

function rewritten(
  value: unknown,
  position: Position,
  replacer: Replacer,
  keyOf: typeof escapedKey,
  isTop = false,
): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return rewrittenArray(value, position, replacer, keyOf);
  const replacement = replacer.replace(value, position);
  if (replacement !== undefined) return replacement;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null)
    return rewrittenObject(value as Fields, position, replacer, keyOf, isTop);
  if (prototype !== Map.prototype && prototype !== Set.prototype) return value;
  const items = [...(value as Set<never>)];
  const changed = rewrittenArray(items, 'other', replacer, keyOf) as never[];
  if (changed === items) return value;
  return prototype === Map.prototype ? new Map(changed) : new Set(changed);
}

function rewrittenArray(
  array: readonly unknown[],
  position: Position,
  replacer: Replacer,
  keyOf: typeof escapedKey,
): readonly unknown[] {
  let copy: unknown[] | undefined;
  for (let index = 0; index < array.length; index++) {
    const item = rewritten(array[index], position, replacer, keyOf);
    if (!Object.is(item, array[index])) (copy ??= [...array])[index] = item;
  }
  return copy ?? array;
}

function rewrittenObject(
  object: Fields,
  position: Position,
  replacer: Replacer,
  keyOf: typeof escapedKey,
  isTop: boolean,
): Fields {
  let entries: [string, unknown][] | undefined;
  let index = 0;
  for (const key in object) {
    // This runs for every field of every record. No reserved key is shorter than `ESCAPE`.
    const name = key.length < ESCAPE.length ? key : keyOf(key, object, position, isTop);
    const original = object[key];
    const field =
      typeof original === 'object' ? rewritten(original, position, replacer, keyOf) : original;
    if (name !== key || !Object.is(field, original))
      (entries ??= Object.entries(object))[index] = [name, field];
    index++;
  }
  return entries ? Object.fromEntries(entries) : object;
}
