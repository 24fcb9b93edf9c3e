/** Replays a path with other data or other steps, and says how the result differs. */
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import type { GraphParts } from './graph.ts';
import { EXTRA, type Choice, type Shape } from './invented.ts';
import type { Call, Probes, Source } from './probes.ts';
import { isFieldName } from './spies.ts';
import { faultKey, isIgnored, pathTo, type Stimulus, type Visit } from './steps.ts';

const EXTRAS_MAX = 25;
const LESSONS_MAX = 40;
/** XState replaces the error of a guard, and keeps only its message. */
const NULL_ACCESS =
  /Cannot (read|set|destructure) propert|Cannot convert undefined|Cannot use 'in'/;
export const WRONG_TYPE = /is not (a function|iterable)|Cannot create property|BigInt/;

/** Whether the step has failed as it does for a value that is missing or has another type. */
export const lacksData = ({ fault }: Visit): boolean =>
  fault?.kind === 'NaN' ||
  [NULL_ACCESS, WRONG_TYPE].some((one) => one.test(errorMessage(fault?.error)));

/** Another choice for a shape in the step at `depth`, or another time and other random numbers for that step. */
export type Change = { readonly depth: number } & (
  | { readonly shape: Shape; readonly choice: Choice }
  | { readonly chance: number }
);

/** Stops at a step that fails or cannot occur. With `like`, it also stops where it leaves that path. */
export function follow(
  { steps, stimuli }: GraphParts,
  from: Visit | undefined,
  planned: readonly Stimulus[],
  like?: readonly Visit[],
): Visit {
  let last = from;
  for (const stimulus of planned) {
    if (last && (last.fault || isIgnored(last) || !stimuli.allows(last, stimulus))) break;
    last = steps.take(last, stimulus);
    if (like && last.taken.join() !== like[last.depth]?.taken.join()) break;
  }
  return last as Visit;
}

export const stimuliOf = (visit: Visit): Stimulus[] =>
  pathTo(visit).map(({ stimulus }) => stimulus);

/** The same path with all that its last step can teach about its data. */
export function settled(parts: GraphParts, visit: Visit): Visit {
  const planned = stimuliOf(visit);
  let last = follow(parts, undefined, planned);
  for (let lessons = 0; lessons < LESSONS_MAX && parts.probes.learn(last); lessons++)
    last = follow(parts, undefined, planned);
  return last;
}

export function replay(parts: GraphParts, visit: Visit, changes: readonly Change[]): Visit {
  const path = pathTo(visit);
  const first = Math.min(...changes.map(({ depth }) => depth));
  const planned = path
    .slice(first)
    .map(({ stimulus, depth }) =>
      changes.filter((one) => one.depth === depth).reduce(changed, stimulus),
    );
  return follow(parts, path[first - 1], planned, path);
}

function changed(stimulus: Stimulus, change: Change): Stimulus {
  const { guess } = stimulus;
  if ('chance' in change) return { ...stimulus, chance: change.chance };
  if (guess?.root !== change.shape.root) return stimulus;
  const choices = new Map(guess.choices).set(change.shape, change.choice);
  return { ...stimulus, guess: { ...guess, choices } };
}

/**
 * The fields that a spread object may lack: those that the call has read from the context, and after a failure, which
 * may be in a local copy, all that its code names.
 */
export function extrasFor({ shape }: Source, call: Call, probes: Probes, visit: Visit): Shape[] {
  if (!shape.isSpread || (shape === shape.root && shape.key !== '')) return [];
  const read = call.reads
    .filter(({ path }) => path[0] === 'context')
    .flatMap(({ path }) => path.slice(1));
  const named =
    lacksData(visit) && (call.reads.at(-1)?.value ?? null) !== null
      ? [...probes.constantsOf(call.code).words]
      : [];
  return [...new Set([...read.toReversed(), ...named, ...(shape === shape.root ? [] : ['entry'])])]
    .filter(
      (key) =>
        isFieldName(key) &&
        /^[A-Za-z_$]/.test(key) &&
        !(key in []) &&
        (key !== 'type' || shape !== shape.root),
    )
    .slice(0, EXTRAS_MAX)
    .map((key) => shape.field(key, { usual: EXTRA }))
    .filter(({ usual }) => usual === EXTRA);
}

/** What a call read and returned, without the values. It hides indexes, invented keys, and `tried` as a key that was not found. */
export function courseOf({ reads, result }: Call, tried?: unknown): string {
  const paths = reads.map(({ path, key, value }) =>
    (key === tried && value === undefined ? [...path.slice(0, -1), '#'] : path)
      .join('.')
      .replace(/\.([^.]*-)?\d+\b/g, '.#'),
  );
  return `${result} ${[...new Set(paths)].join()}`;
}

/** What a step read and decided. */
export function decisionsOf(visit: Visit, probes: Probes, key: unknown): string {
  const courses = probes.callsOf(visit).map((call) => courseOf(call, key));
  return `${visit.taken.join()} ${faultKey(visit)} ${visit.effects} ${courses.join(';')}`;
}
