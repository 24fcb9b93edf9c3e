/** Temporary files in a repository, and their cleanup after a process dies. */
import { randomBytes } from 'node:crypto';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

const random = (): string => randomBytes(8).toString('hex');

/** Identifies this process. The pid alone may have belonged to a dead process. */
const OWNER = `${process.pid}-${random()}`;

/**
 * Matches a temporary name (pid, run ID, file ID), and the temporary file of an atomic write to it.
 */
const TEMP = /^\.?\.put-((\d+)-[0-9a-f]{16})-[0-9a-f]{16}\.tmp(?:\.[0-9a-f]{16}\.tmp)?$/;

/** Returns a new temporary file name owned by this process. */
export const tempName = (): string => `.put-${OWNER}-${random()}.tmp`;

/**
 * Returns whether the process that owns a temporary file has exited, or undefined if the name is
 * not a temporary file.
 */
export function isLeftover(name: string): boolean | undefined {
  const [, owner, pid] = TEMP.exec(name) ?? [];
  if (owner === undefined) return undefined;
  return owner !== OWNER && (Number(pid) === process.pid || !isAlive(Number(pid)));
}

/** Removes the temporary files and folders in `dir` whose process has exited. */
export function removeLeftovers(dir: string): void {
  for (const name of readdirSync(dir))
    if (isLeftover(name) === true) rmSync(join(dir, name), { force: true, recursive: true });
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // EPERM means that the process is alive and belongs to another user.
    return codeOf(error) === 'EPERM';
  }
}
