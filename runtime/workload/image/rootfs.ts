/**
 * Unpacks an image with umoci, once for all instances of a version, and looks things up in it.
 * Anyone who may deploy can craft a package, so nothing in an image is trusted.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { chmod, chown, mkdir, readdir, readlink, rename } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { z } from 'zod';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { byteCount } from '../../../machines/kernel/quantities.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import type { ImageUser } from '../../../machines/workload/confinement.ts';
import { imageError } from '../../../machines/workload/image-errors.ts';
import { IMAGE_LAYOUT } from '../../../machines/workload/image.schema.ts';
import { writeFailure } from '../../system/durable.ts';
import { orGone } from '../process/proc.ts';
import { removeAppFiles } from '../remove-app-files.ts';
import { isLeftover } from '../spore/repo-temp.fs.ts';
import { inTurn, partialIn } from '../spore/unpacked.fs.ts';
import { IMAGE_USERS, asImageRoot, imageRoot } from './users.ts';

const UNPACKED_BYTES_MAX = 8 * 1024 ** 3;
const TEXT_BYTES_MAX = 4 * 1024 ** 2;
const TOOL_TIMEOUT_MS = 1_800_000;
const MEASURE_EVERY_MS = 2_000;
const LINKS_MAX = 40;

/** The symlink in an instance's directory that points to the root file system that it uses. */
export const LOWER = 'lower';

/** Instance names never contain `@`. */
export const imagesIn = (instances: string): string => join(instances, '@images');

/** Runs a tool with rights over the files of images, and resolves to its output. */
export async function imageTool(
  cwd: string,
  line: readonly string[],
  signal?: AbortSignal,
): Promise<string> {
  const [file = '', ...args] = [...asImageRoot(), 'setpriv', '--pdeathsig', 'KILL', ...line];
  const env = { PATH: process.env['PATH'] ?? '' };
  const options = { cwd, env, timeout: TOOL_TIMEOUT_MS, killSignal: 'SIGKILL', signal } as const;
  return (await promisify(execFile)(file, args, options)).stdout;
}

const invalid = (why: string): Error =>
  imageError('MESH_ERR_IMAGE_INVALID', `The image is damaged: ${plainText(why)}.`);

/** Returns null for anything but a regular file of a plausible size. */
function textIn(path: string): string | null {
  const stat = orGone(() => lstatSync(path));
  return stat?.isFile() && stat.size <= TEXT_BYTES_MAX ? readFileSync(path, 'utf8') : null;
}

const descriptor = z
  .object({ digest: z.string().regex(/^sha256:[0-9a-f]{64}$/) })
  .transform(({ digest }) => `blobs/${digest.replace(':', '/')}`);
const indexSchema = z.object({ manifests: z.tuple([descriptor]) });
const manifestSchema = z.object({ config: descriptor, layers: z.array(descriptor).max(256) });
const configSchema = z.object({
  config: z
    .object({ Env: z.array(z.string()).nullish(), WorkingDir: z.string().nullish() })
    .nullish(),
});

/** Reads the image in a package's files. Throws MESH_ERR_IMAGE_INVALID. */
export function readLayout(files: string) {
  const read = <Schema extends z.ZodType>(path: string, schema: Schema): z.output<Schema> => {
    try {
      return schema.parse(JSON.parse(textIn(join(files, IMAGE_LAYOUT.folder, path)) ?? ''));
    } catch {
      throw invalid(`${path} is missing or malformed`);
    }
  };
  const [manifest] = read('index.json', indexSchema).manifests;
  const { config, layers } = read(manifest, manifestSchema);
  const { Env, WorkingDir } = read(config, configSchema).config ?? {};
  // Variables of the mesh decide which ports are forwarded, so an image must not set them.
  const pairs = (Env ?? [])
    .filter((line) => !line.startsWith('MESH_'))
    .map((line) => line.split(/=(.*)/s));
  const env = Object.fromEntries(pairs.map(([name = '', value = '']) => [name, value]));
  return { blobs: [manifest, config, ...layers], env, cwd: resolve('/', WorkingDir ?? '') };
}

async function verifyBlobs(files: string, signal: AbortSignal): Promise<void> {
  for (const blob of new Set(readLayout(files).blobs)) {
    const path = join(files, IMAGE_LAYOUT.folder, blob);
    if (!orGone(() => lstatSync(path))?.isFile()) throw invalid(`${blob} is missing`);
    const hash = createHash('sha256');
    for await (const chunk of createReadStream(path, { signal })) hash.update(chunk as Buffer);
    if (hash.digest('hex') !== basename(blob)) throw invalid(`${blob} does not match its digest`);
  }
}

/** umoci runs in a user namespace, so it cannot create devices or touch the server's files. */
async function unpackInto(partial: string, files: string, bytesMax: number, signal: AbortSignal) {
  const ending = new AbortController();
  const either = AbortSignal.any([signal, ending.signal]);
  const measure = async (): Promise<void> => {
    // du fails if a later layer deletes a file meanwhile, but it still prints the sum.
    const sum = await imageTool(partial, ['sh', '-c', 'du -sk . 2>/dev/null; :'], either);
    if (Number.parseInt(sum) * 1024 > bytesMax)
      throw imageError(
        'MESH_ERR_IMAGE_TOO_LARGE',
        `The unpacked image is larger than ${byteCount(bytesMax)}.`,
      );
  };
  const watch = async (): Promise<never> => {
    for (;;) await pause(MEASURE_EVERY_MS, undefined, { signal: either }).then(measure);
  };
  const image = `${IMAGE_LAYOUT.folder}:${IMAGE_LAYOUT.tag}`;
  const line = ['umoci', 'raw', 'unpack', '--image', image, join(partial, 'rootfs')];
  const unpacking = imageTool(files, line, either).catch((cause: unknown) => {
    signal.throwIfAborted();
    const { stderr = '' } = cause as { readonly stderr?: string };
    const said = stderr.trim().split('\n').at(-1)?.replace(/^\W+/, '') || 'umoci failed';
    if (!said.includes('no space left')) throw invalid(said);
    throw writeFailure('Unpacking the image', Object.assign(new Error(said), { code: 'ENOSPC' }));
  });
  try {
    await Promise.race([unpacking, watch()]);
    await measure();
    // After a power loss, the rename must not have overtaken the contents.
    await imageTool(partial, ['sync', '-f', '.'], signal);
  } finally {
    ending.abort();
  }
}

/**
 * Unpacks the image in a package's `files` to `folder`/rootfs, unless that exists. Leaves nothing
 * behind on failure. Rejects with MESH_ERR_IMAGE_INVALID or MESH_ERR_IMAGE_TOO_LARGE.
 */
export const unpackImage = (
  files: string,
  folder: string,
  signal: AbortSignal,
  bytesMax = UNPACKED_BYTES_MAX,
): Promise<void> =>
  inTurn(folder, async () => {
    if (existsSync(folder)) return;
    await verifyBlobs(files, signal);
    const partial = partialIn(dirname(folder));
    await mkdir(partial, { recursive: true, mode: 0o700 });
    try {
      const root = imageRoot();
      await chmod(dirname(folder), 0o711);
      if (root !== null) await chown(partial, root, root);
      await unpackInto(partial, files, bytesMax, signal);
      await rename(partial, folder);
    } finally {
      await removeAppFiles(partial);
    }
  });

/**
 * Removes the unpacked images of one app or all apps that no instance uses and that are not in
 * `named`, and those that a dead process left half unpacked.
 */
export async function removeUnusedImages(
  instances: string,
  named: ReadonlySet<string>,
  app?: string,
): Promise<void> {
  const images = imagesIn(instances);
  await attemptAll(existsSync(images) ? await readdir(images) : [], async (name) => {
    const isOurs = app === undefined || name.slice(name.indexOf('-') + 1) === app;
    if (!(isLeftover(name) ?? (isOurs && !named.has(name)))) return;
    const doomed = partialIn(images);
    await inTurn(join(images, name), async () => {
      for (const instance of await readdir(instances)) {
        const used = await readlink(join(instances, instance, LOWER)).catch(() => '');
        if (basename(dirname(used)) === name) return;
      }
      // A half-removed image must not look complete.
      if (existsSync(join(images, name))) await rename(join(images, name), doomed);
    });
    await removeAppFiles(doomed);
  });
}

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
    (orGone(() => textIn(findIn(rootfs, path) ?? '')) ?? '')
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
    additionalGids: group === undefined ? others.map(([, , id]) => Number(id)) : [],
    home,
  };
}
