/** Finds the keyed supervisors that a store has and a tree lacks. All paths are stored names. */
import { FormerPaths, isWithin, rootOf } from '../../../supervisor/former-paths.ts';
import type { SupervisorSpec } from '../../../supervisor/index.ts';
import { kindAt, kindsOf } from '../../../supervisor/keyed/kind.ts';
import { parsed } from '../../../supervisor/keyed/records.ts';
import type { ClusterStore } from '../../../supervisor/keyed/store.ts';
import { dropFilter, reportOrphans, type CheckOptions, type Orphans } from './report.ts';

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

/**
 * Reports the orphans in a store that processes share, and returns the kinds to drop. It only reads.
 * Rejects with MESH_ERR_CLUSTER_RELEASE_REFUSED.
 */
export async function checkStore(
  spec: SupervisorSpec,
  store: ClusterStore,
  options: CheckOptions & { readonly reports?: boolean },
): Promise<string[]> {
  const isDropped = dropFilter(spec, options.drop);
  const { toStored, roots } = FormerPaths.in(spec);
  const machines = new Map(kindsOf(spec).map(({ path, tag }) => [toStored(path), tag.machine]));
  const registered = (await store.supervisors()).map(({ path }) => path);
  const missing = registered.filter((path) => !machines.has(path));
  if (missing.length === 0 || options.reports === false) return missing.filter(isDropped);

  const hosts = (await store.hosts()).map(({ versions }) => Object.keys({ ...versions }));
  const predecessors = hosts.filter((kinds) => kinds.some((path) => machines.has(path)));
  const previous = (await store.releases()).flatMap(({ path, kinds = [] }) =>
    machines.has(path) ? kinds : [],
  );
  const newMachines = [...machines].flatMap(([path, id]) => (registered.includes(path) ? [] : id));

  /** Whether the previous release of this program had the kind. Undefined if nothing tells. */
  const wasRun = (path: string): boolean | undefined => {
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

  reportOrphans(orphans, options);
  return missing.filter(isDropped);
}
