/** Compares the life of an actor in two runs. `accepted.ts` lists what may differ. */
import { isDeepStrictEqual as isEqual } from 'node:util';
import { uidIn, type Views } from './observation.ts';
import { ROUNDS_BEFORE } from './program.ts';
import type { Effect } from './world.ts';

export interface Run {
  /** The actors just before the release. */
  readonly before: Views;
  /** The actors after the release, and after each later round. */
  readonly after: readonly Views[];
  readonly effects: readonly Effect[];
}

export interface Difference {
  readonly kind: 'suspension' | 'state' | 'path' | 'context' | 'call' | 'effect' | 'entry';
  readonly detail: string;
}

/** An extra key changes the meaning of these fields. */
const EXACT_FIELDS = /checklist|payment/;

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** Describes each value of `expected` that `actual` does not have. */
export function mismatches(expected: unknown, actual: unknown, path = ''): string[] {
  const isComparedByKey =
    isObject(expected) &&
    isObject(actual) &&
    expected['length'] === actual['length'] &&
    !EXACT_FIELDS.test(path);

  if (isComparedByKey)
    return Object.keys(expected)
      .filter((key) => key !== 'wakes')
      .flatMap((key) => mismatches(expected[key], actual[key], path ? `${path}.${key}` : key));
  if (isEqual(expected, actual)) return [];
  return [`${path} is ${JSON.stringify(actual)}, not ${JSON.stringify(expected)}`];
}

type IsOld = (text: string) => boolean;

/** Returns a test for whether a state, call or effect belongs to a part that this release has. */
export function partsOf(releaseText: string): IsOld {
  const uids = new Set(releaseText.match(/(?<='left |service\(|paused)\d+/g)?.map(Number));
  return (text) => uids.has(uidIn(text));
}

const isEntry = (text: string): boolean => text.startsWith('entered');

/**
 * Whether the first and the last release have taken an actor along the same path. Only then does the
 * fresh actor say what the stored one must do. The fresh actor may also be in states that are new.
 */
export function hasSamePast(key: string, stored: Run, fresh: Run, isOld: IsOld): boolean {
  const entersActiveNewState = (text: string) =>
    isEntry(text) && !isOld(text) && fresh.before[key].states.includes(`${uidIn(text)}`);
  const pastOf = ({ before, effects }: Run) => ({
    isDone: before[key].isDone,
    machines: Object.keys(before[key].contexts).sort(),
    states: before[key].states.filter(isOld),
    calls: before[key].calls.filter(isOld).map(uidIn),
    effects: effects
      .filter((effect) => effect.key === key && effect.round < ROUNDS_BEFORE)
      .filter(({ text }) => !entersActiveNewState(text)),
  });
  return isEqual(pastOf(stored), pastOf(fresh));
}

/** A new state may be entered late, so the round of an entry is not compared. */
const effectsOf = ({ effects, after }: Run, key: string): string[] =>
  effects
    .filter((effect) => effect.key === key && effect.round < ROUNDS_BEFORE + after.length - 1)
    .map(({ round, text }) => (isEntry(text) ? text : `${text} in round ${round}`));

function surplus(items: readonly string[], others: readonly string[]): string[] {
  const left = [...items];
  for (const other of others) if (left.includes(other)) left.splice(left.indexOf(other), 1);
  return left;
}

const tookOtherPath = (key: string, run: Run, reference: Run): boolean =>
  surplus(effectsOf(reference, key), effectsOf(run, key)).some((effect) =>
    effect.includes('fired'),
  );

export function firstDifference(key: string, run: Run, reference: Run): Difference | undefined {
  for (const [at, views] of run.after.entries()) {
    const actual = views[key];
    const expected = reference.after[at][key];
    if (actual.error || actual.isSuspended)
      return { kind: 'suspension', detail: actual.error ?? 'it is suspended' };

    const data = mismatches(expected.contexts, actual.contexts).join(', ');
    if (!isEqual(actual.states, expected.states))
      return {
        kind: 'state',
        detail: `it is in [${actual.states}], not [${expected.states}]. ${data}`,
      };
    // Another path can lead to the same state, for example past a new timer.
    if (data)
      return { kind: tookOtherPath(key, run, reference) ? 'path' : 'context', detail: data };
    if (!isEqual(actual.calls, expected.calls))
      return { kind: 'call', detail: `it calls [${actual.calls}], not [${expected.calls}]` };
  }

  const missing = surplus(effectsOf(reference, key), effectsOf(run, key));
  const extra = surplus(effectsOf(run, key), effectsOf(reference, key));
  if (missing.length + extra.length === 0) return undefined;

  const kind = extra.length === 0 && missing.every(isEntry) ? 'entry' : 'effect';
  return { kind, detail: `it lacks the effects [${missing}], and adds [${extra}]` };
}
