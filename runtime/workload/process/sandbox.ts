/**
 * Sandboxes processes with bubblewrap. A sandboxed process gets its own pid namespace and /tmp, and
 * sees the rest of the file system read-only, except for the hidden directories.
 */
import { execFile } from 'node:child_process';
import {
  existsSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { DATA_PATH, type Confinement } from '../../../machines/workload/confinement.ts';
import { isLauncher } from '../image/first-process.ts';
import { TEMPORARY } from './app-user.ts';
import { orGone } from './proc.ts';
import { isIn, programOnPath } from './program.ts';
import { visiblePrograms, type VisiblePrograms } from './visible-programs.ts';

const execute = promisify(execFile);
const TRIAL_TIMEOUT_MS = 10_000;
const SHARED_MEMORY = '/dev/shm';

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

/** The results of `findSandbox` for each PATH. */
const withBwrap = new Map<string, Promise<Sandbox>>();
const withoutBwrap = new Map<string, Promise<Sandbox>>();

/** The sandboxing features available on this server. */
export interface Sandbox {
  /** The path of bubblewrap, or null if it is missing or does not work. */
  readonly bwrap: string | null;
  /** A human-readable reason why bubblewrap is unavailable. */
  readonly missing: string | null;
  /** How to make bubblewrap work. */
  readonly advice: string | null;
  /** Whether bubblewrap supports `--perms`, which was added in 0.5. */
  readonly hasPerms: boolean;
  /** Whether a process can get its own mount namespace without bubblewrap. */
  readonly canMount: boolean;
}

/**
 * Tests bubblewrap and caches the result. A running mesh notices when bubblewrap is installed, and
 * uses it for the next instance. Never rejects.
 */
export function findSandbox(): Promise<Sandbox> {
  const bwrap = programOnPath('bwrap');
  const path = process.env['PATH'] ?? '';
  // If bubblewrap is removed, apps must fail to start rather than silently lose their sandbox.
  const known = withBwrap.get(path) ?? (bwrap === null ? withoutBwrap.get(path) : undefined);
  if (known !== undefined) return known;
  const tried = tryOut(bwrap);
  (bwrap === null ? withoutBwrap : withBwrap).set(path, tried);
  return tried;
}

async function tryOut(bwrap: string | null): Promise<Sandbox> {
  const unshare = process.getuid?.() === 0 ? programOnPath('unshare') : null;
  const [fault, canMount] = await Promise.all([
    bwrap === null ? 'bubblewrap is not installed' : faultOf(bwrap, true),
    unshare !== null && succeeds(unshare, ['--mount', 'true']),
  ]);
  const hasPerms = fault?.includes('--perms') !== true;
  const missing = hasPerms || bwrap === null ? fault : await faultOf(bwrap, false);
  const advice = missing === null ? null : adviceFor(bwrap);
  return { bwrap: missing === null ? bwrap : null, missing, advice, hasPerms, canMount };
}

/** Returns null if the kernel has no such setting. */
const kernelSetting = (name: string): string | null =>
  orGone(() => readFileSync(`/proc/sys/${name.replace('.', '/')}`, 'latin1').trim());

/**
 * Suggests a fix when bubblewrap is missing or fails. Without root it needs a user namespace, which
 * distributions restrict in three different ways.
 */
export function adviceFor(
  bwrap: string | null,
  { isRoot = process.getuid?.() === 0, setting = kernelSetting } = {},
): string {
  if (bwrap === null)
    return 'Install bubblewrap to isolate apps from each other: apt-get install bubblewrap';
  if (isRoot)
    return 'Allow the mesh to create namespaces and mounts. In a container, this requires privileged mode.';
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

async function faultOf(bwrap: string, hasPerms: boolean): Promise<string | null> {
  if (programOnPath('setsid') === null) return 'setsid is not installed';
  if (childrenOf(process.pid) === null) return 'the kernel does not list child processes in /proc';
  try {
    const file = programOnPath('true') ?? '/bin/true';
    const programs = visiblePrograms(file, '', TRIAL);
    const args = sandboxArgs(TRIAL, { cwd: '/', programs, diesWithParent: true, hasPerms });
    await execute(bwrap, [...args, file], { timeout: TRIAL_TIMEOUT_MS });
    return null;
  } catch (error) {
    const { stderr = '' } = error as { readonly stderr?: string };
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

/** Returns the bubblewrap arguments that precede the program. */
export function sandboxArgs(
  confinement: Confinement,
  {
    cwd,
    programs: { file, closed, needed, isAlone },
    diesWithParent,
    hasPerms,
  }: { cwd: string; programs: VisiblePrograms; diesWithParent: boolean; hasPerms: boolean },
): string[] {
  const { hidden, writable, temp, passwd, hosts, data } = confinement;
  const readable = [...confinement.readable, ...needed];
  const user = `/run/user/${process.getuid?.() ?? 0}`;
  const covered = [...closed, ...hidden, user].filter(
    (folder) =>
      existsSync(folder) &&
      ![...TEMPORARY, ...closed].some((one) => one !== folder && isIn(one, folder)),
  );
  const empty = [...covered, ...TEMPORARY, SHARED_MEMORY];
  const read = [...readable, ...(isAlone ? [file] : [])].filter(existsSync);
  const dataPaths = data ? [data.to, ...(data.aliases ?? [])] : [];
  // If bubblewrap created these implicitly, only root could access them.
  const parents = new Set(
    [...read, ...writable, ...dataPaths].flatMap((path) => foldersTo(path, empty)),
  );
  // Without an explicit mode, a tmpfs is writable only by the user who starts bubblewrap.
  const withoutMode = confinement.user === null ? ['--tmpfs'] : ['--bind', temp];
  const sharedMemory = hasPerms ? ['--perms', '1777', '--tmpfs'] : withoutMode;
  return [
    ...(data ? rootEntries() : ROOT),
    ...OWN,
    ...(existsSync(SHARED_MEMORY) ? [...sharedMemory, SHARED_MEMORY] : []),
    ...TEMPORARY.filter(existsSync).flatMap((folder) => ['--bind', temp, folder]),
    ...(passwd === null ? [] : ['--ro-bind', passwd, '/etc/passwd']),
    ...(hosts !== undefined && existsSync(hosts) ? ['--ro-bind', hosts, '/etc/hosts'] : []),
    ...covered.flatMap((folder) => ['--tmpfs', folder]),
    ...[...parents].flatMap((folder) => ['--dir', folder]),
    ...read.flatMap((path) => ['--ro-bind', path, path]),
    ...writable.flatMap((path) => ['--bind', path, path]),
    ...(data ? [...dataPaths.flatMap((to) => ['--bind', data.from, to]), '--remount-ro', '/'] : []),
    ...covered.flatMap((folder) => ['--remount-ro', folder]),
    ...(diesWithParent ? ['--die-with-parent'] : []),
    '--chdir',
    cwd,
    '--',
  ];
}

/** Returns null if the process is gone or the kernel does not list children. */
export function childrenOf(pid: number): number[] | null {
  const of = (task: number | string): string | null =>
    orGone(() => readFileSync(`/proc/${pid}/task/${task}/children`, 'latin1'));
  // runc starts its child from any of its threads.
  const text = isLauncher(pid)
    ? orGone(() => readdirSync(`/proc/${pid}/task`).map(of).join(' '))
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
  const name = orGone(() => readFileSync(`/proc/${pid}/comm`, 'latin1').trim()) ?? '';
  if (name !== 'bwrap' && !(['runc', 'unshare', 'nsenter'].includes(name) && isLauncher(pid)))
    return false;
  const program = programOnPath(name);
  if (program === null) return false;
  const [one, other] = [program, `/proc/${pid}/exe`].map((path) => orGone(() => statSync(path)));
  return one?.ino === other?.ino && one?.dev === other?.dev;
}
