/** The layout of the state directory (MESH_HOME). */
import { hash } from 'node:crypto';
import {
  accessSync,
  chmodSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { homedir } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import { typedPath } from './saved-text.ts';
import { controlError } from './socket/errors.ts';
import { coverageDir } from './coverage-dir.ts';

export interface HomePaths {
  /** The absolute path of the state directory. */
  readonly home: string;
  /** The control socket (mode 0600). */
  readonly socket: string;
  /** The lock file held by the running mesh. See `home-lock.ts`. */
  readonly lock: string;
  /** A file that is deleted to free space when the disk is full. See `space-reserve.ts`. */
  readonly reserve: string;
  readonly fabric: string;
  /** The durable actor state that is not stored in the fabric. */
  readonly journal: string;
  readonly repo: string;
  readonly trust: string;
  /**
   * Holds each instance's extracted package. It is outside the state directory, so that none of an
   * app's parent directories contains keys.
   */
  readonly instances: string;
  readonly logs: string;
  /** The named pipes that running processes write their output to. See `log-pipes.ts`. */
  readonly pipes: string;
  /**
   * The persistent volumes, one directory per app. They outlive versions and instances. This is a
   * symlink to a directory next to the instance directories. See `data-folder.fs.ts`.
   */
  readonly data: string;
  /** The proxy's access logs, by app. */
  readonly access: string;
  /** Custom error pages supplied by the operator. */
  readonly pages: string;
  /** This server's information about the other servers. Absent on a single server. */
  readonly server: string;
  /** The keys that `mesh dev` generated. */
  readonly keys: string;
  /** The results of each cron job's recent runs. */
  readonly jobs: string;
  /** The ports assigned to TCP services. */
  readonly services: string;
  /** The key that encrypts app secrets. */
  readonly secrets: string;
  /** Secrets that are passed to instances as files. Stored in memory where the server allows it. */
  readonly secretFiles: string;
  /** Transition counts for each state machine, shown in the inspector's statecharts. */
  readonly coverage: string;
}

/** shm_overview(7) */
const SHARED_MEMORY = '/dev/shm';

/** systemd creates this directory for a system service that does not run as root. */
export const SERVICE_RUNTIME = '/run/mycelium-mesh';

/** Returns the places for secret files in memory, the best one first. */
export function secretFolders(homeId: string): string[] {
  // logind removes an ordinary user's files from /dev/shm when that user logs out.
  const isOwn = statSync(SERVICE_RUNTIME, { throwIfNoEntry: false })?.uid === process.getuid?.();
  return [...(isOwn ? [SERVICE_RUNTIME] : []), SHARED_MEMORY]
    .filter((folder) => existsSync(folder))
    .map((folder) => join(folder, `mycelium-mesh-${homeId}`));
}

/** Returns the paths in a state directory without creating anything. */
export function homePaths(home: string): HomePaths {
  const root = resolve(home);
  const id = homeIdOf(root);
  return {
    home: root,
    socket: join(root, 'mesh.sock'),
    lock: join(root, 'mesh.lock'),
    reserve: join(root, 'reserve'),
    fabric: join(root, 'fabric.sqlite'),
    journal: join(root, 'journal.sqlite'),
    repo: join(root, 'repo'),
    trust: join(root, 'trust.json'),
    instances: join(appsFolder(), id),
    logs: join(root, 'logs'),
    pipes: join(root, 'pipes'),
    data: join(root, 'data'),
    access: join(root, 'access'),
    pages: join(root, 'pages'),
    server: join(root, 'machine'),
    keys: join(root, 'keys'),
    jobs: join(root, 'jobs'),
    services: join(root, 'services'),
    secrets: join(root, 'keys', 'secrets'),
    secretFiles: secretFolders(id)[0] ?? join(appsFolder(), id, '@secrets'),
    coverage: coverageDir(root),
  };
}

/**
 * Creates the state directory with mode 0700, or restricts an existing empty one to that mode. A
 * non-empty directory keeps its mode, because it may be someone's working directory and every file
 * that Mesh writes there is private anyway. Throws MESH_ERR_CONTROL_HOME_UNUSABLE.
 */
export function ensureHome(home: string): HomePaths {
  const paths = homePaths(home);
  try {
    mkdirSync(paths.home, { recursive: true, mode: 0o700 });
    const isOpen = (statSync(paths.home).mode & 0o077) !== 0;
    if (isOpen && readdirSync(paths.home).length === 0) chmodSync(paths.home, 0o700);
  } catch (cause) {
    const found = errorMessage(cause);
    throw controlError(
      'MESH_ERR_CONTROL_HOME_UNUSABLE',
      `The state directory ${paths.home} cannot be used: ${found}.`,
      { cause },
    );
  }
  return paths;
}

export const instanceFolder = (
  { instances }: Pick<HomePaths, 'instances'>,
  instance: string,
): string => join(instances, instance);

/** Returns 16 hex digits that identify a state directory in the environment of its processes. */
export const homeIdOf = (home: string): string => hash('sha256', realPath(home)).slice(0, 16);

/** Resolves symlinks, even if the directory does not exist yet. */
function realPath(path: string): string {
  const parent = dirname(path);
  return existsSync(path) || parent === path
    ? realpathSync(path)
    : join(realPath(parent), basename(path));
}

/**
 * Returns the parent of the instance directories for all of this user's meshes. When root runs the
 * mesh, instances run as other users.
 */
function appsFolder(): string {
  const configured = process.env['MESH_APPS_DIR'] ?? '';
  if (configured !== '') return typedPath(configured);
  const user = process.getuid?.() ?? 0;
  if (user === 0) return '/var/lib/mycelium-mesh';
  const state = process.env['XDG_STATE_HOME'] ?? '';
  if (state !== '') return join(resolve(state), 'mycelium-mesh');
  try {
    accessSync(homedir(), constants.W_OK);
    return join(homedir(), '.local/state/mycelium-mesh');
  } catch {
    // Service accounts often have no home directory.
    return `/var/tmp/mycelium-mesh-${user}`;
  }
}
