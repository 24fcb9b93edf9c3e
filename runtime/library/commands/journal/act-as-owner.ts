/**
 * Lets a command that runs as root use a path that an app or another user controls. That user can
 * replace any part of the path with a symlink at any time, so no check of the path is sufficient.
 * Instead, the command takes on that user's identity, and the kernel applies that user's permissions.
 */
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { dirname, isAbsolute, resolve } from 'node:path';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { isAppUser } from '../../../system/app-uids.ts';

/** Opens a name without opening or following the file behind it (open(2)). */
const O_PATH_NOFOLLOW = 0o10_000_000 | fs.constants.O_NOFOLLOW;
const LINKS_MAX = 40;
const NAME_MAX = 255;
const MOUNT_TIMEOUT_MS = 10_000;
/** Holds the pid of a command that has its own mount namespace. */
const OWN_MOUNTS_VARIABLE = 'MESH_OWN_MOUNTS';
/** Covers $0 with empty, open directories that lead to $1, and mounts descriptor 3 there. */
const MOUNT_SCRIPT =
  'umask 022; mount -t tmpfs -o mode=755 tmpfs "$0" && mkdir -p "$1" && mount -c --bind /proc/self/fd/3 "$1"';

interface ControlledPath {
  readonly owner: fs.Stats;
  /** The last directory that is reached without following a link of that user, and its real path. */
  readonly fd: number;
  readonly folder: string;
  readonly rest: string;
  /** The topmost parent of `folder` that the user cannot enter. */
  readonly closed: string | undefined;
}

/** Returns null if the file is missing or inaccessible. */
function ifReachable(open: () => number): number | null {
  try {
    return open();
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes(codeOf(error) ?? '')) return null;
    throw error;
  }
}

/**
 * Walks the path through file descriptors, so that a rename cannot make it find another owner.
 * Returns null if only root controls the path.
 */
function controllerOf(path: string, opened: DisposableStack): ControlledPath | null {
  if (process.platform !== 'linux' || process.geteuid?.() !== 0) return null;

  const pin = (name: string): number =>
    opened.adopt(fs.openSync(name, O_PATH_NOFOLLOW), fs.closeSync);
  const names = (isAbsolute(path) ? path : `${process.cwd()}/${path}`).split('/').filter(Boolean);

  let fd = pin('/');
  let owner: fs.Stats | undefined;
  for (let links = 0; names.length > 0; names.shift()) {
    const entry = `/proc/self/fd/${fd}/${names[0]}`;
    const next =
      Buffer.byteLength(names[0] ?? '') > NAME_MAX ? null : ifReachable(() => pin(entry));
    if (next === null) break;

    const stat = fs.fstatSync(next);
    const isOwnedByApp = owner !== undefined && isAppUser(owner.uid);
    if (stat.isSymbolicLink() && stat.uid === 0 && !isOwnedByApp && links++ < LINKS_MAX) {
      const target = fs.readlinkSync(entry);
      if (isAbsolute(target)) fd = pin('/');
      names.splice(1, 0, ...target.split('/').filter(Boolean));
    } else if (stat.isDirectory()) {
      fd = next;
      if (stat.uid !== 0) owner = stat;
    } else {
      const isShared = owner !== undefined || (fs.fstatSync(fd).mode & 0o022) !== 0;
      // A person's directory may hold a file of root or of a service, which is used as its owner.
      const isOwnFile = stat.isFile() && stat.nlink === 1 && !isOwnedByApp;
      if (isShared && (isOwnFile || (stat.isSymbolicLink() && stat.uid !== 0))) owner = stat;
      break;
    }
  }
  if (owner === undefined || owner.uid === 0) return null;

  const folder = fs.readlinkSync(`/proc/self/fd/${fd}`);
  let closed;
  for (let parent = dirname(folder); parent !== '/'; parent = dirname(parent)) {
    const { uid, mode } = fs.lstatSync(parent);
    // Root must not mount at a path that an app can change.
    if (isAppUser(uid)) closed = undefined;
    if (uid !== owner.uid && (mode & 0o001) === 0) closed = parent;
  }
  return { owner, fd, folder, rest: names.join('/'), closed };
}

/** Whether this process is root, and another user controls the path. */
export function isControlledByOtherUser(path: string): boolean {
  using opened = new DisposableStack();
  return controllerOf(path, opened) !== null;
}

/**
 * Restarts the command in its own mount namespace if `actAsOwner` will need one. Call this first if
 * the command does something before `actAsOwner` that it cannot repeat, such as reading a pipe.
 */
export function prepareToActAsOwner(path: string): void {
  using opened = new DisposableStack();
  const isNeeded = controllerOf(path, opened)?.closed !== undefined;
  if (!isNeeded || process.env[OWN_MOUNTS_VARIABLE] === String(process.pid)) return;

  const flags = ['--mount', '--propagation', 'slave', '--'];
  const unshare = (process.env['PATH'] ?? '/usr/bin:/bin')
    .split(':')
    .map((folder) => resolve('/', folder, 'unshare'))
    .find(
      (program) =>
        spawnSync(program, [...flags, 'true'], { timeout: MOUNT_TIMEOUT_MS }).status === 0,
    );
  if (unshare === undefined) return;

  const command = [process.execPath, ...process.execArgv, '--', ...process.argv.slice(1)];
  process.execve?.(unshare, ['unshare', ...flags, ...command], {
    ...process.env,
    [OWN_MOUNTS_VARIABLE]: String(process.pid),
  });
}

/**
 * If this process is root and another user controls `path`, it has only that user's rights until the
 * result is disposed of. Use the result's path meanwhile, and load no module. Only for commands,
 * because the change applies to all threads, and because this function may restart the process.
 */
export function actAsOwner(path: string): Disposable & { readonly path: string } {
  prepareToActAsOwner(path);
  using changed = new DisposableStack();
  const controlled = controllerOf(path, changed);
  if (controlled === null) return { path, [Symbol.dispose]: () => undefined };

  const { owner, fd, folder, rest, closed } = controlled;
  // The parents of a volume are closed to its app. If this fails, opening the file reports that.
  if (closed !== undefined && process.env[OWN_MOUNTS_VARIABLE] === String(process.pid)) {
    const timeout = MOUNT_TIMEOUT_MS;
    spawnSync('sh', ['-c', MOUNT_SCRIPT, closed, folder], { stdio: ['ignore', 2, 2, fd], timeout });
    changed.defer(() => void spawnSync('umount', ['--lazy', closed], { timeout }));
  }

  const groups = process.getgroups?.() ?? [];
  const group = process.getegid?.() ?? 0;
  changed.defer(() => {
    process.seteuid?.(0);
    process.setegid?.(group);
    process.setgroups?.(groups);
  });
  process.setgroups?.([]);
  process.setegid?.(owner.gid || owner.uid);
  process.seteuid?.(owner.uid);

  const cleanup = changed.move();
  return { path: `${folder}/${rest}`, [Symbol.dispose]: () => cleanup[Symbol.dispose]() };
}
