/** Counts by state for callers that poll. Counting a million actors takes half a second. */
import type { Cluster, KeyedSupervisorView, StateCount } from '../keyed.types.ts';

export interface SupervisorCount extends StateCount {
  readonly supervisor: string;
}

/** Up to this many actors, every call counts again. */
export const UNCACHED_MAX = 20_000;
/** A million actors are counted once a minute. */
const CACHED_MS_PER_ACTOR = 0.06;
export const CACHED_MS_MAX = 60_000;

const cache = new WeakMap<Cluster, { untilMs: number; counts: Promise<SupervisorCount[]> }>();

/** `nowMs` is a monotonic time. Rejects with `MESH_ERR_CLUSTER_UNAVAILABLE`. */
export async function stateCounts(
  cluster: Cluster,
  supervisors: readonly KeyedSupervisorView[],
  nowMs: number,
): Promise<SupervisorCount[]> {
  const cached = cache.get(cluster);
  if (cached && nowMs < cached.untilMs) return cached.counts;

  const counts = countAll(cluster, supervisors);
  const total = supervisors.reduce((sum, { actors }) => sum + actors, 0);
  const untilMs = nowMs + Math.min(total * CACHED_MS_PER_ACTOR, CACHED_MS_MAX);
  if (total > UNCACHED_MAX) cache.set(cluster, { untilMs, counts });
  try {
    return await counts;
  } catch (error) {
    forgetCounts(cluster);
    throw error;
  }
}

export const forgetCounts = (cluster: Cluster): void => void cache.delete(cluster);

export async function countAll(
  cluster: Cluster,
  supervisors: readonly { readonly path: string }[],
) {
  const counts: SupervisorCount[] = [];
  for (const { path: supervisor } of supervisors)
    for (const count of await cluster.count(supervisor)) counts.push({ supervisor, ...count });
  return counts;
}
