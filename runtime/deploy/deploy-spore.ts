/** Deploys a published spore: `mesh run APP DIGEST` as a function. */
import type { DeploymentProgress, RunRequest } from '../mesh/control/mesh-control.ts';
import { deployCall } from './deploy-call.ts';
import type { DeployTarget } from './deploy-context.ts';
import {
  assertAppName,
  startDeployment,
  waitForDeployment,
  type WaitOptions,
} from './deployment.ts';

/** `origin` defaults to the current user. */
export interface DeploySporeOptions extends RunRequest, WaitOptions {}

/** Documented in `runtime/spore-calls.ts`. */
export async function deploySpore(
  mesh: DeployTarget,
  options: DeploySporeOptions,
): Promise<DeploymentProgress> {
  const { onProgress: _onProgress, signal, timeoutMs: _timeoutMs, ...request } = options;
  const plan = await deployCall(mesh, options, async (context) => {
    assertAppName(request.app);
    const info = await mesh.info();
    signal?.throwIfAborted();
    return startDeployment(mesh, info, request, context);
  });
  return waitForDeployment(mesh, plan, options);
}
