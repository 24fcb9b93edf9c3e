/**
 * Keeps downloaded layers for the next fetch. skopeo skips a blob that the layout already has. A
 * file is named DIFF_ID-DIGEST, because an image's configuration lists only the first of them.
 * Layers that are compressed with zstd are always downloaded again.
 */
import { createHash } from 'node:crypto';
import { constants, createReadStream } from 'node:fs';
import { copyFile, lstat, mkdir, readdir, rm, utimes } from 'node:fs/promises';
import { homedir } from 'node:os';
import { basename, join } from 'node:path';
import { IMAGE_LAYOUT } from '../../machines/workload/image.schema.ts';
import { readLayout } from '../workload/inspection/image-contents.ts';

/** Twice the largest image. */
const CACHE_BYTES_MAX = 4 * 1024 ** 3;

const cacheFolder = (): string =>
  join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'mycelium-mesh', 'layers');
const blobsIn = (folder: string): string => join(folder, IMAGE_LAYOUT.folder, 'blobs/sha256');
const hexOf = (id: string): string => /^sha256:([\da-f]{64})$/.exec(id)?.[1] ?? 'other';
/** The cache only saves time, so a full or read-only disk must not fail a fetch. */
const ignore = (): undefined => undefined;

const digestOf = async (path: string): Promise<string> =>
  (
    await createReadStream(path).reduce((sum, chunk) => sum.update(chunk), createHash('sha256'))
  ).digest('hex');

/** Copies the known layers to the layout that is about to be created in `folder`. */
export async function seedLayers(folder: string, diffIds: readonly string[]): Promise<void> {
  const wanted = new Set(diffIds.map(hexOf));
  await mkdir(blobsIn(folder), { recursive: true });
  for (const name of (await readdir(cacheFolder()).catch(ignore)) ?? []) {
    const [diffId = '', digest = ''] = name.split('-');
    if (!wanted.has(diffId)) continue;
    const [from, to] = [join(cacheFolder(), name), join(blobsIn(folder), digest)];
    const found = await copyFile(from, to)
      .then(() => digestOf(to))
      .catch(ignore);
    if (found === digest) await utimes(from, new Date(), new Date()).catch(ignore);
    else await Promise.all([rm(to, { force: true }), rm(from).catch(ignore)]);
  }
}

/** Removes the seeded layers that the image does not use, and adds its own to the cache. */
export async function cacheLayers(folder: string, diffIds: readonly string[]): Promise<void> {
  const used = readLayout(folder).blobs.map((path) => basename(path));
  for (const name of await readdir(blobsIn(folder)))
    if (!used.includes(name)) await rm(join(blobsIn(folder), name));
  await mkdir(cacheFolder(), { recursive: true, mode: 0o700 }).catch(ignore);
  // The manifest and the configuration come first.
  for (const [index, digest] of used.slice(2).entries()) {
    const to = join(cacheFolder(), `${hexOf(diffIds[index] ?? '')}-${digest}`);
    await copyFile(join(blobsIn(folder), digest), to, constants.COPYFILE_EXCL).catch(ignore);
  }
  await evict().catch(ignore);
}

/** Removes the least recently used layers beyond the limit. */
async function evict(): Promise<void> {
  const paths = (await readdir(cacheFolder())).map((name) => join(cacheFolder(), name));
  const files = await Promise.all(paths.map(async (path) => ({ path, stat: await lstat(path) })));
  let bytes = 0;
  for (const { path, stat } of files.toSorted((a, b) => b.stat.mtimeMs - a.stat.mtimeMs))
    if ((bytes += stat.size) > CACHE_BYTES_MAX) await rm(path);
}
