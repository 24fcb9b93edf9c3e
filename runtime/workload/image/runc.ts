/**
 * Builds the commands that start an instance of an image with runc, or a program inside a running
 * instance. runc is the first process of a pid namespace, so if unshare, runc or the program is
 * killed, the others exit and the mounts disappear.
 */
import * as fs from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import type { InstanceImage, Mount } from '../../../machines/workload/confinement.ts';
import { secretMountOf } from '../../../machines/workload/image.schema.ts';
import { secretFolders } from '../../system/home.ts';
import { inspectImage } from '../inspection/inspect.ts';
import { parentOf } from '../process/proc.ts';
import { LOWER } from './rootfs.ts';
import { containerConfig, processConfig } from './runc-config.ts';
import { imageRoot } from './users.ts';

/** runc's bundle, in the instance's directory. */
const BUNDLE = 'container';
const IDENTITY = 'identity';

/**
 * runc's settings contain secrets. They are stored among the instance's secret files, which are in
 * memory, and the file is already deleted when runc reads it.
 */
export const RUNC_CONFIG = '.runc';
const SECRETS = 'secrets';
const CONFIG = `${SECRETS}/${RUNC_CONFIG}`;
const RUNC = `rm ${CONFIG}*; ln -sf /proc/self/fd/3 config.json; exec runc --root "$0" --rootless=true`;

/**
 * The arguments are the volumes. Each is entered before it is checked and mounted, so that it cannot
 * be replaced with a symlink in between. runc requires a cgroup mount, but finds it read-only and
 * leaves it alone.
 */
const RUN = `set -e; cat /etc/resolv.conf >resolv.conf; chmod 644 resolv.conf; here=$PWD
mount -t overlay -o "lowerdir=../${LOWER},upperdir=upper,workdir=work,nodev,volatile$1" overlay rootfs; shift
for at; do cd -P "$at"; [ "$PWD" = "$at" ]; mount -c --bind . "$here/\${at##*/}"; cd "$here"; done
while read -r _ at type _; do
  case $type in cgroup|cgroup2) mount -o remount,bind,ro "$at"; found=1;; esac
done <<END
$(cat /proc/self/mounts)
END
[ "$found" ] || unshare --cgroup mount -t cgroup2 -o ro none /sys/fs/cgroup
exec 3<${CONFIG}; ${RUNC} run app`;

const EXEC = `set -e; if [ -t 0 ] && [ -t 1 ]; then exec 3<${CONFIG}-terminal; else exec 3<${CONFIG}; fi
${RUNC} exec --process /proc/self/fd/3 app`;

/** Mounts secret files and the certificate at the paths that the environment variables name. */
function credentialsOf(folder: string, image: InstanceImage): Mount[] {
  const { secrets } = image;
  const files = fs
    .readdirSync(secrets)
    .filter((name) => !name.startsWith(RUNC_CONFIG))
    .map((name) => join(secrets, name));
  // Many programs switch users before they read a secret. On the server, its directory protects it.
  for (const file of files) fs.chmodSync(file, 0o444);
  const all = [...files, join(folder, IDENTITY)].filter((path) => fs.existsSync(path));
  const isTaken = (path: string): boolean =>
    [...image.files, ...image.volumes].some(({ to }) => `${path}/`.startsWith(`${to}/`));
  const usual = files.flatMap((from) => {
    const to = secretMountOf(basename(from));
    return to === undefined || isTaken(to) ? [] : { from, to };
  });
  return [...all.map((path) => ({ from: path, to: path })), ...usual];
}

function save(path: string, config: object): void {
  fs.rmSync(path, { force: true });
  fs.writeFileSync(path, JSON.stringify(config), { mode: 0o600, flag: 'wx' });
}

function makeFolder(path: string, mode: number): void {
  const root = imageRoot();
  fs.mkdirSync(path, { recursive: true });
  fs.chmodSync(path, mode);
  if (root !== null) fs.chownSync(path, root, root);
}

function runSteps(spec: ProcessSpec, image: InstanceImage, bundle: string): string[] {
  const volumes = image.volumes.map(({ from, to }) => ({ from: join(bundle, basename(from)), to }));
  for (const name of ['upper', 'work', 'rootfs']) makeFolder(join(bundle, name), 0o755);
  for (const { from } of volumes) makeFolder(from, 0o755);
  const names = { localhost: '127.0.0.1', [spec.env['MESH_APP'] ?? '']: '127.0.0.1' };
  const hosts = Object.entries({ ...names, ...image.hosts, 'ip6-localhost': '::1' });
  fs.writeFileSync(join(bundle, 'hosts'), hosts.map(([name, at]) => `${at} ${name}\n`).join(''));
  fs.chmodSync(join(bundle, 'hosts'), 0o644);
  const readable = [
    ...['hosts', 'resolv.conf'].map((name) => ({ from: join(bundle, name), to: `/etc/${name}` })),
    ...image.files,
  ];
  const atSamePaths = (paths: readonly string[] = []) =>
    paths.map((path) => ({ from: path, to: path }));
  const mounts = {
    writable: [...volumes, ...(image.dumps ?? []), ...atSamePaths(spec.confinement?.writable)],
    readable: [...readable, ...atSamePaths(spec.confinement?.readable)],
    credentials: credentialsOf(dirname(bundle), image),
  };
  save(join(bundle, CONFIG), containerConfig(spec, image, mounts));
  return [
    spec.onRuntimeDeath === 'kill' && !spec.isAttached ? ['setpriv', '--pdeathsig', 'KILL'] : [],
    ['unshare', '--pid', '--kill-child', '--mount-proc', 'sh', '-c', RUN, join(bundle, 'state')],
    imageRoot() === null ? ',userxattr' : '',
    image.volumes.map(({ from }) => from),
  ].flat();
}

function execSteps(
  spec: ProcessSpec,
  image: InstanceImage,
  bundle: string,
  { instance, pid }: NonNullable<InstanceImage['joins']>,
): string[] {
  // Only the running instance's secret files and certificate are mounted.
  // The runtime that started it may have stored those secret files in another place.
  const secrets = [dirname(image.secrets), ...secretFolders(spec.env['MESH_HOME_ID'] ?? '')].map(
    (parent) => join(parent, instance),
  );
  const folders = [
    [image.secrets, secrets.find((one) => fs.existsSync(one)) ?? secrets[0]],
    [dirname(bundle), join(bundle, '../..', instance)],
  ] as const;
  const moved = Object.entries(spec.env).map(([name, value]) => {
    const [own = '', running = ''] = folders.find(([one]) => value.startsWith(`${one}/`)) ?? [];
    return [name, running + value.slice(own.length)];
  });
  const config = processConfig({ ...spec, env: Object.fromEntries(moved) }, image);
  save(join(bundle, CONFIG), config);
  if (spec.isAttached) save(join(bundle, `${CONFIG}-terminal`), { ...config, terminal: true });
  return [
    ['nsenter', `--target=${parentOf(pid)}`, '--mount', '--pid', '--net'],
    imageRoot() === null ? ['--user', '--preserve-credentials'] : [],
    ['env', `--chdir=${bundle}`, 'sh', '-c', EXEC],
    join(bundle, '../..', instance, BUNDLE, 'state'),
  ].flat();
}

/**
 * Writes runc's bundle and returns the command that starts the program as its grandchild. Rejects
 * with MESH_ERR_IMAGE_PROGRAM.
 */
export async function imageSteps(
  spec: ProcessSpec,
  image: InstanceImage,
  pool?: WorkerPool,
): Promise<string[]> {
  const { MESH_APP: app = '', PATH } = spec.env;
  const inputs = [spec.command, PATH, image.rootfs, image.cwd, image.volumes, image.files];
  // An error about a program that is a secret would show it.
  const isChecked = !image.joins && !spec.command.includes('{secret:');
  if (isChecked) await inspectImage(app, 'imageProgram', [spec, image], { inputs, pool });
  const bundle = join(spec.cwd, BUNDLE);
  makeFolder(bundle, 0o700);
  fs.rmSync(join(bundle, SECRETS), { force: true });
  fs.symlinkSync(image.secrets, join(bundle, SECRETS));
  return image.joins
    ? execSteps(spec, image, bundle, image.joins)
    : ['env', `--chdir=${bundle}`, ...runSteps(spec, image, bundle)];
}
