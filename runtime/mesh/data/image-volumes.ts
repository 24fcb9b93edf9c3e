/** Prevents a new version from starting without data that an image keeps in its volumes. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import { dockerMount } from '../../../machines/workload/docker-syntax.ts';
import { volumeFolder, volumesAmong } from '../../../machines/workload/image.schema.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { dataError } from '../../workload/data/errors.ts';

function namesIn(folder: string): string[] | null {
  try {
    return readdirSync(folder);
  } catch {
    // A volume that the mesh may not read counts as having data.
    return null;
  }
}

/**
 * `earlier` is the app's data directory, or the previous manifest if the data is on another server.
 * Throws MESH_ERR_DATA_MISSING.
 */
export function refuseLostVolumes(
  app: string,
  { image }: SporeManifest,
  earlier: string | SporeManifest | null | undefined,
): void {
  const isHere = typeof earlier === 'string';
  const names = isHere ? (namesIn(earlier) ?? []) : [];
  const used = isHere
    ? volumesAmong(names).filter((path) => namesIn(join(earlier, volumeFolder(path)))?.length !== 0)
    : (earlier?.image?.volumes ?? []).filter((path) => !dockerMount(path));
  const [lost] = used.filter((path) => !image?.volumes.includes(path)).map(plainText);
  const startOver = `To start over: mesh data export ${app}, mesh rm ${app} --data, then deploy again.`;
  if (lost !== undefined)
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `${app} has data in the volume ${lost} of an image, but this version would start without it.`,
      {
        hint: image
          ? `Add ${lost} with --volume, or to "volumes" in apps.toml. ${startOver}`
          : startOver,
        details: { app },
      },
    );
  const hasOtherData = isHere
    ? names.some((name) => !/^[@.]/.test(name))
    : earlier?.data && !earlier.image;
  if (image && hasOtherData)
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `${app} has data from a version that was not an image, and an image would not see that data.`,
      { hint: startOver, details: { app } },
    );
}
