/** Reads the mesh's current state, to compare it with a project or export it as one. */
import { existsSync } from 'node:fs';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../machines/workload/manifest.schema.ts';
import { isTrustedBy } from '../../machines/workload/spore-rules.ts';
import { processApp } from '../../machines/workload/related-apps.ts';
import type { AppSettings, MeshControl } from '../mesh/control/mesh-control.ts';
import { homePaths } from '../system/home.ts';
import type { AppStatus } from '../workload/mesh-status.ts';
import { createRepo } from '../workload/spore/repo.fs.ts';
import { createTrustStore } from '../workload/spore/trust.fs.ts';
import { projectError, type Project } from './apps-file.ts';
import type { DeployContext } from './deploy-context.ts';
import type { MeshState } from './steps.ts';

export const ownersIn = (statuses: readonly AppStatus[]) =>
  new Map(statuses.map(({ app, deployments }) => [app, deployments[0]?.origin?.project]));

/**
 * Reads all plans, and the settings and manifests of the apps in `project` (default: all apps).
 * `previewed` has the manifests of a dry run, by digest.
 */
export async function readState(
  control: MeshControl,
  { home, pool }: DeployContext,
  statuses: readonly AppStatus[],
  project?: Project,
  previewed?: ReadonlyMap<string, SporeManifest>,
): Promise<MeshState> {
  const paths = homePaths(home);
  const plans = new Map(statuses.map(({ app, plan }) => [app, plan]));
  const settings = new Map<string, AppSettings>();
  const manifests = new Map<string, SporeManifest>();
  const trusted = await createTrustStore(paths.trust).list();
  const distrusted = new Set<string>();
  const repo = await createRepo(paths.repo, pool);
  for (const app of (project ?? plans).keys()) {
    settings.set(app, await control.settings(app));
    for (const name of Object.keys(project?.get(app)?.processes ?? {})) {
      const process = processApp(app, name);
      if (plans.has(process)) settings.set(process, await control.settings(process));
    }
    const wanted = project?.get(app)?.source;
    for (const digest of [wanted, plans.get(app)?.digest].filter((one) => one !== undefined))
      try {
        const manifest = previewed?.get(digest) ?? (await repo.manifest(digest as Digest));
        manifests.set(digest, manifest);
        const key = Buffer.from(manifest.integrity.public_key, 'base64').toString('hex');
        if (!isTrustedBy(trusted, key, manifest.name)) distrusted.add(digest);
      } catch (error) {
        // An app whose deployed package is missing or damaged can still be exported or replaced.
        if (digest !== wanted) continue;
        if (codeOf(error) !== 'MESH_ERR_REPO_UNKNOWN') throw error;
        // In a multi-server mesh, another server may have the package.
        if (!existsSync(paths.server))
          throw projectError(`Looking for the source of ${app}`, [
            `this mesh has no package ${digest}`,
          ]);
      }
  }
  return { plans, settings, manifests, distrusted, owners: ownersIn(statuses) };
}
