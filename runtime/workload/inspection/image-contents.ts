/** Looks things up in an image, which anyone who may deploy can craft. See inspect.ts. */
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import type { ImageUser, InstanceImage } from '../../../machines/workload/confinement.ts';
import { damagedImage, imageError } from '../../../machines/workload/image-errors.ts';
import { IMAGE_LIMITS, imageTooLarge } from '../../../machines/workload/image-limits.ts';
import {
  IMAGE_LAYOUT,
  packedFile,
  type ImageManifest,
} from '../../../machines/workload/image.schema.ts';
import { IMAGE_USERS } from '../image/users.ts';
import { orNull } from '../process/proc.ts';
import { isIn } from '../process/program.ts';

const TEXT_BYTES_MAX = 4 * 1024 ** 2;
const LINKS_MAX = 40;
/** The main thread handles the variables, so their number is limited too. */
const VARIABLES_MAX = 10_000;

/** Returns null for anything but a regular file of a plausible size. */
function textIn(path: string): string | null {
  const stat = orNull(() => lstatSync(path));
  return stat?.isFile() && stat.size <= TEXT_BYTES_MAX ? readFileSync(path, 'utf8') : null;
}

const descriptor = z
  .object({ digest: z.string().regex(/^sha256:[0-9a-f]{64}$/) })
  .transform(({ digest }) => `blobs/${digest.replace(':', '/')}`);
const indexSchema = z.object({ manifests: z.tuple([descriptor]) });
const manifestSchema = z.object({ config: descriptor, layers: z.array(descriptor) });
const configSchema = z.object({
  config: z
    .object({
      Env: z.array(z.string()).max(VARIABLES_MAX).nullish(),
      WorkingDir: z.string().nullish(),
    })
    .nullish(),
});

/** Reads the image in a package's files. Throws MESH_ERR_IMAGE_INVALID. */
export function readLayout(files: string) {
  const read = <Schema extends z.ZodType>(path: string, schema: Schema): z.output<Schema> => {
    try {
      return schema.parse(JSON.parse(textIn(join(files, IMAGE_LAYOUT.folder, path)) ?? ''));
    } catch {
      throw damagedImage(`${path} is missing or malformed`);
    }
  };
  const [manifest] = read('index.json', indexSchema).manifests;
  const { config, layers } = read(manifest, manifestSchema);
  if (layers.length > IMAGE_LIMITS.layers) throw imageTooLarge('layers');
  const { Env, WorkingDir } = read(config, configSchema).config ?? {};
  // Variables of the mesh decide which ports are forwarded, so an image must not set them.
  const pairs = (Env ?? [])
    .filter((line) => !line.startsWith('MESH_'))
    .map((line) => line.split(/=(.*)/s));
  const env = Object.fromEntries(pairs.map(([name = '', value = '']) => [name, value]));
  return { blobs: [manifest, config, ...layers], env, cwd: resolve('/', WorkingDir ?? '') };
}

/** Returns the paths of the blobs that the image in a package's files consists of. */
export const blobsOf = (files: string): string[] =>
  [...new Set(readLayout(files).blobs)].map((blob) => {
    const path = join(files, IMAGE_LAYOUT.folder, blob);
    if (orNull(() => lstatSync(path))?.isFile()) return path;
    throw damagedImage(`${blob} is missing`);
  });

/**
 * Resolves symlinks as a program in the image would, so that /var/run leads to the image's /run.
 * Returns the path on the server, or null if it does not exist. Throws EACCES if a mesh that is
 * not root cannot tell.
 */
export function findIn(rootfs: string, path: string): string | null {
  const names = path.split('/');
  let [at, links] = ['/', 0];
  try {
    for (let name = names.shift(); name !== undefined; name = names.shift()) {
      at = join(at, name);
      if (!lstatSync(rootfs + at).isSymbolicLink()) continue;
      if (++links > LINKS_MAX) return null;
      const target = readlinkSync(rootfs + at);
      at = target.startsWith('/') ? '/' : dirname(at);
      names.unshift(...target.split('/'));
    }
  } catch (error) {
    if (codeOf(error) === 'EACCES') throw error;
    return null;
  }
  return rootfs + at;
}

/** Resolves USER or USER:GROUP as Docker does. Throws MESH_ERR_IMAGE_USER. */
export function userIn(rootfs: string, written: string): ImageUser & { readonly home: string } {
  const rowsOf = (path: string): string[][] =>
    (orNull(() => textIn(findIn(rootfs, path) ?? '')) ?? '')
      .split('\n')
      .map((one) => one.split(':'));
  const find = (rows: string[][], name: string) =>
    rows.find((row) => row[/^\d+$/.test(name) ? 2 : 0] === name);
  const isId = (id = ''): boolean => /^\d+$/.test(id) && Number(id) < IMAGE_USERS;
  const idOf = (kind: string, id: string): number => {
    if (isId(id) || id === 'root') return Number(id) || 0;
    throw imageError('MESH_ERR_IMAGE_USER', `The image has no ${kind} ${plainText(id)}.`);
  };
  const [user = '', group] = (written || '0').split(':');
  const groups = rowsOf('/etc/group');
  const [name, , uid = user, gid = '0', , home = '/'] = find(rowsOf('/etc/passwd'), user) ?? [];
  const others = groups.filter(
    ([, , id, all]) => isId(id) && all?.split(',').includes(name ?? ':'),
  );
  return {
    uid: idOf('user', uid),
    gid: idOf('group', group === undefined ? gid : (find(groups, group)?.[2] ?? group)),
    additionalGids: group === undefined ? [...new Set(others.map(([, , id]) => Number(id)))] : [],
    home,
  };
}

function filesIn(files: string, image: ImageManifest): InstanceImage['files'] {
  return image.files.map((to, index) => {
    const from = findIn(files, packedFile(index));
    if (from !== null) return { from, to };
    throw imageError('MESH_ERR_IMAGE_INVALID', `The package lacks the file for ${to}.`);
  });
}

/** `seeds` maps each volume to the image's directory at its path, or to null if there is none. */
export function contentsOf(files: string, rootfs: string, image: ImageManifest) {
  const { env, cwd } = readLayout(files);
  const seedOf = (path: string): string | null => {
    const found = orNull(() => findIn(rootfs, path));
    return found !== null && lstatSync(found).isDirectory() ? found : null;
  };
  const seeds = new Map(image.volumes.map((path) => [path, seedOf(path)]));
  return { env, cwd, seeds, user: userIn(rootfs, image.user), files: filesIn(files, image) };
}

/** runc would only exit with code 1. A path that the mesh cannot check is left to runc. */
export function assertProgram({ command, env }: ProcessSpec, image: InstanceImage): void {
  const folders = command.includes('/') ? [''] : (env['PATH'] ?? '').split(':');
  const exists = folders
    .map((folder) => resolve(image.cwd, folder, command))
    .some(
      (path) =>
        [...image.volumes, ...image.files].some(({ to }) => to === path || isIn(to, path)) ||
        orNull(() => findIn(image.rootfs, path) !== null) !== false,
    );
  if (!exists)
    throw imageError('MESH_ERR_IMAGE_PROGRAM', `The image has no program ${plainText(command)}.`);
}
