/**
 * Removes directories that an app can change. Node's recursive `rm` resolves each path from the
 * top, so it follows a symlink that replaces a directory during the removal. rm(1) works relative
 * to open directories and never follows a symlink.
 */
import { execFile, execFileSync } from 'node:child_process';
import { lstatSync } from 'node:fs';
import { promisify } from 'node:util';
import { programOnPath } from './process/program.ts';

/** Allows for millions of files on a slow disk. */
const OPTIONS = { timeout: 3_600_000, killSignal: 'SIGKILL' } as const;
const ATTEMPTS = 3;

const rm = (): string => programOnPath('rm') ?? '/bin/rm';
const isThere = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined;

/** Idempotent. Retries, because the app's processes may still be finishing writes. */
export async function removeAppFiles(path: string): Promise<void> {
  for (let attempt = 1; isThere(path); attempt++)
    try {
      await promisify(execFile)(rm(), ['-rf', '--', path], OPTIONS);
    } catch (error) {
      if (attempt >= ATTEMPTS) throw error;
    }
}

/** For small directories. Idempotent. */
export function removeAppFilesSync(path: string): void {
  if (isThere(path)) execFileSync(rm(), ['-rf', '--', path], { ...OPTIONS, stdio: 'pipe' });
}
