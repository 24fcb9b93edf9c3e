/**
 * Checks the invariants in a model's `always`. A search is synchronous, so it passes over an invariant that returns a
 * thenable. Its caller then awaits that invariant in the states that the search has found.
 */
import type { AnyMachineSnapshot } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { abandon, isThenable, isUnawaited } from '../../../supervisor/callbacks.ts';
import { callerOf } from '../../system/process-logger.ts';

type Invariant = (state: AnyMachineSnapshot) => unknown;
type Model = { readonly always?: Readonly<Record<string, Invariant>> };

/** The last thenable that each invariant has returned, if any. */
const thenables = new WeakMap<Invariant, unknown>();

const invariantsIn = (state: AnyMachineSnapshot, { always = {} }: Model) =>
  state.status === 'error' ? [] : Object.entries(always);

const broken = (name: string, result: unknown): Error =>
  new Error(`The invariant "${name}" is ${String(result)}.`);

const thrown = (name: string, cause: unknown): Error =>
  new Error(`The invariant "${name}" throws: ${errorMessage(cause)}`, { cause });

/** Throws if a synchronous invariant does not hold. */
export function checkInvariants(state: AnyMachineSnapshot, model: Model): AnyMachineSnapshot {
  for (const [name, isSatisfied] of invariantsIn(state, model)) {
    let result;
    try {
      result = isSatisfied(state);
    } catch (cause) {
      throw thrown(name, cause);
    }
    if (!result) throw broken(name, result);
    if (!isThenable(result)) continue;
    abandon(result);
    thenables.set(isSatisfied, result);
  }
  return state;
}

/** Resolves to the error of the first asynchronous invariant that does not hold. Call it after the search. */
export async function awaitInvariants(
  state: AnyMachineSnapshot,
  model: Model,
): Promise<Error | undefined> {
  for (const [name, isSatisfied] of invariantsIn(state, model))
    try {
      const result = !thenables.has(isSatisfied) || (await isSatisfied(state));
      if (!result) return broken(name, result);
    } catch (cause) {
      return thrown(name, cause);
    }
  return undefined;
}

export const hasAsyncInvariant = ({ always = {} }: Model): boolean =>
  Object.values(always).some((isSatisfied) => thenables.has(isSatisfied));

/** For a synchronous function, after its search. */
export function warnOfAsyncInvariants(owner: string, { always = {} }: Model): void {
  for (const isSatisfied of Object.values(always))
    isUnawaited('always', isSatisfied, thenables.get(isSatisfied), callerOf(owner, isSatisfied));
}
