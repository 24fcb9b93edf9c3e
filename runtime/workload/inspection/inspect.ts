/**
 * The only way for a mesh to look into the files of a package or an image. Anyone who may deploy can
 * craft them so that even a lookup takes minutes, and the mesh's main thread is the proxy of all apps.
 * So each inspection runs on a worker thread, with a limit on its time and its heap.
 */
import { hash } from 'node:crypto';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import { serializeByKey } from '../../../machines/kernel/serialize.ts';
import { workerModule } from '../../system/pool/worker-module.ts';
import type { Inspections, InspectionRequest } from './inspect.worker.ts';

/** An inspection normally takes a few milliseconds. */
const BUDGET_MS = 10_000;
/** Includes the wait for a thread, and ends a system call that blocks. */
const DEADLINE_MS = 60_000;
/** Each app uses one at most, so a slow app cannot occupy them all. Idle threads exit. */
const THREADS = 4;
/** Starting a thread costs as much as a hundred inspections, so they take turns unless one is this slow. */
const SLOW_MS = 1_000;
/** A result normally has a few kilobytes, and at most a few megabytes. */
const RESULTS_MAX = 64;

const serialized = serializeByKey();
/** Separate from the mesh's pool, whose threads may all be busy with large packages. */
let pool: WorkerPool | undefined;

/** Resolves when the latest inspection has ended, or has run for SLOW_MS. */
let latest: Promise<void> = Promise.resolve();

const request = (given: InspectionRequest): Promise<unknown> =>
  serialized(given.app, async () => {
    const [previous, own] = [latest, Promise.withResolvers<void>()];
    latest = own.promise;
    await previous;
    const timer = setTimeout(own.resolve, SLOW_MS);
    try {
      const { createWorkerPool } = await import('../../system/pool/worker-pool.piscina.ts');
      pool ??= createWorkerPool({ threads: THREADS });
      const module = workerModule('./inspect', import.meta.url);
      return await pool.run({ name: 'inspect', module, idempotent: false }, given, {
        signal: AbortSignal.timeout(DEADLINE_MS),
      });
    } finally {
      clearTimeout(timer);
      own.resolve();
    }
  });

/**
 * Calls a function of inspect.worker.ts for `app`. Rejects with its errors, with
 * MESH_ERR_SPORE_TOO_COMPLEX if it exceeds the budget, or with the errors of a worker pool.
 */
export const inspect = <Name extends keyof Inspections>(
  app: string,
  name: Name,
  args: Parameters<Inspections[Name]>,
  budgetMs = BUDGET_MS,
) => request({ app, name, args, budgetMs }) as Promise<ReturnType<Inspections[Name]>>;

/** Starts a thread for an inspection that follows soon. */
export function preloadInspection(app: string, name: keyof Inspections): void {
  // The inspection itself reports any failure.
  request({ app, name, args: null, budgetMs: BUDGET_MS }).catch(() => undefined);
}

const results = new Map<string, unknown>();

/**
 * Like `inspect`, for an unpacked image, which never changes. A restart reuses the result, and so
 * needs no thread. `inputs` must list everything that the result depends on.
 */
export async function inspectImage<Name extends 'image' | 'imageProgram'>(
  app: string,
  name: Name,
  args: Parameters<Inspections[Name]>,
  inputs: unknown = args,
): Promise<ReturnType<Inspections[Name]>> {
  const key = hash('sha256', JSON.stringify([name, inputs]));
  const result = results.has(key) ? results.get(key) : await inspect(app, name, args);
  if (results.size >= RESULTS_MAX) results.clear();
  results.set(key, result);
  return result as ReturnType<Inspections[Name]>;
}
