/** Packs the sources of a dry run in a temporary directory, so that the mesh stores nothing. */
import { existsSync } from 'node:fs';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { parseSporeManifest, type SporeManifest } from '../../machines/workload/manifest.schema.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import { isTrustedBy } from '../../machines/workload/spore-rules.ts';
import { homePaths } from '../system/home.ts';
import { createRepo } from '../workload/spore/repo.fs.ts';
import { createTrustStore } from '../workload/spore/trust.fs.ts';
import type { DeployContext } from './deploy-context.ts';
import { deployError } from './errors.ts';
import { publishSource, type SourceOptions } from './publish.ts';

/** What a dry run needs to know about a package that stays on another computer. */
export interface Preview {
  readonly digest: string;
  readonly manifest: SporeManifest;
  /** A deployment trusts the key of a package that it has just built, but not of a prebuilt one. */
  readonly isPrebuilt: boolean;
}

const previewsSchema = z.object({
  text: z.string(),
  previews: z.array(
    z.object({
      digest: z.string(),
      manifest: z.unknown().transform(parseSporeManifest),
      isPrebuilt: z.boolean(),
    }),
  ),
});

/** Parses the input of `mesh apply --previews`. Throws MESH_ERR_CLI_USAGE. */
export function parsePreviews(json: string): z.output<typeof previewsSchema> {
  try {
    return previewsSchema.parse(JSON.parse(json));
  } catch (cause) {
    throw deployError('MESH_ERR_CLI_USAGE', `Cannot read the previews: ${errorMessage(cause)}`, {
      hint: 'Use the same version of mesh on both computers.',
    });
  }
}

/** Returns the manifests by digest. Rejects with MESH_ERR_SPORE_UNTRUSTED if a deployment would. */
export async function manifestsOf(
  home: string,
  previews: readonly Preview[],
): Promise<Map<string, SporeManifest>> {
  const trusted = await createTrustStore(homePaths(home).trust).list();
  for (const { manifest, isPrebuilt } of previews) {
    const key = Buffer.from(manifest.integrity.public_key, 'base64').toString('hex');
    if (isPrebuilt && !isTrustedBy(trusted, key, manifest.name))
      throw sporeError(
        'MESH_ERR_SPORE_UNTRUSTED',
        `${manifest.name} ${manifest.version} is signed by a key that this mesh does not trust.`,
      );
  }
  return new Map(previews.map(({ digest, manifest }) => [digest, manifest]));
}

/** Packs a source, or verifies a prebuilt package if `start` is undefined. */
export async function previewSource(
  context: DeployContext,
  source: SourceOptions,
): Promise<{ readonly digest: Digest; readonly manifest: SporeManifest }> {
  const { pool, signal } = context;
  const real = homePaths(context.home);
  const {
    home,
    server: machine,
    repo: folder,
  } = homePaths(await mkdtemp(join(tmpdir(), 'mesh-plan-')));
  try {
    // Packing is different in a multi-server mesh.
    if (existsSync(real.server)) await symlink(real.server, machine);
    const packed =
      (source.start ?? source.image) && (await publishSource({ ...context, home }, source));
    const repo = await createRepo(folder, pool, { trust: createTrustStore(real.trust) });
    const digest = packed ?? (await repo.put(source.path, signal && { signal }));
    return { digest, manifest: await repo.manifest(digest) };
  } finally {
    await rm(home, { recursive: true, force: true });
  }
}
