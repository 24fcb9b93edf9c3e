/**
 * The only way for a mesh to look into the files of a package or an image. Anyone who may deploy can
 * craft them so that even a lookup takes minutes, and the mesh's main thread is the proxy of all apps.
 * So each inspection runs on a worker thread, with a limit on its time and its heap.
 */
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import { serializeByKey } from '../../../machines/kernel/serialize.ts';
import { workerModule } from '../../system/pool/worker-module.ts';
import type { Inspections, InspectionRequest } from './inspect.worker.ts';

/** An inspection normally takes a few milliseconds. */
const BUDGET_MS = 10_000;
/** Includes the wait for a thread, and ends a system call that blocks. */
const DEADLINE_MS = 60_000;
/** Each app uses one at most, so a slow app delays only itself. Idle threads exit. */
const THREADS = 4;

const serialized = serializeByKey();
/** Separate from the mesh's pool, whose threads may all be busy with large packages. */
let pool: WorkerPool | undefined;

/**
 * Calls a function of inspect.worker.ts for `app`. Rejects with its errors, with
 * MESH_ERR_SPORE_TOO_COMPLEX if it exceeds the budget, or with the errors of a worker pool.
 */
export const inspect = <Name extends keyof Inspections>(
  app: string,
  name: Name,
  args: Parameters<Inspections[Name]>,
  budgetMs = BUDGET_MS,
): Promise<ReturnType<Inspections[Name]>> =>
  serialized(app, async () => {
    const { createWorkerPool } = await import('../../system/pool/worker-pool.piscina.ts');
    pool ??= createWorkerPool({ threads: THREADS });
    const module = workerModule('./inspect', import.meta.url);
    return pool.run<InspectionRequest, ReturnType<Inspections[Name]>>(
      { name: 'inspect', module, idempotent: false },
      { app, name, args, budgetMs },
      { signal: AbortSignal.timeout(DEADLINE_MS) },
    );
  });
