/** Size limits for code that a user sends to this server, with `git push` or over SSH. */
import { existsSync, statfsSync } from 'node:fs';
import { dirname } from 'node:path';
import { byteCount } from '../../machines/kernel/quantities.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';

/** Disk space that a push must leave free for the mesh and its apps. */
const RESERVED_BYTES = 16 * 1024 * 1024;

/** The disk space that files take, assuming one extra 4 KiB block for each. */
export const sizeOnDisk = (bytes: number, files: number): number => bytes + files * 4_096;

/** How many bytes a push may write to the disk of `folder`, which need not exist yet. */
export function availableBytes(folder: string): number {
  if (!existsSync(folder)) return availableBytes(dirname(folder));
  const { bavail, bsize } = statfsSync(folder);
  return Math.max(0, bavail * bsize - RESERVED_BYTES);
}

/** Throws MESH_ERR_SPORE_NO_SPACE unless `bytes` fit on the disk of `folder`. */
export function assertDiskSpace(what: string, bytes: number, folder: string): void {
  const available = availableBytes(folder);
  if (bytes > available)
    throw sporeError(
      'MESH_ERR_SPORE_NO_SPACE',
      `${what} needs ${byteCount(bytes)}, but the disk that holds ${folder} has room for only ${byteCount(available)}.`,
    );
}

export const pushTooLarge = (what: string, limit: string): Error =>
  sporeError('MESH_ERR_SPORE_TOO_LARGE', `${what} exceeds the limit of ${limit}.`, {
    hint: 'Remove large or generated files from the app. Store data in a volume instead.',
  });
