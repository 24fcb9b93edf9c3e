/** Compares a program under XState and in a tree. */
import { MODES, type Mode, type ModeName } from './modes.ts';
import { traceInTree, traceInXState, type Observation, type Trace } from './trace.ts';

/**
 * - `silent`: the tree has logged nothing.
 * - `warned`: the tree has logged a warning, which may be about something else.
 * - `failed`: only the actor in the tree fails.
 * - `refused`: it fails because a value cannot be stored, as documented.
 */
export const KINDS = ['silent', 'warned', 'failed', 'refused'] as const;

export interface Difference {
  readonly kind: (typeof KINDS)[number];
  /** Counts the steps of the script from 1. The start is step 0. */
  readonly step: number;
  readonly fact: string;
  readonly expected: string;
  readonly actual: string;
  readonly warnings: readonly string[];
}

const REFUSAL = /UNSERIALISABLE|EVENT_REFUSED|LETTER_INVALID|plain data/;
export const ABSENT = 'nothing';

/** As documented, a keyed actor has no `on`. */
const isCompared = (fact: string, mode: Mode): boolean =>
  fact !== 'emitted' || mode.kind !== 'keyed';

function compareStep(
  expected: Observation,
  actual: Observation,
  mode: Mode,
): Omit<Difference, 'step' | 'warnings'> | undefined {
  const kind = actual.warnings.length > 0 ? 'warned' : 'silent';
  if (expected.failure !== undefined) {
    if (actual.failure !== undefined) return undefined;
    return { kind, fact: 'failure', expected: expected.failure, actual: ABSENT };
  }
  if (actual.failure !== undefined) {
    const failed = REFUSAL.test(actual.failure) ? 'refused' : 'failed';
    return { kind: failed, fact: 'failure', expected: ABSENT, actual: actual.failure };
  }

  const fact = Object.keys({ ...expected.facts, ...actual.facts }).find(
    (name) => isCompared(name, mode) && expected.facts[name] !== actual.facts[name],
  );
  if (fact === undefined) return undefined;
  return {
    kind,
    fact,
    expected: expected.facts[fact] ?? ABSENT,
    actual: actual.facts[fact] ?? ABSENT,
  };
}

/** A run ends early only with a failure or a status, so the traces differ before one of them ends. */
function firstDifference(expected: Trace, actual: Trace, mode: Mode): Difference | undefined {
  for (const [step, observation] of expected.entries()) {
    const found = compareStep(observation, actual[step], mode);
    if (found) return { ...found, step, warnings: actual[step].warnings };
  }
  return undefined;
}

export type Outcome = Difference | 'equal' | 'invalid';

/** Returns a function that compares the program in any mode. XState runs the program only once. */
export function comparerOf(text: string): (name: ModeName) => Promise<Outcome> {
  const references = new Map<string, Trace | undefined>();
  async function reference(options: Parameters<typeof traceInXState>[1]) {
    const key = JSON.stringify(options);
    if (!references.has(key)) references.set(key, await traceInXState(text, options));
    return references.get(key);
  }

  return async (name) => {
    const mode: Mode = MODES[name];
    const expected = await reference({});
    if (!expected) return 'invalid';

    const actual = await traceInTree(text, mode);
    const difference = firstDifference(expected, actual, mode);
    if (!difference) return 'equal';

    // Events that are sent together may also arrive one by one.
    const spaced = await reference({ isSpaced: true });
    return spaced && !firstDifference(spaced, actual, mode) ? 'equal' : difference;
  };
}

/** Compares the text of a program, which declares `main` and `script`, in one mode. */
export const compare = (text: string, mode: ModeName): Promise<Outcome> => comparerOf(text)(mode);
