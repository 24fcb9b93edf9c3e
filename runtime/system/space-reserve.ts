/**
 * Reserves disk space in the state directory, so that a mesh can start on a full disk. Without it
 * no database could be opened, and apps that are still running would be unreachable. A running mesh
 * uses half of the reserve, so that it can still replace an instance that exits.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, rmSync, statSync, statfsSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { isNoSpace } from './file-errors.ts';

/**
 * Enough for a mesh's databases and their write-ahead logs, until the logs are reused from the
 * start.
 */
export const RESERVE_BYTES = 8 * 1024 * 1024;

/**
 * Deletes the reserve file if free space is less than its size, and otherwise creates it.
 * `freeBytes` is for specs.
 */
export function keepReserve(path: string, freeBytes = freeBytesAt(path)): void {
  if (freeBytes < RESERVE_BYTES) return rmSync(path, { force: true });
  if (existsSync(path) && statSync(path).size === RESERVE_BYTES) return;
  try {
    // Use random bytes, because some file systems allocate no space for zeros.
    writeFileSync(path, randomBytes(RESERVE_BYTES), { mode: 0o600 });
  } catch (error) {
    rmSync(path, { force: true });
    if (!isNoSpace(error)) throw error;
  }
}

/**
 * Frees half of the reserve if the disk is full, and restores the reserve when there is ample space.
 * Whatever filled the disk may take the freed space too, so the other half is kept for the next start.
 */
export function adjustReserve(path: string, freeBytes = freeBytesAt(path)): void {
  if (freeBytes >= 2 * RESERVE_BYTES) return keepReserve(path, freeBytes);
  const half = RESERVE_BYTES / 2;
  const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  if (freeBytes < half && size > half) truncateSync(path, half);
}

function freeBytesAt(path: string): number {
  const { bavail, bsize } = statfsSync(dirname(path));
  return bavail * bsize;
}
