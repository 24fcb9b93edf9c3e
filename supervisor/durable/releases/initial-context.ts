/** Computes a machine's initial context without creating an actor. */
import type { AnyStateMachine } from 'xstate';
import { isMachine } from '../../xstate/shape.ts';
import { logicOf } from './chart.ts';
import type { SavedMachine } from './fit.ts';
import { isFields, type Fields } from './new-fields.ts';

/** An input that has every field and method, for a context that cannot be built from an empty one. */
export const ANY_INPUT: unknown = new Proxy(() => {}, {
  apply: () => ANY_INPUT,
  get: (_, key) => {
    if (key === Symbol.toPrimitive) return () => '';
    return key === Symbol.iterator ? () => [].values() : ANY_INPUT;
  },
});
/** A key such as a date is data, and changes although the machine does not. */
const DATA_KEY = /^\d|(?<![a-z])\d{4}/i;

/** Returns undefined if the context cannot be built from this input alone. */
export function initialContext(
  machine: AnyStateMachine,
  input: () => unknown,
  self: unknown = { id: '' },
): Fields | undefined {
  const { context } = machine.config as { readonly context?: unknown };
  try {
    const scope = () => ({ input: input() ?? {}, spawn: () => {}, self });
    return { ...((typeof context === 'function' ? context(scope()) : context) as object) };
  } catch {
    return undefined;
  }
}

const neutralContexts = new WeakMap<AnyStateMachine, Fields | undefined>();

/** An initial context without any actor's data. Its keys are the same for all actors, and at each start. */
export function neutralContext(machine: AnyStateMachine): Fields | undefined {
  if (!neutralContexts.has(machine)) {
    const compute = () =>
      initialContext(machine, () => ({})) ??
      initialContext(machine, () => ANY_INPUT) ??
      initialContext(machine, () => ANY_INPUT, ANY_INPUT);
    const context = compute();
    neutralContexts.set(machine, context && withStableKeys(context, compute() ?? {}, [context]));
  }
  return neutralContexts.get(machine);
}

function withStableKeys(fields: Fields, again: Fields, above: readonly unknown[]): Fields {
  const stable = Object.entries(fields).filter(([key]) => key in again && !DATA_KEY.test(key));
  return Object.fromEntries(
    stable.map(([key, value]) => {
      if (above.includes(value)) return [key, undefined];
      if (!isFields(value)) return [key, value];
      return [key, withStableKeys(value, Object(again[key]) as Fields, [...above, value])];
    }),
  );
}

/** No fingerprint shows a field that a `context` function takes from a constant or another function. */
export function lacksField(logic: unknown, { context = {}, children = {} }: SavedMachine): boolean {
  if (!isMachine(logic)) return false;
  if (typeof logic.config.context === 'function')
    for (const field in neutralContext(logic)) if (!(field in context)) return true;

  // Without its whole input, a child could get the fields that only another input gives.
  return Object.values(children).some(
    ({ src, snapshot }) =>
      snapshot?.origin && !snapshot.origin.omitted && lacksField(logicOf(logic, src), snapshot),
  );
}
