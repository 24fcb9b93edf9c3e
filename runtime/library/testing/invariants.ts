/**
 * Checks the invariants in a model's `always`. A search is synchronous, so it passes over an invariant that returns a
 * thenable. Its caller then awaits that invariant in the states that the search has found.
 */
import type { AnyMachineSnapshot } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { abandon, isThenable } from '../../../supervisor/callbacks.ts';

type Invariant = (state: AnyMachineSnapshot) => unknown;
type Model = { readonly always?: Readonly<Record<string, Invariant>> };

/** The invariants that have returned a thenable. */
const thenables = new WeakSet<Invariant>();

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
    thenables.add(isSatisfied);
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

/** For a synchronous function, after its search. Throws a `TypeError`, because it has not checked such an invariant. */
export function refuseAsyncInvariants({ always = {} }: Model): void {
  for (const [name, isSatisfied] of Object.entries(always))
    if (thenables.has(isSatisfied))
      throw new TypeError(
        `The invariant "${name}" in \`always\` must not be asynchronous. Only \`modelTests\`, \`exploreTree\` and the command \`machine test\` await an invariant.`,
      );
}
