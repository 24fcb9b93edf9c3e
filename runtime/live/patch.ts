/** The difference between two values as JSON. A growing string or array costs only its addition. */

type Key = string | number;
type Fields = Readonly<Record<Key, unknown>>;

/** Replaces (`=`), appends to (`+`) or removes (`-`) the value at a path. */
export type Change = readonly [path: readonly Key[], how: '=' | '+' | '-', value?: unknown];

const isPlain = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;

const own = (of: unknown, key: Key): unknown =>
  Object.hasOwn(of as Fields, key) ? (of as Fields)[key] : undefined;

/** What `JSON.stringify` sees of a value, without looking at its fields. */
function visible(value: unknown): unknown {
  const { toJSON } = (value ?? {}) as { toJSON?: unknown };
  const seen: unknown = typeof toJSON === 'function' ? toJSON.call(value) : value;
  return typeof seen === 'function' || typeof seen === 'symbol' ? undefined : seen;
}

/** Returns the changes that turn the JSON of `before` into the JSON of `after`. */
export function diff(before: unknown, after: unknown, path: readonly Key[] = []): Change[] {
  const [a, b] = [visible(before), visible(after)];
  if (Object.is(a, b)) return [];
  if (b === undefined) return [typeof path.at(-1) === 'number' ? [path, '=', null] : [path, '-']];
  if (typeof a === 'string' && typeof b === 'string' && b.startsWith(a))
    return [[path, '+', b.slice(a.length)]];
  const changes: Change[] = [];
  const compare = (key: Key, from: unknown, to: unknown): void => {
    if (from !== to) for (const one of diff(from, to, [...path, key])) changes.push(one);
  };
  if (Array.isArray(a) && Array.isArray(b) && b.length >= a.length) {
    for (let at = 0; at < a.length; at++) {
      compare(at, a[at], b[at]);
      // The items have probably moved, and the whole array is shorter than its changes.
      if (changes.length > 4 + a.length / 2) return [[path, '=', b]];
    }
    if (b.length > a.length) changes.push([path, '+', b.slice(a.length)]);
  } else if (isPlain(a) && isPlain(b)) {
    for (const key of Object.keys(b)) compare(key, own(a, key), b[key]);
    for (const key of Object.keys(a)) if (!Object.hasOwn(b, key)) compare(key, a[key], undefined);
  } else changes.push([path, '=', b]);
  return changes;
}

/**
 * Whether `diff(a, b)` certainly equals `diff(c, d)`: each field is unchanged in both pairs, or has
 * identical values in both. This takes far less time than `diff`.
 */
export function changeAlike(a: unknown, b: unknown, c: unknown, d: unknown): boolean {
  if (!isPlain(a) || !isPlain(b) || !isPlain(c) || !isPlain(d)) return false;
  for (const fields of [a, b, c, d])
    for (const key in fields) {
      const isAlike =
        a[key] === b[key] ? c[key] === d[key] : a[key] === c[key] && b[key] === d[key];
      if (!isAlike || key === 'toJSON') return false;
    }
  return true;
}

const hasItems = (list: readonly unknown[], items: readonly unknown[]): boolean =>
  list.length === items.length && items.every((item, at) => item === list[at]);

/**
 * Returns a value equal to `after` that reuses the unchanged parts of `before`. Each commit is parsed
 * from scratch, so without this, `diff` would compare the whole state again for every client.
 */
export function reusing(before: unknown, after: unknown): unknown {
  if (before === after) return after;
  if (Array.isArray(before) && Array.isArray(after)) {
    const items = after.map((item, at) => reusing(before[at], item));
    return hasItems(before, items) ? before : items;
  }
  if (!isPlain(before) || !isPlain(after)) return after;

  const keys = Object.keys(after);
  const values = keys.map((key) => reusing(own(before, key), after[key]));
  if (hasItems(Object.keys(before), keys) && hasItems(Object.values(before), values)) return before;
  return Object.fromEntries(keys.map((key, at) => [key, values[at]]));
}

/** Copies only the objects on the change's path, so that selectors of other parts keep their result. */
export function apply(value: unknown, change: Change, depth = 0): unknown {
  const [path, how, given] = change;
  const key = path[depth];
  if (key === undefined) return how === '+' ? (value as unknown[]).concat(given) : given;
  const inner = apply(own(value, key), change, depth + 1);
  if (Array.isArray(value)) return value.with(key as number, inner);
  const copy = { ...(value as Fields), [key]: inner };
  if (inner === undefined) delete copy[key];
  return copy;
}
