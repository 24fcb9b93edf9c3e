/** Reports orphans: stored actors whose supervisor or child spec is no longer in the tree. */
import type { Clock } from '../../../../machines/kernel/clock.ts';
import { isSupervisorSpec, resumeOf } from '../../../../supervisor/child-spec.ts';
import { invalidSpec } from '../../../../supervisor/errors.ts';
import { FormerPaths, fixedChildren, isWithin } from '../../../../supervisor/former-paths.ts';
import type { Logger, SupervisorSpec } from '../../../../supervisor/index.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import { isAccepted, isChecked, refusal } from '../keyed/admission.ts';

/** A start logs at most this many paths, and counts the others. */
const LOGGED_MAX = 20;

export interface CheckOptions {
  readonly clock: Clock;
  readonly logger?: Logger | undefined;
  readonly checkRelease?: boolean | undefined;
  readonly drop?: readonly string[] | undefined;
}

/** The actors that are stored at or below one name. */
export interface Orphans {
  readonly path: string;
  readonly actors: number;
  readonly sample: string;
  /** Whether the previous release still ran them. */
  readonly isNew: boolean;
  /** Whether they may belong to another program, or wait for `startChild`. */
  readonly isUncertain: boolean;
}

/** Throws MESH_ERR_CLUSTER_RELEASE_REFUSED if the release is checked and makes new orphans. */
export function reportOrphans(
  all: readonly Orphans[],
  formerPaths: FormerPaths,
  options: CheckOptions,
): void {
  const { logger } = options;
  const added = all.filter(({ isNew }) => isNew);

  if (isChecked(options) && added[0] && !isAccepted('orphans')) {
    const problems = added.map((orphans) => describe(orphans, formerPaths));
    throw refusal(problems.join(' '), {
      details: { path: added[0].path, problems, finding: 'orphans' },
      hint: 'To start anyway and leave the actors in the journal, set MESH_ACCEPT=orphans.',
    });
  }

  for (const orphans of [...new Set([...added, ...all])].slice(0, LOGGED_MAX)) {
    const { path, actors, isUncertain } = orphans;
    const doubt = ' Ignore this if another tree runs them, or if you add them with `startChild`.';
    const message = describe(orphans, formerPaths) + (isUncertain ? doubt : '');
    const details = clusterError('MESH_ERR_CLUSTER_ACTORS_ORPHANED', message, {
      details: { path, actors },
    });
    logger?.({ level: 'warn', message, details });
  }
  if (all.length > LOGGED_MAX) {
    const message = `${all.length - LOGGED_MAX} more paths have stored actors that this tree does not run.`;
    logger?.({ level: 'warn', message });
  }
}

/**
 * Returns the names that this tree has orphaned without `MESH_ACCEPT`, now or `before`. If a release
 * runs them again, orphaning them counts as new again.
 */
export const displacedIn = (all: readonly Orphans[], before: readonly string[]): string[] =>
  (isAccepted('orphans') ? [] : all)
    .filter(({ path, isNew, isUncertain }) => (isNew && !isUncertain) || before.includes(path))
    .map(({ path }) => path);

const describe = ({ path, actors, sample }: Orphans, { isInUse, toStored }: FormerPaths): string =>
  `This release does not run the stored actors of ${path} (${actors} stored, such as ${sample}). ` +
  (isInUse(path)
    ? `If ${path} has moved, add \`formerPath: '${path}'\` to its spec. `
    : `A \`formerPath\` at or above ${path} gives it the actors of ${toStored(path)} instead. ` +
      `To keep both sets, remove that \`formerPath\`, and add a copy of the spec of ${path} with another id and \`formerPath: '${toStored(path)}'\`. `) +
  `To delete the actors, pass \`drop: ['${path}']\` to startTree.`;

/**
 * Returns whether `drop` covers the orphans with a stored name. A supervisor that is still in the
 * tree does not cover its children, so a forgotten entry cannot delete later orphans. Throws
 * MESH_ERR_SUPERVISOR_SPEC_INVALID.
 */
export function dropFilter(
  spec: SupervisorSpec,
  drop: readonly string[] = [],
): (name: string) => boolean {
  const list: unknown = drop;
  if (!Array.isArray(list) || drop.some((name) => typeof name !== 'string' || name === ''))
    throw invalidSpec(spec.id, 'the option `drop`', drop, 'an array of paths');
  if (drop.length === 0) return () => false;

  const { toStored } = FormerPaths.in(spec);
  const children = new Map(fixedChildren(spec).map(([path, child]) => [toStored(path), child]));
  for (const name of drop) {
    const child = children.get(name);
    const isPool = child?.type === 'supervisor' && child.strategy === 'simple_one_for_one';
    const worker = isPool ? child.children?.[0] : child;
    if (worker && !isSupervisorSpec(worker) && resumeOf(worker))
      throw invalidSpec(spec.id, 'the option `drop`', name, 'a path that the tree no longer uses');
  }

  const isGone = (name: string) => !children.keys().some((used) => isWithin(used, name));
  const subtrees = drop.filter(isGone);
  return (name) => drop.includes(name) || subtrees.some((above) => isWithin(name, above));
}
