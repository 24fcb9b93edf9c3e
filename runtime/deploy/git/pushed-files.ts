/**
 * Files that somebody pushed or built, before this process reads them: it may read more than he. A link named Procfile
 * that leads to a key would have it printed.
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

/** All below it. Node's own recursion follows links. */
const entriesIn = (folder: string): Dirent[] =>
  readdirSync(folder, { withFileTypes: true }).flatMap((entry) =>
    entry.isDirectory() ? [entry, ...entriesIn(pathOf(entry))] : [entry],
  );

const pathOf = ({ parentPath, name }: Dirent): string => join(parentPath, name);

/**
 * Removes links that lead out of the folder or nowhere, pipes and devices; their names. Nobody else may write to the
 * folder any more.
 */
export function removeOuter(folder: string): string[] {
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
    // Others may have led to these.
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

/** https://github.com/git-lfs/git-lfs/blob/main/docs/spec.md: less than 1024 bytes, with this first. */
const POINTER = 'version https://git-lfs.github.com/spec/v1\n';
const POINTER_BYTES_MAX = 1024;

/** Names of files whose content Git LFS keeps elsewhere. */
export const pointersIn = (folder: string): string[] =>
  entriesIn(folder)
    .filter((entry) => entry.isFile() && isPointer(pathOf(entry)))
    .map((entry) => relative(folder, pathOf(entry)));

function isPointer(path: string): boolean {
  const { size } = lstatSync(path);
  if (size < POINTER.length || size >= POINTER_BYTES_MAX) return false;
  const start = Buffer.alloc(POINTER.length);
  const file = openSync(path, 'r');
  try {
    readSync(file, start);
  } finally {
    closeSync(file);
  }
  return start.toString('latin1') === POINTER;
}
