import { hasKeyed } from '../../supervisor/child-spec.ts';
import { FEATURES } from '../../supervisor/create-tree.ts';
import { DurableTree } from '../../supervisor/durable/durable-tree.ts';
import type { SupervisorSpec, Tree, TreeOptions } from '../../supervisor/index.ts';
import { nodeAttribution } from './attribution.node.ts';
import { systemClock } from './clock.system.ts';
import type { PostgresJournal } from './keyed-store/postgres-journal.ts';
import { systemRandom } from './random.system.ts';
import { createThreads } from './threads/threads.node.ts';

/** The real function, so that events are still delivered while a test fakes timers. */
const nextTurn = setImmediate;

/**
 * Starts a tree with this process's clock, randomness and threads, unless `options` overrides them.
 * The caller must have validated `spec`.
 */
export async function startSystemTree(
  spec: SupervisorSpec,
  options: Partial<TreeOptions>,
  postgres?: PostgresJournal,
): Promise<Tree> {
  const all: TreeOptions = {
    clock: systemClock,
    random: systemRandom,
    defer: (slice) => {
      nextTurn(slice);
    },
    attribute: nodeAttribution,
    threads: createThreads(),
    ...options,
  };
  const started = async (tree: Tree): Promise<Tree> => (await tree.start(), tree);
  if (!postgres && !hasKeyed(spec)) return started(new DurableTree(spec, all, FEATURES));
  // Keyed actors are woken for many callers, so none of them may inherit the context of the one that started the tree.
  return nodeAttribution.detached.runInAsyncScope(async () => {
    const { openKeyedTree } = await import('./keyed-store/keyed-tree.ts');
    return started(await openKeyedTree(spec, all, postgres));
  });
}
