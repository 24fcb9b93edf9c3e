/** Records what one of a machine's functions reads from the context and the event. */
import type { Rerun } from '../behaviour/forcing.ts';
import { isPlain } from '../behaviour/stand-in.ts';
import { copyOf, entriesOf } from '../in-place.ts';

export interface Read {
  readonly owner: object;
  readonly key: string;
  /** Such as `['context', 'user', 'name']`. */
  readonly path: readonly string[];
  readonly value: unknown;
}

export interface Watcher {
  /** Returns the value that the function gets. */
  see(read: Read): unknown;
  /** Whether to look into a value that is not plain data. */
  opens?(value: unknown): boolean;
  onSpread?(owner: object): void;
}

/** Returns a function that wraps a value. It works on copies, so the machine changes no plain data. */
export function createWatch(watcher: Watcher): (value: unknown, path: string[]) => unknown {
  const proxies = new Map<unknown, unknown>();
  const watch = (owner: unknown, path: string[]): unknown => {
    if (!isPlain(owner) && !Array.isArray(owner) && !watcher.opens?.(owner)) return owner;
    if (!proxies.has(owner)) proxies.set(owner, proxyOf(owner as object, path));
    return proxies.get(owner);
  };

  const proxyOf = (owner: object, path: string[]): object => {
    const read = (key: string, value: unknown): unknown =>
      watch(watcher.see({ owner, key, path: [...path, key], value }), [...path, key]);
    if (typeof owner === 'function') return (...args: unknown[]) => read('()', owner(...args));

    /** A copy of the whole context, which every `assign` makes, uses none of its fields. */
    let copied = 0;
    const copy = Array.isArray(owner) ? [...owner] : Object.fromEntries(entriesOf(owner));
    return new Proxy(Object.setPrototypeOf(copy, Object.getPrototypeOf(owner)) as object, {
      get(_, key) {
        const value: unknown = Reflect.get(Object.hasOwn(copy, key) ? copy : owner, key);
        return typeof key === 'string' && copied-- <= 0 ? read(key, value) : value;
      },
      has(_, key) {
        if (typeof key === 'string' && !Array.isArray(owner)) read(key, Reflect.get(owner, key));
        return key in copy;
      },
      ownKeys() {
        watcher.onSpread?.(owner);
        if (path.join() === 'context') copied = Object.keys(copy).length;
        return Reflect.ownKeys(copy);
      },
    });
  };
  return watch;
}

/** The reads up to the function's end or exception. */
export function watchReads(rerun: Rerun): Read[] {
  const reads: Read[] = [];
  const watch = createWatch({ see: (read) => (reads.push(read), read.value) });
  try {
    withClonableProxies(() =>
      rerun((args) => ({
        ...args,
        context: watch(args.context, ['context']),
        event: watch(args.event, ['event']),
      })),
    );
  } catch {
    // The caller has seen this exception in the first run.
  }
  return reads;
}

/** The real `structuredClone` throws on a proxy, which would hide how the copy is used. */
export function withClonableProxies<Result>(run: () => Result): Result {
  const real = globalThis.structuredClone;
  globalThis.structuredClone = <Value>(value: Value): Value => {
    try {
      return real(value);
    } catch {
      return copyOf(value) as Value;
    }
  };
  try {
    return run();
  } finally {
    globalThis.structuredClone = real;
  }
}
