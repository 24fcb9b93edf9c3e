/** Finds the image that an app runs, so that `mesh apply` can keep its digest. */
import { join } from 'node:path';
import { imageSchema } from '../../machines/workload/image.schema.ts';
import type { MeshControl } from '../mesh/control/mesh-control.ts';
import { homePaths } from '../system/home.ts';
import { glanceAt } from '../workload/spore/pieces.ts';

/** The digest of the app's package, and fields of `image` in its manifest. */
export type RunningImage = Readonly<Record<'package' | 'source' | 'digest' | 'inputs', string>>;

/** Resolves to undefined unless the app is deployed with an image from a registry. */
export async function runningImage(
  control: Pick<MeshControl, 'apps'>,
  home: string,
  app: string,
): Promise<RunningImage | undefined> {
  const plan = (await control.apps()).find((one) => one.app === app)?.plan;
  const manifest = plan && glanceAt(join(homePaths(home).repo, `${plan.digest}.spore`));
  const { source, digest, inputs } = imageSchema.safeParse(manifest?.image).data ?? {};
  if (!plan || !source || !digest || !inputs) return undefined;
  return { package: plan.digest, source, digest, inputs };
}
