/** Mounts an app's persistent volume at the same path on every mesh. */
import { existsSync } from 'node:fs';
import { chmod, lstat, mkdir, readdir, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { DATA_PATH, type Confinement } from '../../../machines/workload/confinement.ts';
import { homeIdOf, type HomePaths } from '../../system/home.ts';
import { ensureDataFolder, isDataOutside } from '../data-folder.fs.ts';
import { appUser } from '../process/app-user.ts';
import { isIn } from '../process/program.ts';
import { findSandbox } from '../process/sandbox.ts';
import { chownTree } from './incoming.ts';
import { checkData, dataRecord, recordData } from './records.ts';

type Paths = Pick<HomePaths, 'home' | 'data' | 'instances'>;

export async function canMountFor(user: number | null): Promise<boolean> {
  const { bwrap, canMount } = await findSandbox();
  return bwrap !== null || (canMount && user !== null);
}

/** The mesh-specific path of the volume. Earlier releases exposed only this path. */
async function localPath(
  { data, instances }: Paths,
  app: string,
  user: number | null,
): Promise<string> {
  const isMounted = user !== null && (await canMountFor(user));
  return isMounted ? join(instances, '@data', app) : realpath(join(data, app));
}

/**
 * Creates records for volumes from earlier releases, so that their apps keep the path they already
 * use. `expected` lists the apps known to have had data on this server.
 */
export async function recordEarlierData(paths: Paths, expected: readonly string[]): Promise<void> {
  const found = existsSync(paths.data) ? (await readdir(paths.data)).filter(isName) : [];
  await attemptAll([...found, ...expected], async (app) => {
    if (dataRecord(paths, app) !== undefined) return;
    const exists = existsSync(join(paths.data, app));
    await recordData(
      paths,
      app,
      exists ? await localPath(paths, app, appUser(homeIdOf(paths.home), app)) : undefined,
    );
  });
}

/** Creates the volume's directory on first use. Throws MESH_ERR_DATA_MISSING. */
export async function ensureData(
  paths: Paths,
  app: string,
  user: number | null,
): Promise<Confinement['data']> {
  const { home, data, instances } = paths;
  checkData(paths, app);
  ensureDataFolder(paths);
  await mkdir(join(data, app), { recursive: true, mode: 0o700 });
  await recordData(paths, app);
  const from = await realpath(join(data, app));
  if (user !== null && (await lstat(from)).uid !== user) await chownTree(from, user);
  if (!(await canMountFor(user))) {
    // Mounts are unavailable, as in a container. Make the parent directories traversable; their
    // other entries are protected by their own modes.
    if (user !== null && !isDataOutside(paths)) await chmod(home, 0o711);
    if (user !== null) await chmod(data, 0o711);
    return { from, to: from };
  }
  const local = await localPath(paths, app, user);
  const { path: earlier } = dataRecord(paths, app) ?? {};
  // After a restore, the recorded path belongs to another mesh. It can only be recreated under the
  // directory that holds the instance directories.
  const keepsEarlierPath =
    earlier !== undefined && (earlier === local || isIn(dirname(instances), earlier));
  const mountPaths = new Set([...(keepsEarlierPath ? [earlier] : []), DATA_PATH, local]);
  if ((await findSandbox()).bwrap === null)
    for (const mountPath of mountPaths)
      await mkdir(mountPath, { recursive: true, mode: 0o711 }).catch((error: unknown) => {
        if (mountPath === local) throw error;
        // A container's root file system may be read-only.
        mountPaths.delete(mountPath);
      });
  const [to = local, ...aliases] = mountPaths;
  return { from, to, aliases };
}
