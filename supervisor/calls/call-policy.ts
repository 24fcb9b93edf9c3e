/** The `calls` option of a child spec, and the promises that it can name. */
import type { AnyActorLogic, ProvidedActor } from 'xstate';
import { synchronous } from '../callbacks.ts';
import type { Backoff } from '../child-spec.ts';
import type { ActorsOf } from '../typed-tree.types.ts';
import { fromPromise } from '../xstate/five.ts';
import { runsMachine } from '../xstate/shape.ts';

// oxlint-disable-next-line typescript/no-explicit-any -- As in `Promise.catch`, the caller knows the type.
type Any = any;

/** How the tree retries and limits one promise. */
export interface CallPolicy {
  /** The most attempts. One that a crash or a move interrupts counts too. Default: 10. */
  readonly attempts?: number;
  /** The time limit of one attempt, after which its `signal` is aborted. Default: 60,000. */
  readonly timeoutMs?: number;
  /** The delay between attempts. Default: `{ minMs: 1000, maxMs: 300_000, factor: 2, jitter: 0.5 }`. */
  readonly backoff?: Partial<Omit<Backoff, 'resetAfterMs'>>;
  /**
   * The most attempts at one time, among all children of the supervisor. For keyed actors, it holds
   * for all processes together. Default: no limit.
   */
  readonly concurrency?: number;
  /** The most attempts that begin per second, shared like `concurrency`. Default: no limit. */
  readonly perSecond?: number;
  /** Returns true for an error that is not worth another attempt. Throwing counts as false. */
  isFinal?(this: void, error: Any): boolean;
  /**
   * Returns the delay in milliseconds that the service asks for, if any. The process also holds back
   * its other calls of this name, for at most `backoff.maxMs`.
   */
  retryAfterMs?(this: void, error: Any): number | undefined;
}

export const ATTEMPTS_DEFAULT = 10;

/** The names of the promises of a machine and its child machines. Any string if its type has none. */
export type CallName<Logic> = [PromiseName<ActorsOf<Logic>>] extends [never]
  ? string
  : PromiseName<ActorsOf<Logic>>;

type PromiseName<Actor> = Actor extends ProvidedActor
  ? Actor['logic'] extends { readonly root: unknown }
    ? PromiseName<ActorsOf<Actor['logic']>>
    : Actor['logic'] extends { transition(...args: Any): { readonly context: unknown } }
      ? never
      : Actor['src']
  : never;

const PROMISE_START = String(fromPromise(async () => {}).start);

/** XState does not tag promise logic, but its `start` method always has the same source. */
export const isPromiseLogic = ({ start }: AnyActorLogic): boolean =>
  String(start) === PROMISE_START;

export const namedActorsIn = (logic: unknown): [string, AnyActorLogic][] =>
  runsMachine(logic)
    ? Object.entries(logic.implementations.actors as Record<string, AnyActorLogic>)
    : [];

/** Lists the named promises of a machine and its child machines. */
export function promiseNamesIn(root: AnyActorLogic): string[] {
  const names = new Set<string>();
  const logics = new Set<unknown>([root]);

  for (const logic of logics) {
    for (const [name, actor] of namedActorsIn(logic))
      if (isPromiseLogic(actor)) names.add(name);
      else logics.add(actor);
    if (!runsMachine(logic)) continue;

    const nodes = [logic.root];
    for (const { states, config } of nodes) {
      nodes.push(...Object.values(states));
      for (const { src } of [config.invoke ?? []].flat()) logics.add(src);
    }
  }
  return [...names];
}

/**
 * Applies a policy's rule to an error. A function such as `(error) => error.response.status` throws for a time-out.
 * That counts as no answer. Throws a `TypeError` if the rule returns a thenable.
 */
export function classify(
  policy: CallPolicy,
  option: 'isFinal' | 'retryAfterMs',
  error: unknown,
): unknown {
  let result;
  try {
    result = policy[option]?.(error);
  } catch {
    // The error is not of the kind that the rule looks for.
    return undefined;
  }
  return synchronous(option, result);
}
