/** Finds volumes in Docker's form, which earlier releases accepted as the name of one directory. */
import { join } from 'node:path';
import { dockerMount, volumeAdvice } from '../../../../machines/workload/docker-syntax.ts';
import type { SporeManifest } from '../../../../machines/workload/manifest.schema.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { homePaths } from '../../../system/home.ts';
import { peekManifest } from '../../../workload/spore/stored-manifests.fs.ts';

const KEEP_ADVICE = 'In "keep", give only the path in the app\'s folder, and deploy it again.';

export function lostVolumesIn(app: string, { image, keep = [] }: SporeManifest) {
  const paths = image?.volumes ?? keep;
  return paths.flatMap((path) => {
    const { target } = dockerMount(path) ?? {};
    // The image may declare that volume itself.
    if (target === undefined || paths.some((kept) => `${target}/`.startsWith(`${kept}/`)))
      return [];
    return {
      found: `the data of ${app} in ${target} is not kept, because its volume is written as ${path}`,
      advice: `Copy the files out with \`mesh exec\` before ${app} restarts. ${image ? volumeAdvice(app, path) : KEEP_ADVICE}`,
    };
  });
}

export async function lostVolumes(home: string) {
  // Another check reports a mesh that does not respond.
  const apps = await connectControl(home)
    .apps()
    .catch(() => []);
  return apps.flatMap(({ app, plan }) => {
    const manifest = peekManifest(join(homePaths(home).repo, `${plan.digest}.spore`));
    return manifest && !plan.ties?.partOf ? lostVolumesIn(app, manifest) : [];
  });
}
