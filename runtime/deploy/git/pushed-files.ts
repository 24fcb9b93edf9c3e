/**
 * Sanitizes pushed or built files before this process reads them, because it may have more
 * privileges than the pusher. For example, a Procfile that is a symlink to a key would cause the
 * key to be printed.
 */
import {
  type Dirent,
  closeSync,
  lstatSync,
  openSync,
  readSync,
  readdirSync,
  realpathSync,
  rmSync,
} from 'node:fs';
import { join, relative, sep } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

/**
 * Lists a folder recursively. Node's own recursive listing is not used because it follows symlinks.
 */
const entriesIn = (folder: string): Dirent[] =>
  readdirSync(folder, { withFileTypes: true }).flatMap((entry) =>
    entry.isDirectory() ? [entry, ...entriesIn(pathOf(entry))] : [entry],
  );

const pathOf = ({ parentPath, name }: Dirent): string => join(parentPath, name);

/**
 * Removes pipes, devices and symlinks that are dangling or point outside the folder, and returns
 * their names. No other process may be writing to the folder.
 */
export function removeUnsafeFiles(folder: string): string[] {
  const own = realpathSync(folder) + sep;
  const isInner = (entry: Dirent): boolean =>
    entry.isSymbolicLink() && `${targetOf(pathOf(entry)) ?? ''}${sep}`.startsWith(own);
  let left = entriesIn(folder).filter((entry) => !entry.isFile() && !entry.isDirectory());
  const removed: string[] = [];
  for (;;) {
    const outer = left.filter((entry) => !isInner(entry));
    if (outer.length === 0) return removed;
    for (const entry of outer) rmSync(pathOf(entry), { force: true });
    removed.push(...outer.map((entry) => relative(folder, pathOf(entry))));
    // Check again, because other symlinks may have pointed to the removed entries.
    left = left.filter((entry) => !outer.includes(entry));
  }
}

function targetOf(path: string): string | undefined {
  try {
    return realpathSync(path);
  } catch (error) {
    if (['ENOENT', 'ELOOP', 'ENOTDIR'].includes(codeOf(error) ?? '')) return undefined;
    throw error;
  }
}

/**
 * An LFS pointer is smaller than 1024 bytes and starts with this line
 * (https://github.com/git-lfs/git-lfs/blob/main/docs/spec.md).
 */
const LFS_POINTER = 'version https://git-lfs.github.com/spec/v1\n';
const POINTER_BYTES_MAX = 1024;

/** Lists the files that are Git LFS pointers. */
export const findLfsPointers = (folder: string): string[] =>
  entriesIn(folder)
    .filter((entry) => entry.isFile() && isLfsPointer(pathOf(entry)))
    .map((entry) => relative(folder, pathOf(entry)));

function isLfsPointer(path: string): boolean {
  const { size } = lstatSync(path);
  if (size < LFS_POINTER.length || size >= POINTER_BYTES_MAX) return false;
  const start = Buffer.alloc(LFS_POINTER.length);
  const file = openSync(path, 'r');
  try {
    readSync(file, start);
  } finally {
    closeSync(file);
  }
  return start.toString('latin1') === LFS_POINTER;
}
