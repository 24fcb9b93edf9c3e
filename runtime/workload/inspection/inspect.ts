/**
 * The only way for a mesh to look into the files of a package or an image. Anyone who may deploy can
 * craft them so that even a lookup takes minutes, and the mesh's main thread is the proxy of all apps.
 * So each inspection runs on a worker thread, with a limit on its time and its heap.
 */
import { hash } from 'node:crypto';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serializeByKey } from '../../../machines/kernel/serialize.ts';
import { workerModule } from '../../system/pool/worker-module.ts';
import type { Inspections, InspectionRequest } from './inspect.worker.ts';

/** An inspection normally takes a few milliseconds. */
const BUDGET_MS = 10_000;
/** The longest that an inspection may occupy a thread of the mesh's pool. */
const FIRST_BUDGET_MS = 250;
/** Includes the wait for a thread, and ends a system call that blocks. */
const DEADLINE_MS = 60_000;
/** Each app uses one at most, so a slow app cannot occupy them all. Idle threads exit. */
const THREADS = 4;
/** Starting a thread costs as much as a hundred inspections, so they take turns unless one is this slow. */
const SLOW_MS = 1_000;
/** A result normally has a few kilobytes, and at most a few megabytes. */
const RESULTS_MAX = 64;

const serialized = serializeByKey();
const TASK = {
  name: 'inspect',
  module: workerModule('./inspect', import.meta.url),
  idempotent: false,
};
/** Separate from the mesh's pool, so that a slow inspection delays no other app's package. */
let ownPool: WorkerPool | undefined;

/** Resolves when the latest inspection on `ownPool` has ended, or has run for SLOW_MS. */
let latest: Promise<void> = Promise.resolve();

const runOn = (pool: WorkerPool, request: InspectionRequest): Promise<unknown> =>
  pool.run(TASK, request, { signal: AbortSignal.timeout(DEADLINE_MS) });

async function runOnOwnPool(request: InspectionRequest): Promise<unknown> {
  const [previous, own] = [latest, Promise.withResolvers<void>()];
  latest = own.promise;
  await previous;
  const timer = setTimeout(own.resolve, SLOW_MS);
  try {
    const { createWorkerPool } = await import('../../system/pool/worker-pool.piscina.ts');
    return await runOn((ownPool ??= createWorkerPool({ threads: THREADS })), request);
  } finally {
    clearTimeout(timer);
    own.resolve();
  }
}

interface InspectOptions {
  /**
   * The mesh's pool, if it has just handled the app's files. Its running thread gets a short first
   * attempt, which saves starting another thread. The inspection must be safe to repeat.
   */
  readonly pool?: WorkerPool | undefined;
  readonly budgetMs?: number;
}

/**
 * Calls a function of inspect.worker.ts for `app`. Rejects with its errors, with
 * MESH_ERR_SPORE_TOO_COMPLEX if it exceeds the budget, or with the errors of a worker pool.
 */
export const inspect = <Name extends keyof Inspections>(
  app: string,
  name: Name,
  args: Parameters<Inspections[Name]>,
  { pool, budgetMs = BUDGET_MS }: InspectOptions = {},
) =>
  serialized(app, async () => {
    try {
      if (pool) return await runOn(pool, { app, name, args, budgetMs: FIRST_BUDGET_MS });
    } catch (error) {
      if (!/^MESH_ERR_(POOL_|SPORE_TOO_COMPLEX$)/.test(codeOf(error) ?? '')) throw error;
    }
    return runOnOwnPool({ app, name, args, budgetMs });
  }) as Promise<ReturnType<Inspections[Name]>>;

const results = new Map<string, unknown>();

/**
 * Like `inspect`, for an unpacked image, which never changes. A restart reuses the result, and so
 * needs no thread. `inputs` must list everything that the result depends on.
 */
export async function inspectImage<Name extends 'image' | 'imageProgram'>(
  app: string,
  name: Name,
  args: Parameters<Inspections[Name]>,
  { inputs = args, pool }: Pick<InspectOptions, 'pool'> & { readonly inputs?: unknown } = {},
): Promise<ReturnType<Inspections[Name]>> {
  const key = hash('sha256', JSON.stringify([name, inputs]));
  const result = results.has(key) ? results.get(key) : await inspect(app, name, args, { pool });
  if (results.size >= RESULTS_MAX) results.clear();
  results.set(key, result);
  return result as ReturnType<Inspections[Name]>;
}
