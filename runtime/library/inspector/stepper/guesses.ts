/** The data that the stepper tries when the user has given none, and its notation as JSON. */
import type { AnyStateMachine } from 'xstate';
import {
  TEMPORAL_TYPES,
  temporalFrom,
  temporalTypeOf,
} from '../../../../machines/kernel/temporal.ts';
import { hasActiveNodes } from '../../../../supervisor/xstate/internals.ts';
import { isPlain, standIn, standInPath } from '../../testing/behaviour/stand-in.ts';
import { firstGuesses } from '../../testing/search/search-machine.ts';
import { secretsOf, type Visit } from '../../testing/search/steps.ts';

/** The guesses that are tried for one click. */
const GUESSES_MAX = 12;
const DEPTH_MAX = 8;

const searches = new WeakMap<AnyStateMachine, Map<string, readonly Visit[]>>();

function guessedSteps(machine: AnyStateMachine, startWith: readonly string[]): readonly Visit[] {
  try {
    return firstGuesses(machine, { startWith }).filter(
      (visit) => visit.stimulus.guess && secretsOf(visit).length === 0,
    );
  } catch {
    // The step then gets a stand-in, and shows its own errors.
    return [];
  }
}

/** The guesses of `modelTests` for an event type. Those that took `transition` come first. */
export function guessesFor(
  machine: AnyStateMachine,
  startWith: readonly string[],
  type: string,
  transition = '',
): unknown[] {
  const known = searches.get(machine) ?? new Map<string, readonly Visit[]>();
  const visits = known.get(startWith.join()) ?? guessedSteps(machine, startWith);
  searches.set(machine, known.set(startWith.join(), visits));

  const taking = visits.filter(({ taken }) => taken[0] === transition);
  const values = [...taking, ...visits]
    .filter(({ event }) => event.type === type)
    .map(({ stimulus: { field }, event }): unknown => (field ? event[field] : event));
  return [...new Set(values)].slice(0, GUESSES_MAX).map((value) => {
    if (!isPlain(value) || value['type'] !== type) return value;
    const { type: _, ...fields } = value;
    return fields;
  });
}

function mapLeaves(
  value: unknown,
  map: (leaf: unknown, key: string) => unknown,
  key = '',
  depth = 0,
): unknown {
  const inner = (item: unknown, name = key) => mapLeaves(item, map, name, depth + 1);
  if (depth > DEPTH_MAX) return map(value, key);
  if (Array.isArray(value)) return value.map((item) => inner(item));
  if (!isPlain(value) || hasActiveNodes(value)) return map(value, key);
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, inner(item, name)]));
}

/** Replaces each stand-in with its path. */
export const withPaths = (value: unknown): unknown =>
  mapLeaves(value, (leaf) => (standInPath(leaf) ? `(any ${standInPath(leaf)})` : leaf));

/** Writes a guess as JSON that the user can edit. A function comes back as a stand-in. */
export const toEditable = (value: unknown): unknown =>
  mapLeaves(withPaths(value), (leaf, key) => {
    if (typeof leaf === 'function') return `(any ${key})`;
    if (typeof leaf === 'bigint') return `(bigint ${leaf})`;
    if (leaf instanceof Date) return `(date ${leaf.toJSON()})`;
    if (temporalTypeOf(leaf)) return `(${temporalTypeOf(leaf)} ${String(leaf)})`;
    if (!(leaf instanceof Error)) return leaf;
    return toEditable({ message: leaf.message, ...Object.fromEntries(Object.entries(leaf)) });
  });

export const fromEditable = (value: unknown): unknown =>
  mapLeaves(value, (leaf) => {
    const [, kind = '', text = ''] = /^\((\S+) (.*)\)$/.exec(String(leaf)) ?? [];
    if (kind === 'any') return standIn(text);
    if (kind === 'bigint') return BigInt(text);
    if (TEMPORAL_TYPES.includes(kind)) return temporalFrom(kind, text, 'reject');
    return kind === 'date' ? new Date(text) : leaf;
  });
