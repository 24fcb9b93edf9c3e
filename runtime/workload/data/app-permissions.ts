/**
 * Runs the mesh's own tools on files that an app controls, with only the app's own permissions.
 * An app can replace any of its files with a symlink at any time, so no check of a path is
 * sufficient.
 */
import { existsSync, lstatSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import type { HomePaths } from '../../system/home.ts';
import { asImageRoot, isImageData, withImageUsers } from '../image/users.ts';
import { TEMPORARY } from '../process/app-user.ts';
import { orNull } from '../process/proc.ts';
import { isIn } from '../process/program.ts';
import { findSandbox, runtimeFolders } from '../process/sandbox.ts';

export interface AppPermissions {
  /** The app's UID, also used as its GID. Null means the runtime's user. */
  readonly user: number | null;
  /** The directories that the app's sandbox hides. */
  readonly hidden: readonly string[];
  /** The files belong to the users of an image, and `user` stands for its user 0. */
  readonly isImage?: boolean;
}

export const hiddenFromApps = (paths: Pick<HomePaths, 'home' | 'instances'>): readonly string[] => [
  paths.home,
  dirname(paths.instances),
];

/**
 * The directories with the SSH and signing keys of the mesh's user, unless they are inside `except`.
 * File permissions do not protect them from an app that runs as the same user.
 */
export function keyFolders(except: readonly string[]): string[] {
  const config = process.env['XDG_CONFIG_HOME'] || inUserHome('.config');
  return realPathsOutside([sshFolder(), join(config, 'mycelium-mesh')], except);
}

const inUserHome = (name: string): string => join(orNull(homedir) ?? '/', name);
export const sshFolder = (): string => inUserHome('.ssh');

/** Resolves the paths that exist, and leaves out those inside `except`. */
export function realPathsOutside(paths: readonly string[], except: readonly string[]): string[] {
  const excepted = realPaths(except);
  return realPaths(paths).filter((path) => !excepted.some((one) => isIn(one, path)));
}

const realPaths = (paths: readonly string[]): string[] =>
  paths.flatMap((path) => orNull(() => realpathSync(path)) ?? []);

/** Returns the dedicated user that owns a directory, if any. An app cannot change the owner. */
export function ownerOf(folder: string): number | null {
  if (process.getuid?.() !== 0) return null;
  return lstatSync(`${folder}/.`, { throwIfNoEntry: false })?.uid || null;
}

export const permissionsOn = (
  paths: Parameters<typeof hiddenFromApps>[0],
  folder: string,
): AppPermissions => ({
  user: ownerOf(folder),
  hidden: hiddenFromApps(paths),
  isImage: isImageData(folder),
});

/**
 * Mounts the pairs of paths that precede `--` on an empty /dev, then runs the remaining arguments.
 * A shell cannot start a background job without /dev/null, and one maps the users of images.
 */
const MOUNT =
  'mount -t tmpfs -o mode=755 tmpfs /dev && : >/dev/null || exit; while [ "$1" != -- ]; do ' +
  'mkdir "$2" && mount --bind "$1" "$2" || exit; shift 2; done; shift; exec "$@"';

const READ_ONLY = ['--ro-bind', '/', '/', '--unshare-pid', '--unshare-ipc', '--die-with-parent'];
const NO_DEVICES = ['--tmpfs', '/dev', '--dev-bind', '/dev/null', '/dev/null', '--proc', '/proc'];

interface Confined<Folders> {
  /** The command that precedes the tool. Empty if this server can neither sandbox nor mount. */
  readonly wrapper: readonly string[];
  /** The paths at which the tool finds the directories. */
  readonly seen: Folders;
}

/**
 * Makes `folders` reachable for a tool, even if the app's user cannot enter their parents. With
 * bubblewrap, everything else is read-only or hidden, except for the files in `programs`. The tool
 * must switch to the app's user itself.
 */
export async function confine<Folders extends Readonly<Record<string, string>>>(
  permissions: AppPermissions,
  folders: Folders,
  programs: readonly string[] = [],
): Promise<Confined<Folders>> {
  const { wrapper, seen } = await mountsFor(permissions, folders, programs);
  const users = permissions.isImage ? withImageUsers() : [];
  // Root must mount before it gives up its privileges. Other users cannot map IDs in a sandbox.
  return {
    wrapper: permissions.user === null ? [...users, ...wrapper] : [...wrapper, ...users],
    seen,
  };
}

async function mountsFor<Folders extends Readonly<Record<string, string>>>(
  { user, hidden }: AppPermissions,
  folders: Folders,
  programs: readonly string[],
): Promise<Confined<Folders>> {
  const { canMount, ...sandbox } = await findSandbox();
  // The tool switches to the app's user itself, which such a sandbox would not allow.
  const bwrap = sandbox.switchesUserFirst && user !== null ? null : sandbox.bwrap;
  const isMounted = bwrap !== null || (canMount && user !== null);
  const mounts = Object.entries<string>(folders).map(([name, folder]) => {
    const from = realpathSync(folder);
    return { name, from, to: isMounted ? `/dev/${name}` : from };
  });
  const seen = Object.fromEntries(mounts.map(({ name, to }) => [name, to])) as Folders;
  if (!isMounted) return { wrapper: [], seen };
  if (bwrap === null) {
    const pairs = mounts.flatMap(({ from, to }) => [from, to]);
    return { wrapper: ['unshare', '--mount', 'sh', '-c', MOUNT, 'sh', ...pairs, '--'], seen };
  }
  const covered = [...hidden, ...TEMPORARY, ...runtimeFolders()]
    .filter((folder) => existsSync(folder))
    .map((folder) => realpathSync(folder));
  const shown = programs.filter((file) => covered.some((folder) => isIn(folder, file)));
  const wrapper = [
    [bwrap, ...READ_ONLY, ...NO_DEVICES, '--new-session'],
    ...covered.map((folder) => ['--tmpfs', folder]),
    ...shown.map((file) => ['--ro-bind', file, file]),
    ...mounts.map(({ from, to }) => ['--bind', from, to]),
  ].flat();
  return { wrapper, seen };
}

/**
 * Returns the arguments for `execa` or `execFile` that run a system tool in `folder` with the app's
 * permissions. The tool must refer to the directory as `.`.
 */
export async function toolIn(permissions: AppPermissions, folder: string, line: readonly string[]) {
  const { user, isImage = false } = permissions;
  const sandbox = user === null ? await mountsFor(permissions, { folder }, []) : null;
  const [file = '', ...args] = [
    ...(isImage ? asImageRoot() : []),
    ...(sandbox?.wrapper.length ? [...sandbox.wrapper, '--chdir', sandbox.seen.folder] : []),
    ...line,
  ];
  // The directory is entered before the user is switched, so its parents need not be open. The
  // app's user can read the tool's environment, so that contains no secrets.
  const env = { PATH: process.env['PATH'] ?? '' };
  const options = { cwd: folder, env, ...(user !== null && !isImage && { uid: user, gid: user }) };
  return { file, args, options };
}
