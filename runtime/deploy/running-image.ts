/** Reads the package that an app runs, so that a new version can keep its image, settings or files. */
import { join } from 'node:path';
import { imageSchema } from '../../machines/workload/image.schema.ts';
import type { SporeManifest } from '../../machines/workload/manifest.schema.ts';
import type { MeshControl } from '../mesh/control/mesh-control.ts';
import { homePaths } from '../system/home.ts';
import { APP_PREFIX } from '../workload/spore/layout.ts';
import { isInPackages } from '../workload/spore/list-folder.ts';
import { readUnverifiedManifest } from '../workload/spore/pieces.ts';
import { SporeFile, openContainer } from '../workload/spore/reader.ts';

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

/** Lists the files of an app's package, except installed dependencies, if this server has the package. */
export async function servingFilesIn(
  control: Pick<MeshControl, 'apps'>,
  home: string,
  app: string,
): Promise<readonly string[]> {
  const running = await runningManifest(control, home, app);
  if (!running) return [];
  try {
    using file = new SporeFile(join(homePaths(home).repo, `${running.package}.spore`), {});
    const { entries } = openContainer(file, Infinity);
    const paths = entries.map(({ name }) => name.slice(APP_PREFIX.length));
    return paths.filter((path) => !isInPackages(path));
  } catch {
    // A damaged package must not stop the deployment that replaces it.
    return [];
  }
}
