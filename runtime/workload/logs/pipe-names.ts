/** The name of a pipe says which log it leads to, so that it needs no record on a disk that may be full. */
import { basename, dirname, join, relative } from 'node:path';

/** `id` has no hyphen. */
export const nameOfPipe = (folder: string, id: string, log: string): string =>
  `${id}-${encodeURIComponent(relative(folder, log))}`;

export const logOfPipe = (path: string): string =>
  join(dirname(path), decodeURIComponent(basename(path).replace(/^[^-]*-/, '')));

/** A spare pipe has only an id. */
export const isSpare = (name: string): boolean => !name.includes('-');
