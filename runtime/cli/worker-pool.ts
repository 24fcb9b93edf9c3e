import type { WorkerPool } from '../../actors/pool/ports.ts';
import type { DeployContext } from '../deploy/deploy-context.ts';
import { createWorkerPool } from '../system/pool/worker-pool.piscina.ts';
import type { Invocation } from './command.ts';
import { eventPrinter } from './output/deploy-events.ts';

/** Runs `work` with a worker thread pool, and closes the pool afterwards. */
export async function withPool<Result>(
  work: (pool: WorkerPool) => Promise<Result>,
): Promise<Result> {
  const pool = createWorkerPool({ runsSmallTasksInline: true });
  try {
    return await work(pool);
  } finally {
    await pool.close();
  }
}

/**
 * Runs `work` with the context that `runtime/deploy` needs to publish a package, and prints its
 * events.
 */
export async function withDeployContext<Result>(
  { home, out }: Pick<Invocation, 'home' | 'out'>,
  work: (context: DeployContext) => Promise<Result>,
): Promise<Result> {
  // Apps may run as other users, and must be able to read the files that are unpacked for them.
  process.umask(process.umask() & 0o022);
  using onProgress = eventPrinter(out);
  return await withPool((pool) => work({ home, pool, onProgress }));
}
