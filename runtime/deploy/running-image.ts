/** Finds the image that an app runs, so that a new version can keep its digest or its settings. */
import { join } from 'node:path';
import { imageSchema } from '../../machines/workload/image.schema.ts';
import type { SporeManifest } from '../../machines/workload/manifest.schema.ts';
import type { MeshControl } from '../mesh/control/mesh-control.ts';
import { homePaths } from '../system/home.ts';
import { readUnverifiedManifest } from '../workload/spore/pieces.ts';

/** The digest of the app's package, and fields of `image` in its manifest. */
export type RunningImage = Readonly<Record<'package' | 'source' | 'digest' | 'inputs', string>>;

/** Reads the manifest of an app's plan, if this server has the package. */
export async function runningManifest(
  control: Pick<MeshControl, 'apps'>,
  home: string,
  app: string,
): Promise<(SporeManifest & { readonly package: string }) | undefined> {
  const { digest } = (await control.apps()).find((one) => one.app === app)?.plan ?? {};
  const manifest = digest && readUnverifiedManifest(join(homePaths(home).repo, `${digest}.spore`));
  return manifest && { ...(manifest as SporeManifest), package: digest };
}

/** Resolves to undefined unless the app is deployed with an image from a registry. */
export async function runningImage(
  control: Pick<MeshControl, 'apps'>,
  home: string,
  app: string,
): Promise<RunningImage | undefined> {
  const manifest = await runningManifest(control, home, app);
  const { source, digest, inputs } = imageSchema.safeParse(manifest?.image).data ?? {};
  if (!manifest || !source || !digest || !inputs) return undefined;
  return { package: manifest.package, source, digest, inputs };
}
