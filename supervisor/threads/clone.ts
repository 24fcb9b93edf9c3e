/** Carries Temporal values through a structured clone, which refuses them. */
import {
  isTemporal,
  temporalFrom,
  temporalJson,
  temporalTypeOf,
} from '../../machines/kernel/temporal.ts';

/** A clone keeps the identity of objects, so `temporals` tells the placeholders from data that looks alike. */
interface Packed {
  readonly value: unknown;
  readonly temporals: Set<unknown>;
}

/** Copies what a structured clone would copy, except the objects for which `replace` returns a value. */
function copyWith(whole: unknown, replace: (value: object) => unknown): unknown {
  const copies = new Map<object, unknown>();
  const copyOf = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value;
    if (copies.has(value)) return copies.get(value);

    const replacement = replace(value);
    const copy = replacement ?? emptyLike(value) ?? value;
    copies.set(value, copy);
    if (replacement || copy === value) return copy;

    const isCollection = value instanceof Map || value instanceof Set;
    for (const [key, item] of isCollection ? value.entries() : Object.entries(value))
      if (copy instanceof Map) copy.set(copyOf(key), copyOf(item));
      else if (copy instanceof Set) copy.add(copyOf(item));
      else Object.defineProperty(copy, key, { ...FIELD, value: copyOf(item) });
    return copy;
  };
  return copyOf(whole);
}

const FIELD = { writable: true, enumerable: true, configurable: true };

function emptyLike(value: object): object | undefined {
  if (Array.isArray(value)) return value.slice();
  if (value instanceof Map) return new Map();
  if (value instanceof Set) return new Set();
  return Object.prototype.toString.call(value) === '[object Object]' ? {} : undefined;
}

/** Passes the value to `clone`, and packs it only if that throws. The receiver must call `unpacked`. */
export function cloneWith<Result>(clone: (value: unknown) => Result, whole: unknown): Result {
  try {
    return clone(whole);
  } catch (error) {
    const temporals = new Set<unknown>();
    const value = copyWith(whole, (one) => {
      const placeholder = isTemporal(one) ? [temporalTypeOf(one), temporalJson(one)] : undefined;
      if (placeholder) temporals.add(placeholder);
      return placeholder;
    });
    if (temporals.size === 0) throw error;
    return clone({ value, temporals } satisfies Packed);
  }
}

/** Reverses `cloneWith`, for a message that has no field `temporals` of its own. */
export function unpacked<Message>(message: Message): Message {
  const { value, temporals } = message as Packed;
  if (!temporals) return message;
  return copyWith(value, (one) =>
    temporals.has(one) ? temporalFrom(...(one as [string, unknown])) : undefined,
  ) as Message;
}

/** Like `structuredClone`. */
export const cloneOf = <Value>(value: Value): Value =>
  unpacked(cloneWith(structuredClone, [value]) as [Value])[0];
