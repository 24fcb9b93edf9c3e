/**
 * The directories that an image's `backup` command writes to. They are mounted when the instance
 * starts, because the command runs inside it, and they are laid out like the app's data.
 */
import { chown, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Mount } from '../../../machines/workload/confinement.ts';
import { volumeFolder, volumesAmong } from '../../../machines/workload/image.schema.ts';
import { imageTool } from './rootfs.ts';
import { imageRoot } from './users.ts';

/** The value of MESH_BACKUP_DIR. */
export const DUMP_PATH = '/mesh-backup';

/** `instance` is the instance's directory. The app cannot change the entries of the result. */
export const dumpsIn = (instance: string): string => join(instance, 'dumps');

export async function createDumps(instance: string, volumes: readonly string[]): Promise<Mount[]> {
  const root = imageRoot();
  const mounts = volumes.map((path) => ({
    from: join(dumpsIn(instance), volumeFolder(path)),
    to: volumes.length > 1 ? DUMP_PATH + path : DUMP_PATH,
  }));
  for (const folder of [dumpsIn(instance), ...mounts.map(({ from }) => from)]) {
    await mkdir(folder, { mode: 0o700 });
    if (root !== null) await chown(folder, root, root);
  }
  return mounts;
}

const RESET = `for at in "$0"/@*; do like="--reference=./\${at##*/}"
find "$at" -mindepth 1 -delete && chown "$like" "$at" && chmod "$like" "$at" || exit; done`;

/** Empties the directories, and gives each the owner and the mode of its volume in `data`. */
export const resetDumps = (dumps: string, data: string): Promise<unknown> =>
  imageTool(data, ['sh', '-c', RESET, dumps]);

/** Resolves to the volumes for which the command wrote nothing. */
export async function emptyDumps(dumps: string): Promise<string[]> {
  const names = await imageTool(dumps, ['find', '.', '-maxdepth', '1', '-empty', '-printf', '%f/']);
  return volumesAmong(names.split('/'));
}
