import { checkSupervisorSpec } from '../../supervisor/check-spec.ts';
import { hasKeyed } from '../../supervisor/child-spec.ts';
import type { SupervisorSpec, Tree, TreeOptions } from '../../supervisor/index.ts';
import { RootedTree } from '../../supervisor/tree.ts';
import { nodeAttribution } from './attribution.node.ts';
import { systemClock } from './clock.system.ts';
import type { PostgresJournal } from './keyed-store/postgres-journal.ts';
import { systemRandom } from './random.system.ts';
import { createThreads } from './threads/threads.node.ts';

/** The real one, also while a test fakes timers: mail is no matter of time. */
const nextTurn = setImmediate;

/** Starts a tree on the clock, randomness and threads of this process, but for what `options` replace. */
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
  checkSupervisorSpec(spec);
  const tree =
    postgres || hasKeyed(spec)
      ? await (await import('./keyed-store/keyed-tree.ts')).openKeyedTree(spec, all, postgres)
      : new RootedTree(spec, all);
  await tree.start();
  return tree;
}
