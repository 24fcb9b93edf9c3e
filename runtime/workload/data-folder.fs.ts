/**
 * Locates app data. It is stored next to the instance folders, so that none of its parent
 * directories contains keys.
 */
import { randomBytes } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import type { HomePaths } from '../system/home.ts';
import { dataError } from './data/errors.ts';

type Paths = Pick<HomePaths, 'data' | 'instances'>;

/**
 * The symlink to the new location, before it is renamed to `data`. It lets an interrupted move be
 * completed.
 */
const nextOf = (data: string): string => `${data}.next`;
const exists = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined;

/** True if `data` is a symlink to a folder outside the state directory. */
export const isDataOutside = ({ data }: Pick<HomePaths, 'data'>): boolean =>
  lstatSync(data, { throwIfNoEntry: false })?.isSymbolicLink() === true;

/**
 * Creates the data directory on first use. Throws MESH_ERR_DATA_MISSING if it existed before and is
 * gone.
 */
export function ensureDataFolder(paths: Paths): void {
  const { data } = paths;
  if (!existsSync(data) && isDataOutside(paths))
    throw dataError(
      'MESH_ERR_DATA_MISSING',
      `The app data directory is missing: ${data} points to ${readlinkSync(data)}, which does not exist.`,
      {
        hint: `Mount its disk. If the data is permanently lost: rm ${shellWord(data)}`,
      },
    );
  renewDataFolder(paths);
}

/**
 * Like `ensureDataFolder`, but recreates a missing directory. Used when data is restored or reset.
 */
export function renewDataFolder(paths: Paths): void {
  if (!existsSync(paths.data)) createDataFolder(paths);
}

/**
 * Moves data that an earlier release stored in the state directory. No app that uses the data may
 * be running. The data stays where it is if it cannot be renamed.
 */
export function moveDataOutside(paths: Paths): void {
  const { data } = paths;
  if (exists(nextOf(data)) || (existsSync(data) && !isDataOutside(paths))) createDataFolder(paths);
}

function createDataFolder(paths: Paths): void {
  const { data, instances } = paths;
  if (isDataOutside(paths)) {
    mkdirSync(readlinkSync(data), { recursive: true, mode: 0o711 });
    return;
  }
  const next = nextOf(data);
  if (!exists(next)) {
    if (!isDurable(paths)) {
      mkdirSync(data, { recursive: true, mode: 0o700 });
      return;
    }
    // Use a unique name, so that a new state directory at the same path does not pick up the old
    // data.
    symlinkSync(join(instances, `@data-${randomBytes(8).toString('hex')}`), next);
  }
  const target = readlinkSync(next);
  mkdirSync(dirname(target), { recursive: true, mode: 0o711 });
  try {
    if (existsSync(data)) renameSync(data, target);
    else mkdirSync(target, { recursive: true, mode: 0o711 });
  } catch (error) {
    // The folder cannot be renamed, for example because it is a mount point, so use it in place.
    if (!existsSync(data)) throw error;
    rmSync(next);
    return;
  }
  renameSync(next, data);
}

/**
 * True if the instances folder is as durable as the state directory. In a container, often only the
 * state directory is on a volume, and temporary folders get cleared.
 */
function isDurable({ data, instances }: Paths): boolean {
  if (/^\/(var\/)?tmp\//.test(instances)) return false;
  mkdirSync(instances, { recursive: true, mode: 0o711 });
  return statSync(instances).dev === statSync(dirname(data)).dev;
}
