/** The temporary folder and the environment of a test run. */
import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdtempSync, readFileSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';

/** With this export condition, `mycelium-mesh` resolves to the sources instead of dist/. */
export const SOURCE_CONDITION = 'mycelium-source';

const NAMESPACES = '/run/netns';
const KILL_ROUNDS_MAX = 5;

const variablesFor = (folder: string) => ({
  TMPDIR: folder,
  // Chromium writes to these two.
  XDG_CACHE_HOME: join(folder, 'cache'),
  XDG_CONFIG_HOME: join(folder, 'config'),
  NODE_COMPILE_CACHE: join(import.meta.dirname, '../../node_modules/.cache/compiled'),
  // /etc/hosts has this name, so `mesh doctor` sends no query to a name server.
  MESH_DOCTOR_HOST: 'localhost',
  NODE_OPTIONS: `--conditions=${SOURCE_CONDITION}`,
});

/** A minimal environment for a process that a spec starts, with none of the developer's own settings. */
export const minimalEnv = (): Record<string, string> => ({
  PATH: process.env['PATH'] ?? '',
  MESH_APPS_DIR: process.env['MESH_APPS_DIR'] ?? '',
  ...variablesFor(tmpdir()),
});

/** The names of the network namespaces of the run that has this folder start with this. */
export const namespacePrefix = (folder: string): string => `mesh-${basename(folder)}-`;

function procFile(pid: string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    // The process has ended, or belongs to another user.
    return '';
  }
}

/** The processes that have inherited the run's folder in their environment, and their descendants. */
function processesOf(folder: string): Set<string> {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  const isOurs = (variable: string): boolean =>
    /^(TMPDIR|MESH_\w+)=/.test(variable) && `${variable}/`.includes(`=${folder}/`);
  const found = new Set(pids.filter((pid) => procFile(pid, 'environ').split('\0').some(isOurs)));
  const parents = pids.map((pid) => /^PPid:\s*(\d+)/m.exec(procFile(pid, 'status'))?.[1]);
  for (const parent of found)
    for (const [at, pid] of pids.entries()) if (parents[at] === parent) found.add(pid);
  return found;
}

/** A run that ends early interrupts its specs, which then cannot stop what they have started. */
function removeLeftovers(folder: string): void {
  // A supervisor can start another process between the search and the signal.
  for (let round = 0; round < KILL_ROUNDS_MAX; round++) {
    const pids = [...processesOf(folder)];
    if (pids.length === 0) break;
    spawnSync('sh', ['-c', 'kill -9 "$@"', 'sh', ...pids], { env: {} });
  }
  for (const name of existsSync(NAMESPACES) ? readdirSync(NAMESPACES) : [])
    if (name.startsWith(namespacePrefix(folder))) spawnSync('ip', ['netns', 'del', name]);
  for (const [, point = ''] of procFile('self', 'mounts').matchAll(/^\S+ (\S+)/gm))
    if (point.startsWith(`${folder}/`)) spawnSync('umount', ['-l', point]);
}

/** Vitest's `globalSetup`: creates the temporary folder that holds all files of the run, and removes it at the end. */
export function setup(): void {
  // The name is short, because the path of a Unix socket is limited to 107 bytes.
  const folder = mkdtempSync(join(tmpdir(), 'm'));
  const isRoot = process.getuid?.() === 0;
  // When the specs run as root, apps run as other users and create temporary files too.
  chmodSync(folder, isRoot ? 0o1733 : 0o700);
  // `needs` finds servers such as nginx in /usr/sbin, which is not on an ordinary user's PATH on Debian.
  process.env['PATH'] += ':/usr/sbin';
  Object.assign(process.env, variablesFor(folder));
  // npm would otherwise ask the registry again for each of hundreds of pinned packages.
  if (!process.env['MESH_SOAK']) process.env['npm_config_prefer_offline'] = 'true';
  // Vitest exits on the first signal. A second one, forwarded by npm, must not interrupt the cleanup.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {});
  // Vitest skips the teardown after Ctrl-C, so this uses the exit event.
  process.once('exit', () => {
    removeLeftovers(folder);
    // Unpacked apps are read-only.
    if (!isRoot) spawnSync('chmod', ['-R', 'u+rwX', folder]);
    spawnSync('rm', ['-rf', '--one-file-system', folder], { stdio: 'inherit' });
  });
}
