/**
 * When the runtime is root, each app runs as its own user, which is listed only in the app's own
 * copy of /etc/passwd. The uid is derived from the state directory and the app name, so it is
 * stable across restarts without being stored.
 */
import { hash } from 'node:crypto';
import { constants, copyFileSync, lstatSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { isIn } from './program.ts';
import { FEW, FREE } from '../../system/app-uids.ts';

/** Directories that are private to each sandboxed app. */
export const TEMPORARY = ['/tmp', '/var/tmp'];

/** Returns the uids from which app users are chosen. */
export const appUserRange = (): typeof FREE | undefined => [FREE, FEW].find(isMapped);

/** Returns null if the runtime is not root or no uid range is available. */
export function appUser(homeId: string, app: string): number | null {
  if (process.getuid?.() !== 0) return null;
  const range = appUserRange();
  if (range === undefined) return null;
  const number = hash('sha256', `${homeId}/${app}`, 'buffer').readUInt32BE();
  return range.first + (number % range.count);
}

/** The options of setpriv(1) that switch to an app's user. */
export const userFlags = (user: number | null): readonly string[] =>
  user === null
    ? []
    : [`--reuid=${user}`, `--regid=${user}`, '--clear-groups', '--inh-caps=-all', '--no-new-privs'];

/** Whether the range is mapped in this user namespace (user_namespaces(7)). */
function isMapped({ first, count }: typeof FREE): boolean {
  const lines = readFileSync('/proc/self/uid_map', 'latin1').trim().split('\n');
  return lines.some((line) => {
    const [from = 0, , length = 0] = line.trim().split(/\s+/).map(Number);
    return from <= first && first + count <= from + length;
  });
}

/**
 * Returns the topmost directory on the path that other users cannot enter, such as root's home, or
 * null if there is none.
 */
export function closedFolder(path: string): string | null {
  let closed = null;
  for (let folder = path; folder !== '/'; folder = dirname(folder))
    if ((statSync(folder).mode & 0o001) === 0) closed = folder;
  return closed;
}

/**
 * Explains why the users of apps cannot reach `instances`, or returns null if they can. A sandbox
 * replaces the `covered` directories, so their modes do not matter.
 */
export function whyUnreachable(instances: string, covered: readonly string[]): string | null {
  const closed = closedFolder(instances);
  if (closed === null || covered.some((folder) => isIn(folder, closed))) return null;
  const mode = (statSync(closed).mode & 0o777).toString(8);
  return (
    `Apps cannot reach ${dirname(instances)} (MESH_APPS_DIR), because ${closed} has mode ${mode} ` +
    `and each app runs as its own user. Run \`chmod o+x ${shellWord(closed)}\`, or choose another directory.`
  );
}

/**
 * Returns a path that the user of an unsandboxed app can execute. If that user cannot reach the
 * mesh's own Node binary, the binary is copied. Other programs depend on neighboring files and
 * cannot be copied, so they fail with MESH_ERR_PROCESS_NOT_EXECUTABLE.
 */
export function reachable(file: string, { instance, confinement }: ProcessSpec): string {
  if (confinement === undefined || confinement.user === null) return file;
  const real = realpathSync(file);
  const closed = closedFolder(dirname(real));
  if (closed === null || confinement.readable.some((folder) => isIn(folder, file))) return file;
  if (real !== realpathSync(process.execPath))
    throw processError(
      'MESH_ERR_PROCESS_NOT_EXECUTABLE',
      `Starting ${instance} failed: ${file} is in ${closed}, which only its owner can access. ` +
        'Install bubblewrap, or install the program for all users.',
    );
  const copy = join(confinement.temp, 'node');
  // The app can write to this directory, so never write through an existing name.
  if (lstatSync(copy, { throwIfNoEntry: false }) === undefined)
    copyFileSync(file, copy, constants.COPYFILE_FICLONE | constants.COPYFILE_EXCL);
  return copy;
}
