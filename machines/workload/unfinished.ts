/**
 * Reads the entries of a history that have no result of their own yet: the pending deployment, and
 * those that it has superseded. Histories are newest first.
 */
import { BY_RENEWAL } from './certificate-rules.ts';
import type { MarkedChange } from './changes.ts';
import type { Change, Configuration, Deployment } from './plan.ts';
import { withParentChanges } from './related-apps.ts';

type Entry = Pick<
  Deployment,
  'generation' | 'digest' | 'restart' | 'min' | 'max' | 'outcome' | 'reason'
> & {
  readonly changes?: readonly MarkedChange[] | null;
};

export const hasChange = (entry: Pick<Entry, 'changes'>, ...kinds: Change['kind'][]): boolean =>
  entry.changes?.some(({ kind }) => kinds.includes(kind)) ?? false;

/** Whether an entry belongs to a decision about the version, as opposed to an adjustment. */
export const setsVersion = (entry: Entry): boolean =>
  hasChange(entry, 'version', 'rollback') || entry.changes?.[0]?.isDeployment === true;

/** No variable has a space in its name. */
const RANGE = 'instance range';

/** The names of the values that an entry changes. */
const valuesOf = (entry: Entry | undefined): string[] =>
  (entry?.changes ?? []).flatMap((change) =>
    'set' in change ? [...change.set, ...change.removed] : change.kind === 'scale' ? [RANGE] : [],
  );

const isSupersededBy = (entry: Entry | undefined, next: Entry | undefined): boolean =>
  entry?.outcome === 'superseded' && next?.generation === entry.generation + 1;

/**
 * The entry whose outcome decides that of a generation. A superseded change lives on in its
 * successor, unless its version or all its values were replaced.
 */
export function carrierOf<One extends Entry>(
  history: readonly One[],
  generation: number,
): One | undefined {
  let at = history.findIndex((one) => one.generation === generation);
  const own = history[at];
  if (own === undefined) return undefined;
  let values = valuesOf(own);
  const livesOn = (next: Entry): boolean => {
    const isSameRange = next.min === own.min && next.max === own.max;
    const isKept = (name: string) =>
      !valuesOf(next).includes(name) || (name === RANGE && isSameRange);
    if (setsVersion(own)) {
      // A rollback cancels an unfinished one, unless it asks for the same values.
      const isRepeated = hasChange(own, 'rollback') && values.every(isKept);
      return next.digest === own.digest && (isRepeated || !hasChange(next, 'rollback'));
    }
    if (values.length === 0) return true;
    values = values.filter(isKept);
    return values.length > 0;
  };
  while (isSupersededBy(history[at], history[at - 1]) && livesOn(history[at - 1] as One)) at--;
  return history[at];
}

/**
 * An undo takes back only a deployment. It keeps each `scale` and `restart` since `generation` that
 * has not failed or been replaced: the app has their count, and runs even if it was stopped.
 */
export const keptByUndo = (history: readonly Deployment[], generation: number): Deployment[] =>
  history.filter(
    (one) =>
      one.generation > generation &&
      hasChange(one, 'scale', 'restart') &&
      !setsVersion(one) &&
      // The mesh itself restarts an app for a certificate, and scales a finished one to zero.
      (one.origin?.by === undefined ? one.max > 0 : one.origin.by !== BY_RENEWAL) &&
      /succeeded|pending/.test(carrierOf(history, one.generation)?.outcome ?? ''),
  );

/** Whether the stopped plan has all that an entry has changed. */
export const isKeptByStop = (entry: Entry, stopped: Pick<Entry, 'digest'>): boolean =>
  hasChange(entry, 'rollback')
    ? entry.digest === stopped.digest
    : hasChange(entry, 'variables', 'secrets', 'scale') && !setsVersion(entry);

/** The entry that stopped the app, unless a deployment has since left it running. */
export function stopInEffect<One extends Entry>(history: readonly One[]): One | undefined {
  const entry = history.find(
    ({ outcome }) => !['pending', 'superseded', 'failed'].includes(outcome),
  );
  return entry && hasChange(entry, 'stop') ? entry : undefined;
}

export interface WithoutVersion<One> {
  /** The entry that has the version and the hosts. Undefined if the app has had no other version. */
  readonly base: One | undefined;
  readonly min: number;
  readonly max: number;
  readonly configuration: Configuration;
}

/**
 * What an app has if its unfinished versions are cancelled: the state before them, with the
 * adjustments since then. `history[0]` counts as unfinished. Undefined if no unfinished entry sets
 * a version.
 */
export function withoutUnfinishedVersion<One extends Entry>(
  history: readonly One[],
  settingsOf: (entry: One) => Configuration,
): WithoutVersion<One> | undefined {
  let count = 1;
  while (isSupersededBy(history[count], history[count - 1])) count++;
  const first = history.slice(0, count).findLastIndex(setsVersion);
  const oldest = history[first];
  if (oldest === undefined) return undefined;

  const earlier = history.slice(first + 1);
  const base =
    first + 1 < count
      ? earlier[0]
      : (stopInEffect(earlier) ?? earlier.find(({ outcome }) => outcome === 'succeeded'));
  let { min, max } = base ?? { min: 1, max: 1 };
  let configuration = base ? settingsOf(base) : withoutOwnVariables(oldest, settingsOf(oldest));
  let previous = oldest;
  for (const entry of history.slice(0, first).toReversed()) {
    if (!setsVersion(entry)) {
      const [before, after] = [settingsOf(previous), settingsOf(entry)];
      const { env, secrets } = withParentChanges(configuration, before, after);
      configuration = { ...configuration, env, secrets };
      if (hasChange(entry, 'scale')) ({ min, max } = entry);
    }
    previous = entry;
  }
  return { base, min, max, configuration };
}

function withoutOwnVariables({ changes }: Entry, { env, secrets }: Configuration): Configuration {
  const own = changes?.flatMap((change) => (change.kind === 'variables' ? change.set : [])) ?? [];
  const others = Object.entries(env).filter(([name]) => !own.includes(name));
  return { env: Object.fromEntries(others), secrets };
}

/**
 * Whether a version's release command has succeeded before. A plan is published only after that,
 * whereas a stop and a failed release command leave an entry without publishing one.
 */
export const wasReleased = (history: readonly Entry[], digest: string): boolean =>
  history.some(
    (entry) =>
      entry.digest === digest &&
      !hasChange(entry, 'stop') &&
      entry.reason?.code !== 'MESH_ERR_FABRIC_RELEASE',
  );
