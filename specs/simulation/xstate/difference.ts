/** Compares a program under XState and in a tree. */
import { MODES, type Mode, type ModeName } from './modes.ts';
import { isRefusal } from './show.ts';
import {
  playOptionsOf,
  traceInTree,
  traceInXState,
  type Observation,
  type PlayOptions,
  type Trace,
} from './trace.ts';

/**
 * - `differs`: a fact has another value, whatever the tree has logged.
 * - `failed`: only the actor in the tree fails.
 * - `refused`: its step fails because the program does what cannot be stored, as documented.
 */
export const KINDS = ['differs', 'failed', 'refused'] as const;

export interface Difference {
  readonly kind: (typeof KINDS)[number];
  /** Counts the steps of the script from 1. The start is step 0. */
  readonly step: number;
  readonly fact: string;
  readonly expected: string;
  readonly actual: string;
  readonly warnings: readonly string[];
  /** XState has left an actor running after its parent has ended. */
  readonly hasOrphans?: boolean;
}

export const ABSENT = 'nothing';

/** The custom actions in a list of effects. */
const notesIn = (effects = ''): string[] =>
  effects.split('; ').filter((effect) => /^(note|report) /.test(effect));

function isSubsequence(some: readonly string[], all: readonly string[]): boolean {
  let matched = 0;
  for (const item of all) if (item === some[matched]) matched++;
  return matched === some.length;
}

/** Allows the differences that the manual promises. */
function agrees(fact: string, expected: Observation, actual: Observation, mode: Mode): boolean {
  const wanted = expected.facts[fact];
  const found = actual.facts[fact];

  // A keyed actor has no `on`, and a listener is lost with its process.
  if (fact === 'emitted' && (mode.kind === 'keyed' || actual.mayLoseEffects)) return true;
  // A custom action runs at most once, so a kill can lose it.
  if (fact.startsWith('effects') && actual.mayLoseEffects)
    return isSubsequence(notesIn(found), notesIn(wanted));

  return wanted === found;
}

function compareStep(
  expected: Observation,
  actual: Observation,
  mode: Mode,
): Omit<Difference, 'step' | 'warnings'> | undefined {
  const kind = 'differs';
  if (expected.failure !== undefined) {
    if (actual.failure !== undefined) return undefined;
    return { kind, fact: 'failure', expected: expected.failure, actual: ABSENT };
  }
  if (actual.failure !== undefined) {
    return { kind: 'failed', fact: 'failure', expected: ABSENT, actual: actual.failure };
  }

  const fact = Object.keys({ ...expected.facts, ...actual.facts }).find(
    (name) => !agrees(name, expected, actual, mode),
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
export function firstDifference(
  expected: Trace,
  actual: Trace,
  mode: Mode,
): Difference | undefined {
  for (const [step, observation] of expected.entries()) {
    const found = compareStep(observation, actual[step], mode);
    const { hasOrphans } = observation;
    if (found) return { ...found, step, hasOrphans, warnings: actual[step].warnings };
  }
  return undefined;
}

export type Outcome = Difference | 'equal' | 'invalid';

/** Returns a function that compares the program in any mode. XState runs the program only once. */
export function comparerOf(
  text: string,
  { mayBeRefused = false } = {},
): (mode: Mode) => Promise<Outcome> {
  const references = new Map<string, Trace | undefined>();
  async function reference(options: PlayOptions) {
    const key = JSON.stringify(options);
    if (!references.has(key)) references.set(key, await traceInXState(text, options));
    return references.get(key);
  }

  return async (mode) => {
    const options = playOptionsOf(mode);
    const expected = await reference(options);
    if (!expected) return 'invalid';

    const actual = await traceInTree(text, mode);
    const difference = firstDifference(expected, actual, mode);
    if (!difference) return 'equal';
    if (mayBeRefused && difference.kind === 'failed' && isRefusal(difference.actual))
      return { ...difference, kind: 'refused' };

    // Events that are sent together may also arrive one by one.
    const spaced = await reference({ ...options, isSpaced: true });
    return spaced && !firstDifference(spaced, actual, mode) ? 'equal' : difference;
  };
}

/** Compares the text of a program, which declares `main` and `script`, in one mode. */
export const compare = (text: string, mode: ModeName): Promise<Outcome> =>
  comparerOf(text)(MODES[mode]);
