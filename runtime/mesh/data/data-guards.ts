/** Checks that prevent a deployment from silently losing data. */
import { join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { hasPassword } from '../../../machines/workload/image.schema.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { REMOVED_SERVER, type Revision } from '../../../machines/workload/plan.ts';
import { isPackageMissing } from '../../../machines/workload/spore-errors.ts';
import { dataNameOf, manifestFor } from '../../../machines/workload/related-apps.ts';
import { missingData, dataError } from '../../workload/data/errors.ts';
import { dataNameIn } from '../../workload/data/names.ts';
import { checkData } from '../../workload/data/records.ts';
import { isIn } from '../../workload/process/program.ts';
import type { MeshParts } from '../compose.ts';
import { refuseLostVolumes } from './image-volumes.ts';

/** Returns a package's manifest, or undefined if the package is missing or damaged. */
export const manifestOf = (
  { repo }: MeshParts,
  digest: Digest,
): Promise<SporeManifest | undefined> =>
  repo.manifest(digest).catch((error: unknown) => {
    // A missing or damaged package must not block the next deployment.
    if (isPackageMissing(error) || codeOf(error)?.startsWith('MESH_ERR_REPO_')) return undefined;
    throw error;
  });

/** The manifest as it applies to an instance, which may run one process of the package. */
export async function manifestOfInstance(
  mesh: MeshParts,
  { app, digest, restart }: Revision & { readonly app: string },
): Promise<SporeManifest | undefined> {
  const packed = await manifestOf(mesh, digest);
  return packed && manifestFor(app, packed, await mesh.fabric.ties(app, restart));
}

/** False for a restart, a change of variables and a rollback. */
export const isNewVersion = async ({ fabric }: MeshParts, app: string, digest: Digest) =>
  !(await fabric.history(app)).some((one) => one.digest === digest && one.outcome === 'succeeded');

/** After a rollback, the paths that the newest version has moved to the volume, where their data still is. */
export async function keptSince(mesh: MeshParts, record: Revision & { readonly app: string }) {
  const { data, image, security, keep = [] } = (await manifestOfInstance(mesh, record)) ?? {};
  if (data !== true || image || security?.read_only_fs) return [];

  const good = (await mesh.fabric.history(record.app)).filter((one) => one.outcome === 'succeeded');
  const versions = [...new Set(good.toReversed().map(({ digest }) => digest))];
  const newest = versions.includes(record.digest) && versions.at(-1);
  const later = newest ? (await manifestOf(mesh, newest))?.keep : [];
  return (later ?? []).filter((path) => !keep.some((own) => isIn(own, path) || isIn(path, own)));
}

/**
 * Throws MESH_ERR_DATA_MISSING if this version would start without the data that the app had
 * before.
 */
export async function refuseWithoutData(
  mesh: MeshParts,
  app: string,
  manifest: SporeManifest,
): Promise<void> {
  const { data, dataName = app } = manifest;
  const { fabric, paths, server } = mesh;

  const named = dataName === app ? app : await dataNameIn(fabric, dataName);
  if (named !== dataName)
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `${app} sets dataName to ${dataName}, but the volume of that app is named ${named}.`,
      {
        hint: `Set "dataName": "${named}" in mesh.json.`,
      },
    );

  const homes = await fabric.dataHomes();
  const plan = await fabric.plan(app);
  const before = plan && (await manifestOf(mesh, plan.digest));

  // This is the entry point that `mesh db add` gives Redis and Valkey. A file may hold the password.
  const isOfDbAdd = before?.image?.entrypoint.some((word) => word.includes('yes\nrequirepass $'));
  if (isOfDbAdd && manifest.image?.files.length === 0 && !hasPassword(manifest))
    throw fabricError('MESH_ERR_FABRIC_INVALID', `This version of ${app} would have no password.`, {
      hint: `Update it with this release of mesh: mesh run ${app} docker://IMAGE`,
    });

  const hadVolume = !plan || (before && manifestFor(app, before, plan.ties).data) === true;
  const lastHome = hadVolume
    ? homes.find((volume) => volume.app === dataNameOf(plan ?? { app }))
    : undefined;
  const home = homes.find((volume) => volume.app === dataName);
  if (home?.machine === REMOVED_SERVER) throw missingData(dataName, 'its server was removed');
  if (data === true && home?.machine === server) checkData(paths, dataName);
  if (data !== false && home !== undefined && (data || manifest.image))
    refuseLostVolumes(app, manifest, home.machine === server ? join(paths.data, dataName) : before);

  if (lastHome === undefined || data === false || (data === true && lastHome === home)) return;
  if (manifest.image)
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `${app} uses the volume ${lastHome.app}, but this image would start without it.`,
      {
        hint: `Add it with --volume, or to "volumes" in apps.toml. If the app no longer needs it: mesh rm ${app}, then deploy again.`,
        details: { app },
      },
    );
  if (data === true)
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `${app} uses the volume ${lastHome.app}, but this version would start with the volume ${dataName}.`,
      {
        hint: `Set "dataName": "${lastHome.app}" in mesh.json. To switch volumes: mesh data export ${app}, mesh rm ${app}${lastHome.app === app ? ' --data' : ''}, then deploy again.`,
        details: { app },
      },
    );
  throw dataError(
    'MESH_ERR_DATA_MISSING',
    `${app} has a persistent volume, but this version would start without it: its mesh.json lacks "data": true.`,
    {
      hint: 'Add "data": true to mesh.json. If the app no longer needs the data, set "data": false; the volume is not deleted.',
      details: { app },
    },
  );
}
