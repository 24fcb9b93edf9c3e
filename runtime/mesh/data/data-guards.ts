/** Checks that prevent a deployment from silently losing data. */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { hasPassword } from '../../../machines/workload/image.schema.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { REMOVED_SERVER } from '../../../machines/workload/plan.ts';
import { isPackageMissing } from '../../../machines/workload/spore-errors.ts';
import { dataNameOf, manifestFor } from '../../../machines/workload/related-apps.ts';
import { instanceFolder } from '../../system/home.ts';
import { permissionsOn } from '../../workload/data/app-permissions.ts';
import { openCopier } from '../../workload/data/copier.ts';
import { missingData, dataError } from '../../workload/data/errors.ts';
import { dataNameIn } from '../../workload/data/names.ts';
import { checkData } from '../../workload/data/records.ts';
import { APP_FOLDER } from '../../workload/spore/unpacked.fs.ts';
import type { MeshParts } from '../compose.ts';
import { RESPONSE_MS } from '../servers/broadcast.ts';
import { refuseLostVolumes } from './image-volumes.ts';
import { callServer } from './transfer.ts';

/**
 * The scan runs on every deployment, so it covers only the likely places for a database: near the
 * top, and outside dependency directories.
 */
const ENTRIES_MAX = 5_000;
const PACKAGES = /^(?:node_modules|\.?venv|vendor|__pycache__|\.next|\.cache)$/;
const DATABASE = /\.(?:db3?|sqlite3?)$/;
const RESCUES_KEPT = 10;
/** A deployment waits for the copy. */
const RESCUE_TIMEOUT_MS = 300_000;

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
  const had = hadVolume ? homes.find((one) => one.app === dataNameOf(plan ?? { app })) : undefined;
  const home = homes.find((one) => one.app === dataName);
  if (home?.machine === REMOVED_SERVER) throw missingData(dataName, 'its server was removed');
  if (data === true && home?.machine === server) checkData(paths, dataName);
  if (data !== false && home !== undefined && (data || manifest.image))
    refuseLostVolumes(app, manifest, home.machine === server ? join(paths.data, dataName) : before);
  if (had === undefined || data === false || (data === true && had === home)) return;
  if (manifest.image)
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `${app} uses the volume ${had.app}, but this image would start without it.`,
      {
        hint: `Add it with --volume, or to "volumes" in apps.toml. If the app no longer needs it: mesh rm ${app}, then deploy again.`,
        details: { app },
      },
    );
  if (data === true)
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `${app} uses the volume ${had.app}, but this version would start with the volume ${dataName}.`,
      {
        hint: `Set "dataName": "${had.app}" in mesh.json. To switch volumes: mesh data export ${app}, mesh rm ${app}${had.app === app ? ' --data' : ''}, then deploy again.`,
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

/**
 * Before instances are replaced, saves any SQLite databases that they wrote outside their volume,
 * and returns warnings about them.
 */
export async function rescueDatabases(
  mesh: MeshParts,
  app: string,
): Promise<{ warnings?: readonly string[] }> {
  const { fabric, servers, server: here, ports } = mesh;
  const agents = new Set((await fabric.assignments(app)).map(({ node: agent }) => agent));
  const used = new Set(
    (await fabric.agents()).filter((one) => agents.has(one.node)).map((one) => one.machine),
  );
  const requests = [...used].map(async (server) => {
    try {
      if (server === here || servers === undefined) return await rescueHere(mesh, app);
      const remote = await callServer<string[]>(mesh, server, '/data-rescue', {
        body: app,
        timeoutMs: RESPONSE_MS,
      });
      return remote.map((one) => `On ${server}: ${one}`);
    } catch (error) {
      ports.warn(`checking ${app} for databases outside its volume`, error);
      return [];
    }
  });
  const warnings = (await Promise.all(requests)).flat();
  return warnings.length > 0 ? { warnings } : {};
}

export async function rescueHere(mesh: MeshParts, app: string): Promise<string[]> {
  const warnings = [];
  for (const { instance, digest, role } of await mesh.fabric.instances({ app })) {
    const folder = instanceFolder(mesh.paths, instance);
    const own = join(folder, existsSync(join(folder, 'files')) ? 'files' : 'home');
    const candidates = role === 'active' ? await databaseNames(own) : [];
    if (candidates.length === 0 || (await manifestOf(mesh, digest))?.data === false) continue;
    const packed = join(folder, APP_FOLDER);
    // If the mesh is killed, its next start removes this directory like that of an old instance.
    const staging = join(mesh.paths.instances, `rescue.${randomBytes(8).toString('hex')}`);
    await using copier = await openCopier(
      {
        from: own,
        permissions: permissionsOn(mesh.paths, own),
        staging,
        ...(existsSync(packed) && { packed }),
      },
      AbortSignal.timeout(RESCUE_TIMEOUT_MS),
    );
    const found = await copier.call('writtenDatabases', candidates);
    if (found.length === 0) continue;
    const saved = await rescue(mesh, { app, instance }, async () => {
      await copier.call('copyDatabases', found);
      await copier.moveTo(join(staging, 'done'));
      return join(staging, 'done');
    }).then(
      (file) => `A copy was saved to ${file}; restore it with \`mesh data import\`.`,
      (error: unknown) => `Saving a copy failed: ${(error as Error).message}.`,
    );
    warnings.push(
      `${app} wrote ${found.join(', ')} to its program directory, which is deleted with the instance. ${saved} ` +
        `To persist it, set in mesh.json: "data": true, "keep": ${JSON.stringify(found)}`,
    );
  }
  return warnings;
}

/**
 * Lists the files that are named like databases, so that most deployments need no copier. Symbolic
 * links, such as those made for `keep`, are skipped. The copier verifies each name.
 */
async function databaseNames(own: string): Promise<string[]> {
  const found = [];
  const folders = existsSync(own) ? [''] : [];
  let seen = 0;
  for (const folder of folders)
    for (const entry of await readdir(join(own, folder), { withFileTypes: true })) {
      if (++seen > ENTRIES_MAX) return found;
      const path = join(folder, entry.name);
      if (entry.isDirectory() && !PACKAGES.test(entry.name)) folders.push(path);
      if (entry.isFile() && DATABASE.test(path)) found.push(path);
    }
  return found;
}

async function rescue(
  { paths, clock }: MeshParts,
  { app, instance }: { readonly app: string; readonly instance: string },
  copyDatabases: () => Promise<string>,
): Promise<string> {
  const folder = join(paths.home, 'rescued', app);
  const copy = join(
    folder,
    `${new Date(clock.now()).toISOString().replaceAll(':', '-')}-${instance}`,
  );
  const databases = await copyDatabases();
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const { execa } = await import('execa');
  await execa('tar', ['-czf', `${copy}.tar.gz`, '-C', databases, '.']);
  for (const name of (await readdir(folder)).toSorted().slice(0, -RESCUES_KEPT))
    await rm(join(folder, name), { recursive: true, force: true });
  return `${copy}.tar.gz`;
}
