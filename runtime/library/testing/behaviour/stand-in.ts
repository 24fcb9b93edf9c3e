/** A stand-in replaces data that nobody described. It allows any use, and is shown as its path. */
import { types } from 'node:util';

/** A stand-in is never null, so a loop over one ends only through this limit. */
const USES_MAX = 5_000;

const paths = new WeakMap<object, string>();
let uses = 0;
let reads = new Map<string, string[]>();

/**
 * Call this before each step. The result collects the paths that the step reads, each with the
 * names of the callbacks that were passed to it.
 */
export function resetStandIns(): ReadonlyMap<string, readonly string[]> {
  uses = 0;
  reads = new Map();
  return reads;
}

/** Such as `output.user.id`. Undefined for any other value. */
export const standInPath = (value: unknown): string | undefined => paths.get(value as object);

export const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' &&
  value !== null &&
  !types.isProxy(value) &&
  // Jest runs tests in another realm, which has its own `Object.prototype`.
  Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;

/**
 * `fixed` gives real values to some paths. An entry `"output.match calls": "ok"` makes
 * `output.match({ ok, failed })` call `ok`.
 */
export function standIn(path: string, fixed: Readonly<Record<string, unknown>> = {}): unknown {
  if (Object.hasOwn(fixed, path)) return fixed[path];

  const parts = new Map<string, unknown>();
  const part = (suffix: string): unknown => {
    if (++uses > USES_MAX) throw new RangeError('A loop over a stand-in does not end.');
    // What happens to the result of a call depends on how the code is written, so the path ends there.
    if (path.endsWith('()')) return proxy;

    if (!reads.has(path + suffix)) reads.set(path + suffix, []);
    if (!parts.has(suffix)) parts.set(suffix, standIn(path + suffix, fixed));
    return parts.get(suffix);
  };

  // A bound function can be called and constructed, and has no `prototype` that a proxy must report.
  const proxy: object = new Proxy(Object.bind(null), {
    get(_, key) {
      if (key === Symbol.toPrimitive)
        return (hint: string) => (hint === 'number' ? 1 : `<${path}>`);
      if (key === Symbol.iterator) return () => [part('.0')].values();
      if (key === 'toJSON') return () => `<${path}>`;
      if (key === 'length') return 1;
      if (typeof key === 'symbol' || /^(then$|xstate\$|__)/.test(key)) return undefined;
      return part(`.${key}`);
    },
    apply(_, __, [handlers]) {
      const keys = isPlain(handlers) ? Object.keys(handlers) : [];
      const callbacks = keys.filter(
        (key) => typeof handlers[key] === 'function' && !paths.has(handlers[key]),
      );
      if (callbacks.length > 0) reads.set(path, callbacks);

      const chosen = callbacks.find((key) => fixed[`${path} calls`] === key);
      return chosen === undefined ? part('()') : handlers[chosen](part(`.${chosen}`));
    },
    construct: () => part('()') as object,
    has: (_, key) => typeof key === 'string',
    set: () => true,
  });
  paths.set(proxy, path);
  return proxy;
}

/**
 * A stand-in for a value that exists, but cannot be computed. Whatever is made from it stays recognizable: as
 * a number it is NaN, and as a collection it has one item. XState takes it for an ordinary function.
 */
export function unknownValue(path: string, isItem = false): object {
  const text = `<${path}>`;
  const plain = standIn(path) as object;
  const proxy: object = new Proxy(plain, {
    get(_, key) {
      if (key === Symbol.toPrimitive) return (hint: string) => (hint === 'number' ? NaN : text);
      if (key === Symbol.iterator) return () => [proxy].values();
      if (key === 'forEach') return (visit: (...item: unknown[]) => void) => visit(proxy, proxy);
      if (key === 'length') return NaN;
      if (key === 'name') return text;
      if (key === text) return unknownValue(path, true);

      const part: unknown = Reflect.get(plain, key);
      const partPath = standInPath(part);
      return partPath === undefined ? part : unknownValue(partPath, isItem);
    },
    apply: () => proxy,
    construct: () => proxy,
    has: () => false,
    // An item has no items, so that a recursive walk ends.
    ownKeys: () => (isItem ? [] : [text]),
    getOwnPropertyDescriptor: (_, key) =>
      key === text ? { configurable: true, enumerable: true } : undefined,
  });
  paths.set(proxy, path);
  return proxy;
}

/** An event of which every field except `type` comes from a stand-in. */
export const standInEvent = (type: string, fields = standIn('event')): { type: string } =>
  new Proxy(
    { type },
    {
      get: (_, key) => (key === 'type' ? type : Reflect.get(fields as object, key)),
      has: () => true,
    },
  );
