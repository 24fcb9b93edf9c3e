/**
 * Adds health data to the tree for `mesh tree` and `mesh doctor`: each task's last run, and which
 * children are crash-looping.
 */
import { lastRunOf } from '../../../machines/kernel/last-run.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { LastError, Tree, TreeNode } from '../../../supervisor/index.ts';

const LOOP_CRASHES = 3;
const LOOP_WINDOW_MS = 3_600_000;
/** An actor has recovered if it stayed up for twice the longest backoff. A task must also have completed a run. */
const RECOVERY_MS = 60_000;
/** Paths contain the names of instances and peers, so there is no natural limit to their number. */
const PATHS_MAX = 1_000;

/**
 * Starts counting crashes, and returns a function that describes the tree. `failureAt` adds errors
 * that are not crashes.
 */
export function watchTreeHealth(
  tree: Tree,
  clock: Clock,
  failureAt: (path: string) => LastError | undefined,
): () => TreeNode {
  const crashes = new Map<string, readonly number[]>();
  tree.onReport(({ type, path, atMs }) => {
    if (type !== 'crash' && type !== 'start_error') return;
    const times = [...(crashes.get(path) ?? []), atMs].slice(-LOOP_CRASHES);
    crashes.delete(path);
    crashes.set(path, times);
    for (const oldest of crashes.keys().take(Math.max(0, crashes.size - PATHS_MAX)))
      crashes.delete(oldest);
  });
  const describe = (node: TreeNode): TreeNode => {
    const lastRunAtMs = lastRunOf(tree.snapshotOf(node.path));
    const ages = (crashes.get(node.path) ?? []).map((atMs) => clock.now() - atMs);
    const isCrashLooping =
      ages.filter((ageMs) => ageMs < LOOP_WINDOW_MS).length === LOOP_CRASHES &&
      (Math.min(...ages) < RECOVERY_MS || lastRunAtMs === null);
    const failure = failureAt(node.path);
    return {
      ...node,
      ...(failure && failure.atMs > (node.lastError?.atMs ?? 0) && { lastError: failure }),
      ...(lastRunAtMs !== undefined && { lastRunAtMs }),
      ...(isCrashLooping && { isCrashLooping }),
      children: node.children.map(describe),
    };
  };
  return () => describe(tree.describe());
}
