/**
 * The wrapper shared by the exported functions. It validates the timeout, provides a worker pool
 * and converts failures to coded errors.
 */
import { createWorkerPool } from '../system/pool/worker-pool.piscina.ts';
import type { DeployContext, DeployTarget } from './deploy-context.ts';
import { TIMEOUT_MS_DEFAULT, type WaitOptions } from './deployment.ts';
import { deployError } from './errors.ts';
import { asCoded, fileError } from '../library/commands/errors.ts';
import { servingFilesIn } from './running-image.ts';
import { assertTimeout } from './script-call.ts';

/** Rejects with MESH_ERR_DEPLOY_CANCELLED if `work` is aborted while the mesh is still unchanged. */
export async function deployCall<Result>(
  mesh: DeployTarget,
  { onProgress, signal, timeoutMs = TIMEOUT_MS_DEFAULT }: WaitOptions,
  work: (context: DeployContext) => Promise<Result>,
): Promise<Result> {
  assertTimeout(timeoutMs);
  const pool = mesh.pool ?? createWorkerPool();
  try {
    signal?.throwIfAborted();
    const servingFiles = (app: string) => servingFilesIn(mesh, mesh.home, app);
    return await work({ home: mesh.home, pool, onProgress, signal, servingFiles });
  } catch (thrown) {
    const error = asCoded(fileError(thrown));
    const isCancelled = thrown === signal?.reason || error.code === 'MESH_ERR_POOL_CANCELLED';
    if (!signal?.aborted || !isCancelled) throw error;
    throw deployError(
      'MESH_ERR_DEPLOY_CANCELLED',
      'The deployment was cancelled before it started.',
      {
        cause: signal.reason,
      },
    );
  } finally {
    if (pool !== mesh.pool) await pool.close();
  }
}
