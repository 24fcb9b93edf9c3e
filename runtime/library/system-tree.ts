import { hasKeyed } from '../../supervisor/child-spec.ts';
import { FEATURES } from '../../supervisor/create-tree.ts';
import { DurableTree } from '../../supervisor/durable/durable-tree.ts';
import type { SupervisorSpec, Tree, TreeOptions } from '../../supervisor/index.ts';
import { nodeAttribution } from '../system/attribution.node.ts';
import { systemClock } from '../system/clock.system.ts';
import { aheadOfFakeTimers, withFakeTime } from './fake-timers.ts';
import type { PostgresJournal } from './storage/postgres/postgres-journal.ts';
import type { CheckOptions } from './storage/orphans/report.ts';
import type { Create } from './storage/orphans/start.ts';
import { systemRandom } from '../system/random.system.ts';
import { createThreads } from './threads/threads.node.ts';

/** The real function, so that events are still delivered while a test fakes timers. */
const nextTurn = setImmediate;

/**
 * Starts a tree with this process's clock, randomness and threads, unless `options` overrides them.
 * The caller must have validated `spec`.
 */
export async function startSystemTree(
  spec: SupervisorSpec,
  {
    checkRelease,
    drop,
    ...options
  }: Partial<TreeOptions> & Pick<CheckOptions, 'checkRelease' | 'drop'>,
  postgres?: PostgresJournal,
): Promise<Tree> {
  const all: TreeOptions = {
    // PostgreSQL's leases expire in real time.
    clock: postgres ? systemClock : withFakeTime(systemClock),
    random: systemRandom,
    defer: aheadOfFakeTimers(nextTurn),
    attribute: nodeAttribution,
    threads: createThreads(),
    ...options,
  };
  const { journal, clock, logger } = all;
  const isKeyed = postgres !== undefined || hasKeyed(spec);
  const started = async (tree: Tree): Promise<Tree> => (await tree.start(), tree);
  if (!isKeyed && !journal) return started(new DurableTree(spec, all, FEATURES));

  const create: Create = async (reported, check) => {
    if (!isKeyed) return new DurableTree(spec, all, FEATURES);
    const { openKeyedTree } = await import('./storage/keyed/keyed-tree.ts');
    return openKeyedTree(spec, all, postgres, { logger: reported, checkRelease, check });
  };
  const start = async (): Promise<Tree> => {
    const { startOnJournal, startOnPostgres } = await import('./storage/orphans/start.ts');
    const terms = { clock, logger, checkRelease, drop };
    if (postgres) return startOnPostgres(spec, postgres, terms, create);
    return journal ? startOnJournal(spec, journal, terms, create) : started(await create(logger));
  };
  // Keyed actors are woken for many callers, so none of them may inherit the context of the one that started the tree.
  return isKeyed ? nodeAttribution.detached.runInAsyncScope(start) : start();
}
