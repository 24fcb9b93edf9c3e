/** Where things stand in a state folder (MESH_HOME), and the folder itself. */
import { createHash } from 'node:crypto';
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

export interface HomePaths {
  /** Absolute. */
  readonly home: string;
  /** Control socket, 0600. */
  readonly socket: string;
  /** Held by the running mesh, see `home-lock.ts`. */
  readonly lock: string;
  /** Frees room on a full disk, see `space-reserve.ts`. */
  readonly reserve: string;
  readonly fabric: string;
  /** What actors remember that the fabric does not hold. */
  readonly journal: string;
  readonly repo: string;
  readonly trust: string;
  /**
   * Private folders of instances: what was extracted. They lie outside of the state folder, so that no way
   * up from an app leads to keys.
   */
  readonly instances: string;
  /** Where they lay before; instances that were started there go on. */
  readonly oldInstances: string;
  readonly logs: string;
  /**
   * A folder for each app that keeps data; it outlives versions and instances. A link to a folder beside
   * those of instances, see `data-folder.fs.ts`.
   */
  readonly data: string;
  /** Access logs of the edge, by app. */
  readonly access: string;
  /** Error pages that an operator puts there. */
  readonly pages: string;
  /** What a machine knows of the others; missing where there are none. */
  readonly machine: string;
  /** Keys that `mesh dev` made for itself. */
  readonly keys: string;
  /** What came of the last runs of each job. */
  readonly jobs: string;
  /** Ports of TCP services. */
  readonly services: string;
  /** Key that secrets of apps are sealed with. */
  readonly secrets: string;
  /** Secrets that instances are given as files: in memory where the machine has a place for that. */
  readonly secretFiles: string;
  /** How often each transition of a machine was taken, for the inspector's charts. */
  readonly coverage: string;
}

/** shm_overview(7) */
const SHARED_MEMORY = '/dev/shm';

/** The paths of a state folder; makes nothing. */
export function homePaths(home: string): HomePaths {
  const root = resolve(home);
  return {
    home: root,
    socket: join(root, 'mesh.sock'),
    lock: join(root, 'mesh.lock'),
    reserve: join(root, 'reserve'),
    fabric: join(root, 'fabric.sqlite'),
    journal: join(root, 'journal.sqlite'),
    repo: join(root, 'repo'),
    trust: join(root, 'trust.json'),
    instances: join(appsFolder(), homeIdOf(root)),
    oldInstances: join(root, 'instances'),
    logs: join(root, 'logs'),
    data: join(root, 'data'),
    access: join(root, 'access'),
    pages: join(root, 'pages'),
    machine: join(root, 'machine'),
    keys: join(root, 'keys'),
    jobs: join(root, 'jobs'),
    services: join(root, 'services'),
    secrets: join(root, 'keys', 'secrets'),
    secretFiles: existsSync(SHARED_MEMORY)
      ? join(SHARED_MEMORY, `mycelium-mesh-${homeIdOf(root)}`)
      : join(appsFolder(), homeIdOf(root), '@secrets'),
    coverage: join(root, 'coverage'),
  };
}

/**
 * Makes the state folder with mode 0700 where it is missing, and takes other users' access from an
 * empty one. A folder that already holds something keeps its mode: it may be somebody's working
 * folder, and every file that the mesh puts there is private by its own mode.
 * MESH_ERR_CONTROL_HOME_UNUSABLE.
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
      `The state folder ${paths.home} cannot be used: ${found}.`,
      { cause },
    );
  }
  return paths;
}

/** The folder of one instance, whichever release of the mesh started it. */
export function instanceFolder(
  { instances, oldInstances }: Pick<HomePaths, 'instances' | 'oldInstances'>,
  instance: string,
): string {
  const old = join(oldInstances, instance);
  return existsSync(old) ? old : join(instances, instance);
}

/** Names a state folder in the environments of its processes: 16 hex digits. */
export const homeIdOf = (home: string): string =>
  createHash('sha256').update(realPath(home)).digest('hex').slice(0, 16);

/** Also of a folder that is not made yet. */
function realPath(path: string): string {
  const parent = dirname(path);
  return existsSync(path) || parent === path
    ? realpathSync(path)
    : join(realPath(parent), basename(path));
}

/** Holds the folders of instances of all meshes of this user. Those that root starts have other users. */
function appsFolder(): string {
  const said = process.env['MESH_APPS_DIR'] ?? '';
  if (said !== '') return typedPath(said);
  const user = process.getuid?.() ?? 0;
  if (user === 0) return '/var/lib/mycelium-mesh';
  const state = process.env['XDG_STATE_HOME'] ?? '';
  if (state !== '') return join(resolve(state), 'mycelium-mesh');
  try {
    accessSync(homedir(), constants.W_OK);
    return join(homedir(), '.local/state/mycelium-mesh');
  } catch {
    // Users of services often have no home.
    return `/var/tmp/mycelium-mesh-${user}`;
  }
}
