/**
 * Unpacks an image with umoci, once for all instances of a version. Anyone who may deploy can
 * craft a package, so nothing in an image is trusted.
 */
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, readdir, readlink, rename, statfs } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { byteCount } from '../../../machines/kernel/quantities.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import { damagedImage, imageError } from '../../../machines/workload/image-errors.ts';
import { IMAGE_LIMITS, imageTooLarge } from '../../../machines/workload/image-limits.ts';
import { IMAGE_LAYOUT } from '../../../machines/workload/image.schema.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { writeFailure } from '../../system/durable.ts';
import { execute } from '../../system/execute.ts';
import { inspect } from '../inspection/inspect.ts';
import { removeAppFiles } from '../remove-app-files.ts';
import { isLeftover } from '../spore/repo-temp.fs.ts';
import { serialized, partialIn } from '../spore/unpacked.fs.ts';
import { IMAGE_USERS, asImageRoot, imageRoot } from './users.ts';

const TOOL_TIMEOUT_MS = 1_800_000;
const MEASURE_EVERY_MS = 2_000;
/** Unpacking stops before the disk has less than this left for the mesh and other apps. */
const RESERVED = { bytes: 64 * 1024 ** 2, inodes: 4_096 };
const ROOM_EVERY_MS = 50;

/** The symlink in an instance's directory that points to the root file system that it uses. */
export const LOWER = 'lower';

/** Instance names never contain `@`. */
export const imagesIn = (instances: string): string => join(instances, '@images');

/** Runs a tool with access to the files of images, and resolves to its output. */
export async function imageTool(
  cwd: string,
  line: readonly string[],
  signal?: AbortSignal,
): Promise<string> {
  const [file = '', ...args] = [...asImageRoot(), 'setpriv', '--pdeathsig', 'KILL', ...line];
  const env = { PATH: process.env['PATH'] ?? '' };
  const options = { cwd, env, timeout: TOOL_TIMEOUT_MS, killSignal: 'SIGKILL', signal } as const;
  return (await execute(file, args, options)).stdout;
}

/** Rejects with MESH_ERR_SPORE_NO_SPACE unless `bytes` fit on the disk of `folder`. */
async function assertRoom(folder: string, bytes = 0): Promise<void> {
  const { bavail, bsize, files, ffree } = await statfs(folder);
  // Some file systems have no fixed number of inodes, and report none.
  const lacksInodes = files > 0 && ffree < RESERVED.inodes;
  if (!lacksInodes && bavail * bsize - bytes >= RESERVED.bytes) return;
  const left = lacksInodes ? `${ffree} inodes` : byteCount(bavail * bsize);
  throw sporeError(
    'MESH_ERR_SPORE_NO_SPACE',
    `The image cannot be unpacked: the disk that holds ${folder} has only ${left} left.`,
  );
}

/** umoci runs in a user namespace, so it cannot create devices or touch the server's files. */
async function unpackInto(
  partial: string,
  files: string,
  limits: typeof IMAGE_LIMITS,
  signal: AbortSignal,
) {
  const controller = new AbortController();
  const either = AbortSignal.any([signal, controller.signal]);
  const measure = async (): Promise<void> => {
    // du fails if a later layer deletes a file meanwhile, but it still prints the sum.
    const du = '{ du -sk .; du -s --inodes .; } 2>/dev/null; :';
    const sums = (await imageTool(partial, ['sh', '-c', du], either)).match(/\d+/g) ?? [];
    if (Number(sums[0]) * 1024 > limits.bytes) throw imageTooLarge('bytes', limits);
    if (Number(sums[1]) > limits.files) throw imageTooLarge('files', limits);
  };
  const watch = async (everyMs: number, check: () => Promise<void>): Promise<never> => {
    for (;;) await pause(everyMs, undefined, { signal: either }).then(check);
  };
  const image = `${IMAGE_LAYOUT.folder}:${IMAGE_LAYOUT.tag}`;
  const line = ['umoci', 'raw', 'unpack', '--image', image, join(partial, 'rootfs')];
  const unpacking = imageTool(files, line, either).catch((cause: unknown) => {
    signal.throwIfAborted();
    const { stderr = '' } = cause as { readonly stderr?: string };
    const message = stderr.trim().split('\n').at(-1)?.replace(/^\W+/, '') || 'umoci failed';
    const file = /chown .*?\/rootfs(\/.*|): invalid argument/.exec(message)?.[1];
    if (file !== undefined)
      throw imageError(
        'MESH_ERR_IMAGE_USER',
        `The owner or group of ${plainText(file || '/')} in the image is above the limit of ${IMAGE_USERS - 1}.`,
        { hint: 'Rebuild the image with lower IDs: use tar --no-same-owner, or COPY --chown.' },
      );
    if (!message.includes('no space left')) throw damagedImage(message);
    throw writeFailure(
      'Unpacking the image',
      Object.assign(new Error(message), { code: 'ENOSPC' }),
    );
  });
  try {
    await Promise.race([
      unpacking,
      watch(MEASURE_EVERY_MS, measure),
      watch(ROOM_EVERY_MS, () => assertRoom(dirname(partial))),
    ]);
    await measure();
    // After a power loss, the rename must not have overtaken the contents.
    await imageTool(partial, ['sync', '-f', '.'], signal);
  } finally {
    controller.abort();
  }
}

/**
 * Unpacks the image in a package's `files` to `folder`/rootfs, unless that exists. Leaves nothing
 * behind on failure. Rejects with MESH_ERR_IMAGE_INVALID, MESH_ERR_IMAGE_TOO_LARGE or
 * MESH_ERR_SPORE_NO_SPACE.
 */
export const unpackImage = (
  pool: WorkerPool,
  { app, files, folder }: Readonly<Record<'app' | 'files' | 'folder', string>>,
  signal: AbortSignal,
  limits = IMAGE_LIMITS,
): Promise<void> =>
  serialized(folder, async () => {
    if (existsSync(folder)) return;
    let packedBytes = 0;
    for (const path of await inspect(app, 'blobs', [files], { pool })) {
      const { digest, bytes } = await pool.hashFile(path, { signal });
      if (digest !== basename(path))
        throw damagedImage(`the blob ${basename(path)} does not match its digest`);
      packedBytes += bytes;
    }
    const partial = partialIn(dirname(folder));
    await mkdir(partial, { recursive: true, mode: 0o700 });
    try {
      const root = imageRoot();
      await chmod(dirname(folder), 0o711);
      if (root !== null) await chown(partial, root, root);
      await assertRoom(dirname(folder), packedBytes);
      await unpackInto(partial, files, limits, signal);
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
    const isOwn = app === undefined || name.slice(name.indexOf('-') + 1) === app;
    if (!(isLeftover(name) ?? (isOwn && !named.has(name)))) return;
    const trash = partialIn(images);
    await serialized(join(images, name), async () => {
      for (const instance of await readdir(instances)) {
        const used = await readlink(join(instances, instance, LOWER)).catch(() => '');
        if (basename(dirname(used)) === name) return;
      }
      // A half-removed image must not look complete.
      if (existsSync(join(images, name))) await rename(join(images, name), trash);
    });
    await removeAppFiles(trash);
  });
}
