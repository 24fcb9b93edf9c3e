/** Packs the sources of a dry run in a temporary directory, so that the mesh stores nothing. */
import { existsSync } from 'node:fs';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Digest } from '../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../machines/workload/manifest.schema.ts';
import { homePaths } from '../system/home.ts';
import { createRepo } from '../workload/spore/repo.fs.ts';
import { createTrustStore } from '../workload/spore/trust.fs.ts';
import type { DeployContext } from './deploy-context.ts';
import { publishSource, type SourceOptions } from './publish.ts';

/** Packs a source, or verifies a prebuilt package if `start` is undefined. */
export async function previewSource(
  context: DeployContext,
  source: SourceOptions,
): Promise<{ readonly digest: Digest; readonly manifest: SporeManifest }> {
  const { pool, signal } = context;
  const real = homePaths(context.home);
  const { home, machine, repo: folder } = homePaths(await mkdtemp(join(tmpdir(), 'mesh-plan-')));
  try {
    // Packing is different in a multi-server mesh.
    if (existsSync(real.machine)) await symlink(real.machine, machine);
    const packed =
      (source.start ?? source.image) && (await publishSource({ ...context, home }, source));
    const repo = await createRepo(folder, pool, { trust: createTrustStore(real.trust) });
    const digest = packed ?? (await repo.put(source.path, signal && { signal }));
    return { digest, manifest: await repo.manifest(digest) };
  } finally {
    await rm(home, { recursive: true, force: true });
  }
}
