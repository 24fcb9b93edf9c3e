import type { Clock } from '../../machines/kernel/clock.ts';
import { hasKeyed } from '../../supervisor/child-spec.ts';
import { FEATURES } from '../../supervisor/create-tree.ts';
import { microtask } from '../../supervisor/delivery/run-queue.ts';
import { DurableTree } from '../../supervisor/durable/durable-tree.ts';
import type { Defer, SupervisorSpec, Tree, TreeOptions } from '../../supervisor/index.ts';
import { nodeAttribution } from '../system/attribution.node.ts';
import { systemClock } from '../system/clock.system.ts';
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

/** About a second of work, after which a tree that is never idle lets the test continue. */
const MICROTASKS_PER_TURN_MAX = 100;

/** The fake timers of Vitest, Jest and Sinon attach their clock to the functions that they replace. */
const fakeClock = () => (setTimeout as { clock?: { performance?: { now(): number } } }).clock;

/** Fake timers wait for promises before they move on, but not for later turns of the event loop. */
function aheadOfFakeTimers(nextTurn: Defer): Defer {
  let microtasks = 0;
  const reset = (): void => void (microtasks = 0);

  return (slice) => {
    if (!fakeClock() || microtasks === MICROTASKS_PER_TURN_MAX) return nextTurn(slice);
    if (microtasks++ === 0) nextTurn(reset);
    microtask(slice);
  };
}

/** Adds fake time to durations, if timers are fake now. Real time still counts, in case they are restored. */
function withFakeTime(clock: Clock): Clock {
  const fake = fakeClock()?.performance;
  if (!fake) return clock;

  let lastMs = fake.now();
  let skippedMs = 0;
  const monotonicNow = (): number => {
    const nowMs = fake.now();
    // Clearing all timers sets the fake clock back.
    skippedMs += Math.max(0, nowMs - lastMs);
    lastMs = nowMs;
    return clock.monotonicNow() + skippedMs;
  };
  return { ...clock, monotonicNow };
}
