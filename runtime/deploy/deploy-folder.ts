/** Packs a folder and deploys it: `mesh run APP FOLDER` as a function. */
import { existsSync } from 'node:fs';
import type { Plan } from '../../machines/workload/plan.ts';
import type { DeploymentProgress, RunRequest } from '../mesh/control/mesh-control.ts';
import { retainedSettingsOf, withRetainedSettings } from './database-presets.ts';
import { deployCall } from './deploy-call.ts';
import type { DeployTarget } from './deploy-context.ts';
import {
  assertAppName,
  startDeployment,
  waitForDeployment,
  type WaitOptions,
} from './deployment.ts';
import { deployError } from './errors.ts';
import { imageOf, type ImageSettings } from './image-source.ts';
import { originOf } from './origin.ts';
import { publishSource } from './publish.ts';
import { runningManifest } from './running-image.ts';

/** `origin` defaults to the current user and the folder's Git commit. */
export interface DeployFolderOptions extends Omit<RunRequest, 'digest' | 'newerOnly'>, WaitOptions {
  /** The folder to pack, or a single script or program. A relative path starts at the working directory. */
  readonly folder: string;
  /** Settings for a `folder` that is a container image: `docker://NAME:TAG`, an OCI layout or a `docker save` archive. */
  readonly image?: ImageSettings | undefined;
  /** Runs only this line of the folder's Procfile. Default: all lines. */
  readonly process?: string | undefined;
  /** The time in the signed manifest, such as `2026-01-02T03:04:05Z`. Default: when the newest file was changed. */
  readonly createdAt?: string | undefined;
  /**
   * For a folder that was exported from a Git commit: the paths in that commit. They are packed
   * even if `.gitignore` matches them. Default: the files that Git tracks in the folder.
   */
  readonly committed?: readonly string[] | undefined;
}

/** Documented in `runtime/index.ts`. */
export async function deployFolder(
  mesh: DeployTarget,
  options: DeployFolderOptions,
): Promise<DeploymentProgress> {
  const plan = await startFolder(mesh, options);
  return waitForDeployment(mesh, plan, options);
}

/** The first half of `deployFolder`: resolves when the mesh has accepted the plan. */
export function startFolder(mesh: DeployTarget, options: DeployFolderOptions): Promise<Plan> {
  const {
    folder,
    image: settings,
    process,
    createdAt,
    committed,
    onProgress: _onProgress,
    signal,
    timeoutMs: _timeoutMs,
    ...request
  } = options;
  return deployCall(mesh, options, async (context) => {
    const { app } = request;
    assertAppName(app);
    const image = imageOf(folder, settings, process);
    if (!image && !existsSync(folder))
      throw deployError('MESH_ERR_CLI_INPUT', `The folder "${folder}" does not exist.`);
    // Contact the mesh first, so that nothing is packed or stored if it is not running.
    const info = await mesh.info();
    const retained = image && retainedSettingsOf(await runningManifest(mesh, mesh.home, app));
    const [origin, digest] = await Promise.all([
      request.origin ?? originOf(folder),
      publishSource(context, {
        app,
        path: folder,
        image: image && withRetainedSettings(app, image, retained),
        process,
        createdAt,
        committed,
        mesh: info,
      }),
    ]);
    signal?.throwIfAborted();
    return startDeployment(mesh, info, { ...request, digest, origin }, context);
  });
}
