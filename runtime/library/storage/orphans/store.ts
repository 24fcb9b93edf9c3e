/** Finds the keyed supervisors that a store has and a tree lacks. All paths are stored names. */
import { FormerPaths, isWithin, rootOf } from '../../../../supervisor/former-paths.ts';
import type { SupervisorSpec } from '../../../../supervisor/index.ts';
import { kindAt, kindsOf } from '../../../../supervisor/keyed/kind.ts';
import { parsed } from '../../../../supervisor/keyed/records.ts';
import type { ClusterStore, StoredRelease } from '../../../../supervisor/keyed/store.ts';
import type { Lineage } from '../keyed/release.ts';
import {
  displacedIn,
  dropFilter,
  reportOrphans,
  type CheckOptions,
  type Orphans,
} from './report.ts';

export interface StoredGroup extends Pick<Orphans, 'path' | 'actors' | 'sample'> {
  /** The ID of the sample's machine. */
  readonly machine: string | undefined;
}

/** Counts a kind's actors. If it has none, it counts those whose first message is queued. */
export async function storedKind(store: ClusterStore, path: string): Promise<StoredGroup> {
  const isMember = (actor: unknown): boolean => kindAt([{ path }], String(actor)) !== undefined;
  let actors = await store.total(path);
  for (const inner of await store.supervisors())
    if (inner.path !== path && isWithin(inner.path, path)) actors -= await store.total(inner.path);

  if (actors <= 0) {
    const waiting = (await store.backlog()).map((count) => count.path).filter(isMember);
    return { path, actors: waiting.length, sample: waiting[0] ?? path, machine: undefined };
  }

  const sample = (await store.paths(path, '')).find(isMember) ?? path;
  const [row] = await store.load([{ path: sample, rev: 0 }]);
  return { path, actors, sample, machine: parsed(row?.record ?? '{}').machine };
}

const latestIn = (releases: readonly StoredRelease[]): number =>
  Math.max(0, ...releases.map(({ generation = 0 }) => generation));

/**
 * Reports the orphans in a store that processes share, and returns the kinds to drop. It only reads.
 * Rejects with MESH_ERR_CLUSTER_RELEASE_REFUSED.
 */
export async function checkStore(
  spec: SupervisorSpec,
  store: ClusterStore,
  options: CheckOptions & { readonly reports?: boolean },
): Promise<Lineage & { readonly drop: string[] }> {
  const isDropped = dropFilter(spec, options.drop);
  const formerPaths = FormerPaths.in(spec);
  const { toStored, roots } = formerPaths;
  const machines = new Map(kindsOf(spec).map(({ path, tag }) => [toStored(path), tag.machine]));
  const registered = (await store.supervisors()).map(({ path }) => path);
  const missing = registered.filter((path) => !machines.has(path));
  const drop = missing.filter(isDropped);
  if (missing.length === 0 || options.reports === false) return { drop };

  const releases = await store.releases();
  const own = releases.filter(({ path }) => machines.has(path));
  const others = releases.filter(({ path }) => !machines.has(path));
  const ownGeneration = latestIn(own);
  const latest = own.filter(({ generation = 0 }) => generation === ownGeneration);
  const later = others.filter(({ generation = 0 }) => generation > ownGeneration);
  const previous = latest.flatMap(({ kinds = [] }) => kinds);
  const displaced = latest.flatMap((release) => release.displaced ?? []);

  const hosts = (await store.hosts()).map(({ versions }) => Object.keys({ ...versions }));
  const predecessors = hosts.filter((kinds) => kinds.some((path) => machines.has(path)));
  const newMachines = [...machines].flatMap(([path, id]) => (registered.includes(path) ? [] : id));

  /** Whether the previous release of this program had the kind. Undefined if nothing tells. */
  const wasRun = (path: string): boolean | undefined => {
    // The tree's own rows are outdated if the program has run the kind since they were written.
    const since = later.find((release) => release.path === path);
    if (displaced.includes(path) && (since || hosts.flat().includes(path))) return true;
    if (since && (machines.has(since.movedTo ?? '') || !formerPaths.isInUse(path))) return true;

    if (predecessors.length > 0) return predecessors.every((kinds) => kinds.includes(path));
    return previous.length > 0 ? previous.includes(path) : undefined;
  };

  const orphans: Orphans[] = [];
  for (const path of missing) {
    const isHosted = hosts.some((kinds) => kinds.includes(path));
    // Another program that shares the tables runs them.
    if (isDropped(path) || (isHosted && wasRun(path) === false)) continue;
    const group = await storedKind(store, path);
    if (group.actors === 0) continue;

    const hasMoved = newMachines.some((id) => id === group.machine);
    const hasSameRoot = [spec.id, ...roots].includes(rootOf(path));
    const isReplaced = newMachines.length === machines.size && (hasSameRoot || !isHosted);
    const isRelated = hasSameRoot || machines.values().some((id) => id === group.machine);
    const isNew = wasRun(path) ?? (hasMoved || isReplaced);
    orphans.push({ ...group, isNew, isUncertain: !isRelated || (isHosted && !isNew) });
  }

  reportOrphans(orphans, formerPaths, options);
  const generation = Math.max(ownGeneration, latestIn(others) + 1);
  return { drop, generation, displaced: displacedIn(orphans, displaced) };
}
