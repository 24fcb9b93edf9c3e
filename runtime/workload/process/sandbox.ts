/**
 * Sandboxes processes with bubblewrap. A sandboxed process gets its own pid namespace and /tmp, and
 * sees the rest of the file system read-only, except for the hidden directories.
 */
import {
  closeSync,
  constants,
  existsSync,
  openSync,
  readFileSync,
  readSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { DATA_PATH, type Confinement } from '../../../machines/workload/confinement.ts';
import { execute } from '../../system/execute.ts';
import { SERVICE_RUNTIME } from '../../system/home.ts';
import { isLauncher } from '../image/first-process.ts';
import { TEMPORARY, appUser, closedFolder, userFlags } from './app-user.ts';
import { orNull } from './proc.ts';
import { PATH_DEFAULT, isIn, programOnPath } from './program.ts';
import { visiblePrograms, type VisiblePrograms } from './visible-programs.ts';

const TRIAL_TIMEOUT_MS = 10_000;
const SHARED_MEMORY = '/dev/shm';
/**
 * Bubblewrap fails like this if a mount disappears while it copies the server's mounts, for example
 * because a user logs out. The program has not run, so it is safe to retry.
 */
const LOST_MOUNT = /^bwrap: Can't bind mount .*: (?:No such file or directory|Invalid argument)$/m;

const ROOT = ['--ro-bind', '/', '/'];
const OWN = ['--unshare-pid', '--unshare-ipc', '--dev-bind', '/dev', '/dev', '--proc', '/proc'];

/**
 * Equivalent to ROOT, but binds each entry separately so that a top-level directory can be added
 * that the host lacks.
 */
const rootEntries = (): string[] =>
  readdirSync('/', { withFileTypes: true }).flatMap((entry) => {
    const path = `/${entry.name}`;
    if (entry.isSymbolicLink()) return ['--symlink', readlinkSync(path), path];
    return ['/dev', '/proc', DATA_PATH].includes(path) || !existsSync(path)
      ? []
      : ['--ro-bind-try', path, path];
  });

/** The last result of `findSandbox` for each PATH, and the state of the server that it applies to. */
const tried = new Map<string, { readonly state: string; readonly sandbox: Promise<Sandbox> }>();

/** The sandboxing features available on this server. */
export interface Sandbox {
  /** The path of bubblewrap, or null if it is missing or does not work. */
  readonly bwrap: string | null;
  /** A human-readable reason why bubblewrap is unavailable. */
  readonly missing: string | null;
  /** How to make bubblewrap work. */
  readonly hint: string | null;
  /** Whether bubblewrap supports `--perms`, which was added in 0.5. */
  readonly hasPerms: boolean;
  /** Whether a process can get its own mount namespace without bubblewrap. */
  readonly canMount: boolean;
  /**
   * Whether the programs in a sandbox have no capabilities, as under Ubuntu's AppArmor profile
   * bwrap-userns-restrict. They cannot change their user then, so the app's user starts bubblewrap.
   */
  readonly switchesUserFirst: boolean;
}

/**
 * Tests bubblewrap and caches the result. A running mesh notices when bubblewrap is installed or
 * its AppArmor profile is loaded, and adapts the next instance. Never rejects.
 */
export function findSandbox(): Promise<Sandbox> {
  const bwrap = programOnPath('bwrap');
  const path = process.env['PATH'] ?? '';
  const profiles = orNull(() => readFileSync('/sys/kernel/security/apparmor/profiles', 'latin1'));
  const state = `${bwrap !== null} ${profiles?.includes('unpriv_bwrap (enforce)')}`;
  const known = tried.get(path);
  // If bubblewrap is removed, apps must fail to start rather than silently lose their sandbox.
  if (known !== undefined && (known.state === state || bwrap === null)) return known.sandbox;
  const sandbox = probeSandbox(bwrap);
  tried.set(path, { state, sandbox });
  return sandbox;
}

async function probeSandbox(bwrap: string | null): Promise<Sandbox> {
  const unshare = process.getuid?.() === 0 ? programOnPath('unshare') : null;
  const mounting = unshare !== null && succeeds(unshare, ['--mount', 'true']);
  const variant = { hasPerms: true, switchesUserFirst: false };
  const attempt = async () =>
    bwrap === null ? 'bubblewrap is not installed' : failureOf({ bwrap, ...variant });
  let missing = await attempt();
  variant.hasPerms = missing?.includes('--perms') !== true;
  if (!variant.hasPerms) missing = await attempt();
  variant.switchesUserFirst = missing?.includes('setpriv: ') === true;
  if (variant.switchesUserFirst) missing = await attempt();
  const hint = missing === null ? null : hintFor(bwrap);
  return {
    bwrap: missing === null ? bwrap : null,
    missing,
    hint,
    ...variant,
    canMount: await mounting,
  };
}

/** Returns null if the kernel has no such setting. */
const kernelSetting = (name: string): string | null =>
  orNull(() => readFileSync(`/proc/sys/${name.replace('.', '/')}`, 'latin1').trim());

/**
 * Suggests a fix when bubblewrap is missing or fails. Without root it needs a user namespace, which
 * distributions restrict in three different ways.
 */
export function hintFor(
  bwrap: string | null,
  { isRoot = process.getuid?.() === 0, setting = kernelSetting } = {},
): string {
  if (bwrap === null)
    return 'Install bubblewrap to isolate apps from each other: apt-get install bubblewrap';
  if (isRoot)
    return 'Allow the mesh to create namespaces and mounts. In a container, this requires privileged mode. To see what AppArmor denies, run: journalctl -g DENIED';
  if (setting('kernel.apparmor_restrict_unprivileged_userns') === '1')
    return (
      'AppArmor blocks user namespaces. Allow them for bubblewrap, then restart the mesh: ' +
      `echo 'abi <abi/4.0>, profile bwrap ${realpathSync(bwrap)} flags=(unconfined) { userns, }' | ` +
      'sudo tee /etc/apparmor.d/bwrap && sudo apparmor_parser -r /etc/apparmor.d/bwrap'
    );
  const off = Object.entries({
    'kernel.unprivileged_userns_clone': 1,
    'user.max_user_namespaces': 15_000,
  }).find(([name]) => setting(name) === '0');
  if (off === undefined)
    return 'Allow this user to create user namespaces, or run the mesh as root.';
  return (
    'User namespaces are disabled. Enable them, then restart the mesh: ' +
    `echo ${off.join('=')} | sudo tee /etc/sysctl.d/60-userns.conf && sudo sysctl --system`
  );
}

/**
 * Exercises every kind of argument that an instance uses. It uses existing directories, because the
 * disk may be full.
 */
const TRIAL: Confinement = {
  user: null,
  hidden: ['/var'],
  readable: ['/var/lib'],
  writable: ['/etc'],
  temp: '/etc',
  passwd: null,
  data: { from: '/etc', to: DATA_PATH },
};

type SandboxVariant = Pick<Sandbox, 'hasPerms' | 'switchesUserFirst'> & { readonly bwrap: string };

async function failureOf(variant: SandboxVariant, retries = 2): Promise<string | null> {
  if (programOnPath('setsid') === null) return 'setsid is not installed';
  if (childrenOf(process.pid) === null) return 'the kernel does not list child processes in /proc';
  try {
    const file = toolInside('true');
    const user = programOnPath('setpriv') === null ? null : appUser('', '@trial');
    const options = { cwd: '/', programs: visiblePrograms(file, '', TRIAL), diesWithParent: true };
    const [tool = '', ...args] = sandboxSteps(variant, { ...TRIAL, user }, options).flat();
    // Like an app, the trial runs as another user and without the mesh's environment.
    const env = { PATH: process.env['PATH'] ?? '' };
    await execute(tool, [...args, file], { env, timeout: TRIAL_TIMEOUT_MS });
    return null;
  } catch (error) {
    const { stderr = '' } = error as { readonly stderr?: string };
    if (retries > 0 && LOST_MOUNT.test(stderr)) return failureOf(variant, retries - 1);
    const [why = ''] = (stderr || String(error)).trim().split('\n');
    return `bubblewrap does not work here (${why})`;
  }
}

const succeeds = (file: string, args: readonly string[]): Promise<boolean> =>
  execute(file, args, { timeout: TRIAL_TIMEOUT_MS }).then(
    () => true,
    () => false,
  );

/**
 * Returns the ancestors of `path` that must be created inside one of the `empty` directories,
 * topmost first.
 */
function foldersTo(path: string, empty: readonly string[]): string[] {
  const parent = dirname(path);
  const isMissing = !empty.includes(parent) && empty.some((folder) => isIn(folder, parent));
  return isMissing ? [...foldersTo(parent, empty), parent] : [];
}

/** A sandbox has its own /tmp, so a tool that the runtime finds there does not exist inside. */
export function toolInside(name: string): string {
  const tool = programOnPath(name) ?? name;
  const isHidden = TEMPORARY.some((folder) => isIn(folder, tool));
  return (isHidden ? programOnPath(name, PATH_DEFAULT) : null) ?? tool;
}

/** Exists only in the mount namespace of one instance, apart from its empty mount point. */
const STAGE = '/run/mycelium-sandbox';

/** Mounts the paths that precede `--` at $0/1, $0/2 and so on, then runs the remaining arguments. */
const STAGE_PATHS =
  'mount -t tmpfs -o mode=755,X-mount.mkdir tmpfs "$0" || exit; n=0; while [ "$1" != -- ]; do ' +
  'to=$0/$((n += 1)); if [ -d "$1" ]; then mkdir "$to"; else : >"$to"; fi; ' +
  'mount --rbind "$1" "$to" || exit; shift; done; shift; exec "$@"';

interface SandboxOptions {
  readonly cwd: string;
  readonly programs: VisiblePrograms;
  readonly diesWithParent: boolean;
}

/** Returns the commands that precede the program. They create its sandbox and switch to its user. */
export function sandboxSteps(
  { bwrap, hasPerms, switchesUserFirst }: SandboxVariant,
  confinement: Confinement,
  options: SandboxOptions,
): (readonly [string, ...string[]])[] {
  const { user, hidden } = confinement;
  const asUser = user === null ? [] : [[toolInside('setpriv'), ...userFlags(user), '--'] as const];
  if (user === null || !switchesUserFirst)
    return [[bwrap, ...sandboxArgs(confinement, { ...options, hasPerms })], ...asUser];
  // The app's user cannot enter the parents of some paths, so root mounts them where it can.
  const staged: string[] = [];
  const source = (path: string): string => `${STAGE}/${staged.push(path)}`;
  const above = hidden.filter(existsSync).flatMap((path) => closedFolder(dirname(path)) ?? []);
  const closed = [...new Set([...options.programs.closed, ...above])];
  const programs = { ...options.programs, closed };
  const args = sandboxArgs(confinement, { ...options, programs, hasPerms, source });
  return [
    [programOnPath('unshare') ?? 'unshare', '--mount', '--propagation', 'slave', '--'],
    [toolInside('sh'), '-c', STAGE_PATHS, STAGE, ...staged, '--'],
    ...asUser,
    [bwrap, ...args],
  ];
}

/** The directories with the sockets and secret files of the mesh's user. */
export const runtimeFolders = (): string[] => [
  `/run/user/${process.getuid?.() ?? 0}`,
  SERVICE_RUNTIME,
];

/** `source` returns the path at which bubblewrap finds a file or directory of the server. */
function sandboxArgs(
  confinement: Confinement,
  {
    cwd,
    programs: { file, closed, needed, needsOwnMount },
    diesWithParent,
    hasPerms,
    source = (path) => path,
  }: SandboxOptions & { readonly hasPerms: boolean; readonly source?: (path: string) => string },
): string[] {
  const { hidden, writable, temp, passwd, hosts, data } = confinement;
  const readable = [...confinement.readable, ...needed];
  const covered = [...closed, ...hidden, ...runtimeFolders()].filter(
    (folder) =>
      existsSync(folder) &&
      ![...TEMPORARY, ...closed].some((one) => one !== folder && isIn(one, folder)),
  );
  const empty = [...covered, ...TEMPORARY, SHARED_MEMORY];
  const read = [...readable, ...(needsOwnMount ? [file] : [])].filter(existsSync);
  const masked = (confinement.hiddenFiles ?? []).filter(
    (path) => existsSync(path) && !empty.some((folder) => isIn(folder, path)),
  );
  const dataPaths = data ? [data.to, ...(data.aliases ?? [])] : [];
  // If bubblewrap created these implicitly, only root could access them.
  const parents = new Set(
    [...read, ...writable, ...dataPaths].flatMap((path) => foldersTo(path, empty)),
  );
  const ownTemp = source(temp);
  // Without an explicit mode, a tmpfs is writable only by the user who starts bubblewrap.
  const withoutMode = confinement.user === null ? ['--tmpfs'] : ['--bind', ownTemp];
  const sharedMemory = hasPerms ? ['--perms', '1777', '--tmpfs'] : withoutMode;
  return [
    ...(data ? rootEntries() : ROOT),
    ...OWN,
    ...(existsSync(SHARED_MEMORY) ? [...sharedMemory, SHARED_MEMORY] : []),
    ...TEMPORARY.filter(existsSync).flatMap((folder) => ['--bind', ownTemp, folder]),
    ...(passwd === null ? [] : ['--ro-bind', source(passwd), '/etc/passwd']),
    ...(hosts !== undefined && existsSync(hosts) ? ['--ro-bind', source(hosts), '/etc/hosts'] : []),
    ...masked.flatMap((path) => ['--ro-bind', '/dev/null', path]),
    ...covered.flatMap((folder) => ['--tmpfs', folder]),
    ...[...parents].flatMap((folder) => ['--dir', folder]),
    ...read.flatMap((path) => ['--ro-bind', source(path), path]),
    ...writable.flatMap((path) => ['--bind', source(path), path]),
    ...(data
      ? [...dataPaths.flatMap((to) => ['--bind', source(data.from), to]), '--remount-ro', '/']
      : []),
    ...covered.flatMap((folder) => ['--remount-ro', folder]),
    ...(diesWithParent ? ['--die-with-parent'] : []),
    '--chdir',
    cwd,
    '--',
  ];
}

/** Whether bubblewrap reported a lost mount in the part of a log that begins at `offset`. */
export function hasLostMount(logPath: string, offset: number): boolean {
  using opened = new DisposableStack();
  const text = Buffer.alloc(1024);
  try {
    const log = opened.adopt(
      openSync(logPath, constants.O_RDONLY | constants.O_NOFOLLOW),
      closeSync,
    );
    return LOST_MOUNT.test(text.toString('latin1', 0, readSync(log, text, 0, text.length, offset)));
  } catch {
    // Without a log, the exit counts as the program's own.
    return false;
  }
}

/** Returns null if the process is gone or the kernel does not list children. */
export function childrenOf(pid: number): number[] | null {
  const of = (task: number | string): string | null =>
    orNull(() => readFileSync(`/proc/${pid}/task/${task}/children`, 'latin1'));
  // runc starts its child from any of its threads.
  const text = isLauncher(pid)
    ? orNull(() => readdirSync(`/proc/${pid}/task`).map(of).join(' '))
    : of(pid);
  return text === null ? null : text.split(' ').filter(Boolean).map(Number);
}

/** Returns the pid of the sandboxed program, which is bubblewrap's grandchild. */
export function sandboxedPid(pid: number): number | null {
  const [inner] = childrenOf(pid) ?? [];
  const [program] = inner === undefined ? [] : (childrenOf(inner) ?? []);
  return program ?? null;
}

/**
 * Whether the process is one of bubblewrap's or runc's own, which exit with the sandboxed program.
 */
export function isSandbox(pid: number): boolean {
  const name = orNull(() => readFileSync(`/proc/${pid}/comm`, 'latin1').trim()) ?? '';
  if (name !== 'bwrap' && !(['runc', 'unshare', 'nsenter'].includes(name) && isLauncher(pid)))
    return false;
  const program = programOnPath(name);
  if (program === null) return false;
  const [one, other] = [program, `/proc/${pid}/exe`].map((path) => orNull(() => statSync(path)));
  return one?.ino === other?.ino && one?.dev === other?.dev;
}
