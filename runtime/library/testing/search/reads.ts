/** Records what one of a machine's functions reads from the context and the event. */
import type { Rerun } from '../behaviour/forcing.ts';
import { isPlain } from '../behaviour/stand-in.ts';
import { withClonableProxies } from './steps.ts';

export interface Read {
  readonly owner: object;
  readonly key: string;
  readonly value: unknown;
}

/** The reads up to the function's end or exception. It gets copies, so it changes no plain data. */
export function watchReads(rerun: Rerun): Read[] {
  const reads: Read[] = [];
  const proxies = new Map<unknown, unknown>();
  const watch = (owner: unknown): unknown => {
    if (!isPlain(owner) && !Array.isArray(owner)) return owner;

    const get = (copy: object, key: string | symbol): unknown => {
      const value: unknown = Reflect.get(copy, key);
      if (typeof key === 'string') reads.push({ owner, key, value });
      return watch(value);
    };
    if (!proxies.has(owner))
      proxies.set(owner, new Proxy(Array.isArray(owner) ? [...owner] : { ...owner }, { get }));
    return proxies.get(owner);
  };

  try {
    withClonableProxies(() =>
      rerun((args) => ({ ...args, context: watch(args.context), event: watch(args.event) })),
    );
  } catch {
    // The caller has seen this exception in the first run.
  }
  return reads;
}
