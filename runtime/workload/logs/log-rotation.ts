/**
 * The parts of a log: `X.log` is renamed to `X.log.1`, and older copies move to `.2` and `.3`.
 * The log writer rotates in its own process, so readers cannot lock it out.
 */
import { renameSync, statSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

/** A log is rotated when it reaches this size. */
export const LOG_BYTES_MAX = 10 * 1024 * 1024;
/** The number of rotated copies to keep. */
const LOG_COPIES = 3;

/** Returns the paths of a log's parts, oldest first and the live file last. */
export const partsOf = (path: string): string[] => [
  ...Array.from({ length: LOG_COPIES }, (_, index) => `${path}.${LOG_COPIES - index}`),
  path,
];

/** Shifts the copies, which overwrites the oldest, and makes `newest` the first. */
export function rotate(path: string, newest = path): void {
  const [oldest = '', ...others] = partsOf(path).with(LOG_COPIES, newest);
  let free = oldest;
  for (const part of others) {
    try {
      renameSync(part, free);
    } catch (error) {
      if (codeOf(error) !== 'ENOENT') throw error;
    }
    free = part;
  }
}

/** Identifies a file across renames. The inode number alone is not enough, because it is reused. */
export function idOf(path: string): string | undefined {
  const found = statSync(path, { throwIfNoEntry: false });
  return found && `${found.ino}/${found.birthtimeMs}`;
}

export interface Copy {
  readonly path: string;
  readonly id: string | undefined;
}

/** Returns the copies that exist, oldest first. */
export const copiesOf = (log: string): Copy[] =>
  partsOf(log)
    .slice(0, -1)
    .map((path) => ({ path, id: idOf(path) }))
    .filter(({ id }) => id !== undefined);

/** Whether the log was rotated since `copiesOf` returned `copies`. What was read meanwhile is unreliable. */
export const wasRotated = (log: string, copies: readonly Copy[]): boolean =>
  JSON.stringify(copiesOf(log)) !== JSON.stringify(copies);
