/**
 * Removes directories that an app can change. The owner of a directory deletes the tree below it, and
 * root deletes only what is left of the mesh's own files. Node's recursive `rm` is not used, because
 * it follows a symlink that replaces a directory during the removal, and find(1) does not.
 */
import { execFile, spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { dataError } from './data/errors.ts';
import { IMAGE_USERS, asImageRoot, hasSubIds, imageRoot } from './image/users.ts';
import { appUserRange } from './process/app-user.ts';
import { PATH_DEFAULT } from './process/program.ts';

/** Allows for millions of files on a slow disk. */
const TIMEOUT_MS = 3_600_000;
const ATTEMPTS = 3;
/** Up to this many entries are removed without starting a process, which blocks for about 10 ms. */
const INLINE_MAX = 64;
/** Unlinking a larger file could block the event loop. */
const INLINE_BYTES_MAX = 2 ** 20;
const LENIENT = { throwIfNoEntry: false } as const;
/** Opens a directory without needing permission to read it (open(2)). */
const O_PATH = 0o10_000_000;
const DIRECTORY = O_PATH | fs.constants.O_DIRECTORY | fs.constants.O_NOFOLLOW;

/** Yields the commands to run, and receives each command's error output, or '' if it succeeded. */
type Steps<Result> = Generator<ReturnType<typeof command>, Result, string>;

function command(cwd: string, user: number, file: string, ...args: string[]) {
  // The app's user can read the command's environment, so that contains no secrets.
  const env = { PATH: process.env['PATH'] ?? PATH_DEFAULT };
  const ids = user === process.getuid?.() ? {} : { uid: user, gid: user };
  const options = { cwd, env, timeout: TIMEOUT_MS, killSignal: 'SIGKILL', ...ids } as const;
  return { file, args, options };
}

/** Removes a file, a link or an empty directory. Returns false for a directory with contents. */
function removeEntry(path: string): boolean {
  const stat = fs.lstatSync(path, LENIENT);
  try {
    if (stat !== undefined) (stat.isDirectory() ? fs.rmdirSync : fs.unlinkSync)(path);
  } catch (error) {
    if (['ENOTEMPTY', 'EEXIST'].includes(codeOf(error) ?? '')) return false;
    if (codeOf(error) !== 'ENOENT') throw error;
  }
  return true;
}

/**
 * Tries to empty a directory that has only a few small files. It follows no link, because it enters
 * a subdirectory through a file descriptor. Below the top, it touches only the files of root and of
 * `owner`, which find(1) would delete too.
 */
function emptyInline(top: string, owner: number): boolean {
  let left = INLINE_MAX;
  const isOwn = ({ uid }: fs.Stats): boolean => uid === 0 || uid === owner;
  function emptySubdirectory(path: string): boolean {
    const fd = fs.openSync(path, DIRECTORY);
    try {
      return isOwn(fs.fstatSync(fd)) && emptyDirectory(`/proc/self/fd/${fd}`);
    } finally {
      fs.closeSync(fd);
    }
  }
  function emptyDirectory(folder: string): boolean {
    using entries = fs.opendirSync(folder);
    for (let entry; (entry = entries.readSync()) !== null;) {
      const path = join(folder, entry.name);
      const stat = fs.lstatSync(path);
      if (left-- === 0 || stat.size > INLINE_BYTES_MAX || (folder !== top && !isOwn(stat)))
        return false;
      if (!removeEntry(path) && !(emptySubdirectory(path) && removeEntry(path))) return false;
    }
    return true;
  }
  try {
    return emptyDirectory(top);
  } catch {
    // find(1) handles read-only directories and names that are not UTF-8, and reports other errors.
    return false;
  }
}

/** A find(1) expression for the files of root, of `owner` and of the users that the mesh assigns. */
function ownedByMesh(owner: number): string[] {
  const ranges = [appUserRange() ?? [], { first: imageRoot() ?? 0, count: IMAGE_USERS }].flat();
  const apps = ranges.map(({ first, count }) => ` -o -uid +${first - 1} -uid -${first + count}`);
  return `( -uid 0 -o -uid ${owner}${apps.join('')} )`.split(' ');
}

/** Empties a directory, and returns the reason if that failed. */
function* empty(path: string, isTop: boolean): Steps<string> {
  let fd;
  try {
    fd = fs.openSync(path, DIRECTORY);
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes(codeOf(error) ?? '')) return '';
    throw error;
  }
  try {
    // Unlike `path`, this name refers to the same directory whatever the app renames.
    const folder = `/proc/self/fd/${fd}`;
    const { uid, mode } = fs.fstatSync(fd);
    if (isTop && uid === 0 && (mode & 0o077) !== 0 && (mode & 0o022) === 0) {
      // The mesh's directory for an instance or a build contains the app's own directories.
      const entries = fs.readdirSync(folder).map((name) => join(folder, name));
      for (const entry of entries.filter((one) => fs.lstatSync(one, LENIENT)?.uid))
        if (!removeEntry(entry)) {
          const fault = yield* empty(entry, false);
          if (!removeEntry(entry)) return fault;
        }
      // Only root can replace an entry here, so its path is safe to follow.
      if (entries.length <= INLINE_MAX)
        for (const entry of entries)
          if (!removeEntry(entry) && emptyInline(entry, uid)) removeEntry(entry);
      if (fs.readdirSync(folder).length === 0) return '';
    }
    if (emptyInline(folder, uid)) return '';
    const user = process.getuid?.() === 0 ? uid : (process.getuid?.() ?? uid);
    const find = (as: number, ...tests: string[]) =>
      command(folder, as, 'find', '.', '-mindepth', '1', ...tests, '-delete');
    if ((yield find(user)) === '') return '';
    // The app may have made directories read-only.
    fs.chmodSync(folder, 0o700);
    yield command(folder, user, 'chmod', '-Rf', 'u+rwX', '.');
    const fault = yield find(user);
    if (fault !== '' && imageRoot() === null && hasSubIds()) {
      // The files may belong to the users of an image.
      const [file = '', ...args] = asImageRoot();
      return yield command(folder, user, file, ...args, 'find', ...find(user).args);
    }
    if (fault === '' || user === process.getuid?.()) return fault;
    // Earlier releases stored data as root, and an interrupted import leaves files of two users.
    yield find(0, ...ownedByMesh(uid));
    return yield find(user);
  } finally {
    fs.closeSync(fd);
  }
}

/** Retries, because the app's processes may still be finishing writes. */
function* removal(path: string): Steps<void> {
  let fault = '';
  for (let attempt = 0; !removeEntry(path); attempt++) {
    if (attempt === ATTEMPTS)
      throw dataError(
        'MESH_ERR_DATA_REMOVE',
        `Removing ${path} failed: ${fault.split('\n', 1)[0] || 'files are still being added'}.`,
      );
    fault = yield* empty(path, true);
  }
}

/** Idempotent. Starts no process for a few small files. Rejects with MESH_ERR_DATA_REMOVE. */
export async function removeAppFiles(path: string): Promise<void> {
  const steps = removal(path);
  try {
    for (let step = steps.next(); !step.done;) {
      const { file, args, options } = step.value;
      const fault = await new Promise<string>((resolve) => {
        execFile(file, args, options, (error, _, stderr) =>
          resolve(error ? stderr || error.message : ''),
        );
      });
      step = steps.next(fault);
    }
  } finally {
    steps.return();
  }
}

/** For commands that are about to exit. The server must not use it, because an app can delay it. */
export function removeAppFilesSync(path: string): void {
  const steps = removal(path);
  for (let step = steps.next(); !step.done;) {
    const { file, args, options } = step.value;
    const { status, stderr, error } = spawnSync(file, args, { ...options, encoding: 'utf8' });
    step = steps.next(status === 0 ? '' : stderr || (error?.message ?? `${file} was terminated`));
  }
}
