/**
 * Describes what a deployment changes, for the history. Records the names of environment variables,
 * never their values.
 */
import { counted } from '../kernel/quantities.ts';
import {
  claimText,
  type Change,
  type Configuration,
  type Deployment,
  type HostClaim,
  type Origin,
  type Plan,
} from './plan.ts';

const NOTHING: Configuration = { env: {}, secrets: {} };

/** The previous and the new desired state. */
export interface Difference {
  /** Undefined for the first deployment. */
  readonly last: Plan | undefined;
  readonly plan: Plan;
  readonly hosts: readonly HostClaim[] | null;
  readonly before: Configuration | undefined;
  readonly after: Configuration | undefined;
  /** The instances are replaced even if nothing else changed. */
  readonly isRestart: boolean;
  /** Set if the plan asks again for a version whose deployment is unfinished. */
  readonly repeats?: Change | undefined;
  /** True for `run` and `apply`, as opposed to an adjustment. */
  readonly isDeployment?: boolean | undefined;
  /** True for `scale`, which decides the range even if the plan already has it. */
  readonly isScale?: boolean | undefined;
  /** Set only for a rollback. `settings` is the configuration of the target generation. */
  readonly rollback: { readonly generation: number; readonly settings?: Configuration } | undefined;
}

/** The first change of a `run` or `apply` that deploys the package that the app already has. */
export type MarkedChange = Change & { readonly isDeployment?: boolean };

/** Lists the changes, most significant first. Empty if nothing changed. */
export function changesOf(difference: Difference): Change[] {
  const { last, plan, hosts, before = NOTHING, after = NOTHING, isRestart, rollback } = difference;
  const changes: MarkedChange[] = [];
  if (rollback !== undefined)
    changes.push({
      kind: 'rollback',
      generation: rollback.generation,
      kept: keptSettings(rollback.settings ?? NOTHING, after),
    });
  else if (last?.digest !== plan.digest)
    changes.push({ kind: 'version', from: last?.version ?? null });
  else if (difference.repeats) changes.push(difference.repeats);
  else if (last.intent === 'stop') changes.push({ kind: 'start' });
  const variables = namesChanged(
    { ...before.env, ...before.once },
    { ...after.env, ...after.once },
  );
  if (variables !== undefined) changes.push({ kind: 'variables', ...variables });
  const secrets = namesChanged(before.secrets, after.secrets);
  if (secrets !== undefined) changes.push({ kind: 'secrets', ...secrets });
  if (last !== undefined && (difference.isScale || last.min !== plan.min || last.max !== plan.max))
    changes.push({ kind: 'scale', min: plan.min, max: plan.max });
  if (hosts !== null && serializeHosts(hosts) !== serializeHosts(last?.hosts ?? []))
    changes.push({ kind: 'hosts', hosts });
  if (isRestart) changes.push({ kind: 'restart' });
  const [first] = changes;
  const isMarked =
    difference.isDeployment && first && !['version', 'rollback'].includes(first.kind);
  return isMarked ? changes.with(0, { ...first, isDeployment: true }) : changes;
}

const serializeHosts = (hosts: readonly HostClaim[]): string =>
  hosts
    .map((claim) => `${claim.port ?? ''}=${claimText(claim)}`)
    .toSorted()
    .join(' ');

type Values = Readonly<Record<string, string>>;

function namesChanged(
  before: Values,
  after: Values,
): { readonly set: string[]; readonly removed: string[] } | undefined {
  const set = Object.keys(after).filter((name) => after[name] !== before[name]);
  const removed = Object.keys(before).filter((name) => !(name in after));
  return set.length + removed.length === 0 ? undefined : { set, removed };
}

/**
 * Names of the variables that differ from the rollback target's. One-off variables are ignored,
 * because they applied to only one deployment.
 */
function keptSettings(then: Configuration, now: Configuration): string[] {
  const changed = [namesChanged(then.env, now.env), namesChanged(then.secrets, now.secrets)];
  return [
    ...new Set(changed.flatMap((names) => [...(names?.set ?? []), ...(names?.removed ?? [])])),
  ];
}

/** Whether a process's deployment belongs to the given generation of its app. */
export const isDeployedWith = (
  { changes }: { readonly changes?: readonly Change[] | null },
  generation: number,
): boolean => changes?.some((one) => one.kind === 'with' && one.generation === generation) ?? false;

/**
 * Returns the deployments that succeeded and were not rolled back, newest first. A rollback
 * excludes every deployment since its target, and all earlier deployments of the version that it
 * replaced.
 */
export function goodDeployments(history: readonly Deployment[]): Deployment[] {
  const good: Deployment[] = [];
  const left = new Set<string>();
  let upTo = Infinity;
  for (const [at, one] of history.entries()) {
    if (one.generation > upTo || one.outcome === 'reverted' || one.outcome === 'failed') continue;
    if (one.outcome === 'succeeded' && !left.has(one.digest)) good.push(one);
    const rollback = one.changes?.find((change) => change.kind === 'rollback');
    if (rollback === undefined || wasCancelled(history, at)) continue;
    upTo = rollback.generation;
    const before = history.slice(at + 1).find(({ outcome }) => outcome === 'succeeded');
    if (before !== undefined && before.digest !== one.digest) left.add(before.digest);
  }
  return good;
}

/** Whether a newer command has ended an entry's rollout, and the app has not got its version. */
function wasCancelled(history: readonly Deployment[], at: number): boolean {
  const { outcome, digest } = history[at] as Deployment;
  if (outcome !== 'superseded' && outcome !== 'stopped') return false;
  const next = history.slice(0, at).findLast((one) => one.outcome !== 'superseded');
  return next?.digest !== digest || next.outcome === 'reverted' || next.outcome === 'failed';
}

/** `alice`, or `ci for alice`; undefined if unknown. */
export const formatDeployer = ({ by, onBehalfOf }: Origin = {}): string | undefined =>
  by !== undefined && onBehalfOf !== undefined && onBehalfOf !== by
    ? `${by} for ${onBehalfOf}`
    : (by ?? onBehalfOf);

/**
 * `3f2a1bc Fix the cart`, with `+` after the hash if there were uncommitted changes; undefined if
 * the commit is unknown.
 */
export const formatCommit = ({ commit, subject, isChanged }: Origin = {}): string | undefined =>
  commit === undefined
    ? undefined
    : `${commit.slice(0, 7)}${isChanged === true ? '+' : ''} ${subject ?? ''}`.trimEnd();

/** `new version, MODE set, 2 to 4 instances`; undefined for deployments stored before 0.2.0. */
export const formatChanges = (changes: readonly Change[] | undefined): string | undefined =>
  changes?.length === 0 ? 'no changes' : changes?.map(formatChange).join(', ');

function formatChange(change: Change): string {
  switch (change.kind) {
    case 'version':
      return change.from === null ? 'first version' : 'new version';
    case 'rollback':
      return `back to ${String(change.generation)}`;
    case 'variables':
    case 'secrets':
      return [
        change.set.length > 0 ? `${change.set.join(', ')} set` : '',
        change.removed.length > 0 ? `${change.removed.join(', ')} removed` : '',
      ]
        .filter((text) => text !== '')
        .join(', ');
    case 'scale':
      return change.min === change.max
        ? counted(change.min, 'instance')
        : `${String(change.min)} to ${String(change.max)} instances`;
    case 'hosts':
      return change.hosts.length === 0 ? 'no host' : `at ${change.hosts.map(claimText).join(', ')}`;
    case 'move':
      return `moved to ${change.machine}`;
    case 'with':
      return `with ${change.app} ${String(change.generation)}`;
    case 'restart':
      return 'restart';
    case 'start':
      return 'start';
    case 'stop':
      return 'stop';
  }
}

/**
 * The values of `mesh run --env` belong to a version, so they return with it. The exception is a
 * name whose stored variable or secret has changed since then, and MESH_ACCEPT, which overrode the
 * release check for the actors of that time.
 */
export function withRunVariablesOf(
  then: Configuration,
  { once: _replaced, ...stored }: Configuration,
): Configuration {
  const restored = Object.entries(then.once ?? {}).filter(
    ([name]) =>
      name !== 'MESH_ACCEPT' &&
      then.env[name] === stored.env[name] &&
      then.secrets[name] === stored.secrets[name],
  );
  return restored.length === 0 ? stored : { ...stored, once: Object.fromEntries(restored) };
}
