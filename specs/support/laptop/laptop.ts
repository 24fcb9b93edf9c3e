/**
 * A laptop and a fresh server, each with a system of its own: Debian 12 with systemd and sshd, an address, and a cable
 * between them that leads nowhere else. They are namespaces: what they mount, start and write ends with them.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFileSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { orNull } from '../../../runtime/workload/process/proc.ts';
import { RELEASE } from '../bundled.ts';
import { until } from '../until.ts';

/** Addresses for documentation: RFC 5737. */
const LAPTOP = '203.0.113.20';
export const SERVER = '203.0.113.7';

const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

export interface SystemOptions {
  /** Room for all that is written there, as tmpfs(5) has it; default `4g`. */
  readonly disk?: string;
  /** It has the command `mesh` of this checkout. */
  readonly hasMesh?: boolean;
  /** Of Debian, beside those that all have. Their services are not started. */
  readonly packages?: readonly string[];
  /** A folder for all that is written there, in place of `disk`: the next system with it finds that again. */
  readonly keptIn?: string;
  /** The name of a network namespace that it has, in place of one of its own. */
  readonly network?: string;
  /** More options for systemd-nspawn. */
  readonly flags?: readonly string[];
}

export type System = Awaited<ReturnType<typeof boot>>;

export type World = Awaited<ReturnType<typeof openWorld>>;

/** Only root can make the image, and it takes a minute or two: it is kept between runs. */
const CACHE = '/var/cache/mycelium-mesh-specs';
/** Other systems are tested before a release: see CONTRIBUTING.md. */
const {
  MESH_SPEC_SUITE: SUITE = 'bookworm',
  MESH_SPEC_MIRROR: MIRROR = 'http://deb.debian.org/debian',
} = process.env;
/** What the smallest servers to be had come with, and nginx, which does not start by itself. */
const PACKAGES = [
  'systemd',
  'systemd-sysv',
  'dbus',
  'openssh-server',
  'openssh-client',
  'sudo',
  'iproute2',
  'procps',
  'ca-certificates',
  'nginx-light',
  // The systems cannot reach a package source. The VM test covers a server without it.
  'libatomic1',
];

/** Waits until no other spec is building an image. The lock lasts as long as the file is open. */
function lockImages(): Disposable {
  mkdirSync(CACHE, { recursive: true });
  const lock = openSync(CACHE, 'r');
  execFileSync('flock', ['3'], { stdio: ['ignore', 'ignore', 'inherit', lock] });
  return { [Symbol.dispose]: () => closeSync(lock) };
}

/** A system without Node, made where it is missing. Nothing may be written to it: put another file system above it. */
function debian(): string {
  const key = createHash('sha256').update(PACKAGES.join()).digest('hex').slice(0, 8);
  const folder = join(CACHE, `${SUITE}-${key}`);
  if (existsSync(folder)) return folder;
  const making = `${folder}.${process.pid}`;
  const args = ['--variant=minbase', `--include=${PACKAGES.join()}`, SUITE, making, MIRROR];
  const { status, stdout, stderr } = spawnSync('debootstrap', args, {
    encoding: 'utf8',
    // What is lost with the power is made again.
    env: { ...process.env, DPKG_FORCE: 'unsafe-io' },
    maxBuffer: Infinity,
  });
  try {
    if (status !== 0)
      throw new Error(`debootstrap failed: ${(stdout + stderr).split('\n').slice(-5).join('\n')}`);
    rmSync(join(making, 'var/cache/apt/archives'), { recursive: true });
    rmSync(join(making, 'etc/systemd/system/multi-user.target.wants/nginx.service'));
    // Each system has its own.
    rmSync(join(making, 'etc/hostname'), { force: true });
    writeFileSync(join(making, 'etc/machine-id'), '');
    renameSync(making, folder);
  } finally {
    rmSync(making, { recursive: true, force: true });
  }
  return folder;
}

/** $1 an image, $2 where its copy goes; what follows are packages for that. */
const INSTALL = `
set -e
# The temporary folder of the test run does not exist inside the image.
unset TMPDIR
cp -a "$1" "$2"
cd "$2"
shift 2
cp /etc/resolv.conf etc/
printf '#!/bin/sh\\nexit 101\\n' > usr/sbin/policy-rc.d
chmod +x usr/sbin/policy-rc.d
mkdir -p etc/postgresql-common var/cache/apt/archives
echo 'create_main_cluster = false' > etc/postgresql-common/createcluster.conf
cp -a etc/systemd/system units
chroot . apt-get update
chroot . apt-get install -y --no-install-recommends "$@"
rm -r etc/systemd/system usr/sbin/policy-rc.d var/cache/apt/archives/*.deb
mv units etc/systemd/system
`;

/** The same with further packages. */
function debianWith(packages: readonly string[]): string {
  using _lock = lockImages();
  if (packages.length === 0) return debian();
  const key = createHash('sha256').update(packages.join()).digest('hex').slice(0, 8);
  const folder = `${debian()}-${key}`;
  if (existsSync(folder)) return folder;
  const making = `${folder}.${process.pid}`;
  const env = { PATH, DPKG_FORCE: 'unsafe-io', DEBIAN_FRONTEND: 'noninteractive' };
  try {
    const args = ['-c', INSTALL, 'install', debian(), making, ...packages];
    execFileSync('sh', args, { env: { ...process.env, ...env }, stdio: 'pipe' });
    renameSync(making, folder);
  } finally {
    rmSync(making, { recursive: true, force: true });
  }
  return folder;
}

/** With the process that they belong to. */
const GROUPS = 'mesh-spec-';

/** A control group for one system, as each of them takes what is below for its own. */
function ownGroup(name: string): string {
  const [, at = ''] = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/mounts', 'utf8')) ?? [];
  const [, own = '/'] = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8')) ?? [];
  // Those of a run that was killed are empty.
  for (const other of readdirSync(join(at, own)))
    if (other.startsWith(GROUPS) && !existsSync(`/proc/${other.split('-')[2]}`))
      removeGroup(join(at, own, other));
  const group = join(at, own, name);
  mkdirSync(group);
  return group;
}

/** Its folders can only be removed one by one, from below. False while there are processes in it. */
function removeGroup(group: string): boolean {
  const { status } = spawnSync('find', [
    group,
    '-depth',
    '-type',
    'd',
    '-exec',
    'rmdir',
    '{}',
    '+',
  ]);
  return status === 0;
}

/** $1 control group, $2 the image, $3 size, $4 a checkout for /opt/mesh, $5 `keptIn`; what follows are options of systemd-nspawn. */
const BOOT = `
set -e
echo 0 > "$1/cgroup.procs"
if [ -z "$5" ]; then mount -t tmpfs -o "size=$3,mode=755" tmpfs /mnt; else mount --bind "$5" /mnt; fi
above() { # a folder, a name for what is written, where it is seen
  mkdir -p "/mnt/$2/new" "/mnt/$2/work" "$3"
  mount -t overlay -o "lowerdir=$1,upperdir=/mnt/$2/new,workdir=/mnt/$2/work" overlay "$3"
}
above "$2" system /mnt/root
[ -z "$4" ] || above "$4" mesh /mnt/root/opt/mesh
shift 5
exec systemd-nspawn --quiet --register=no --keep-unit --console=pipe --directory=/mnt/root --boot "$@"
`;

/** What systemd-nspawn has started below unshare; undefined until then, as others come first. */
function systemdBelow(pid: number | undefined): string | undefined {
  const lastChild = (parent: string): string =>
    readFileSync(`/proc/${parent}/task/${parent}/children`, 'utf8').trim().split(' ').at(-1) ?? '';
  return orNull(() => {
    const found = lastChild(lastChild(String(pid)));
    return readFileSync(`/proc/${found}/comm`, 'utf8') === 'systemd\n' ? found : undefined;
  });
}

/** Ending it is a power cut. */
export async function boot(name: string, address: string, options: SystemOptions) {
  const group = ownGroup(`${GROUPS}${process.pid}-${name}`);
  const checkout = options.hasMesh === true ? (RELEASE ?? CHECKOUT) : '';
  // Whatever becomes of this process, all of them end with it: the first one of a PID namespace takes the others along.
  const unshare = 'unshare --mount --pid --fork --kill-child=KILL --mount-proc'.split(' ');
  const { disk = '4g', packages = [], keptIn = '', network, flags = [] } = options;
  const inNetwork =
    network === undefined
      ? [...unshare, '--net']
      : ['nsenter', `--net=/run/netns/${network}`, ...unshare];
  const args = [group, debianWith(packages), disk, checkout, keptIn, `--hostname=${name}`];
  const nspawn = spawn(
    'setpriv',
    ['--pdeathsig=KILL', ...inNetwork, 'sh', '-c', BOOT, 'boot', ...args, ...flags],
    {
      env: { ...process.env, SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: '1' },
      stdio: ['ignore', 'pipe', 'pipe'],
    },
  );
  let output = '';
  for (const stream of [nspawn.stdout, nspawn.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => (output += text));
  const ended = once(nspawn, 'exit');
  let pid = '';
  const inside = (...args: string[]): string[] => ['--target', pid, '--all', ...args];
  const start = (line: string, user: string, input: string) => {
    const login = ['runuser', '-u', user, '--', 'sh', '-c', `cd; ${line}`];
    const home = user === 'root' ? '/root' : `/home/${user}`;
    return execa('nsenter', inside(...login), {
      env: { PATH, HOME: home, USER: user, LANG: 'C.UTF-8' },
      extendEnv: false,
      input,
      reject: false,
    });
  };
  const sh: System['sh'] = async (line, { user = 'root', input = '' } = {}) => {
    const { exitCode, stdout, stderr } = await start(line, user, input);
    return { exitCode, stdout, stderr };
  };
  const end = async (): Promise<void> => {
    if (pid !== '') process.kill(Number(pid), 'SIGKILL');
    else nspawn.kill('SIGKILL');
    await ended;
    await until(() => removeGroup(group), `the control group of ${name} is empty`);
  };
  try {
    await until(
      () => {
        if (nspawn.exitCode !== null) throw new Error(output);
        pid = systemdBelow(nspawn.pid) ?? '';
        return pid !== '';
      },
      () => `${name} starts: ${output}`,
    );
    await until(
      async () => /running|degraded/.test((await sh('systemctl is-system-running')).stdout),
      `${name} is up`,
    );
  } catch (error) {
    await end();
    throw error;
  }
  return {
    address,
    /** Its root folder, seen from here. */
    root: `/proc/${pid}/root`,
    /** Runs a line of shell there, as root in /root or as another user; never rejects. */
    sh,
    /** The same, for one that goes on: resolves with its first line. It ends with the system. */
    async firstLine(line) {
      const child = start(line, 'root', '');
      let output = '';
      child.stdout.on('data', (bytes: Buffer) => (output += bytes.toString()));
      let isOver = false;
      void child.finally(() => (isOver = true));
      await until(() => output.includes('\n') || isOver, `${line} says something`);
      if (!output.includes('\n')) throw new Error(`${line}: ${(await child).stderr}`);
      return output.split('\n')[0] ?? '';
    },
    /** The same as `sh`; what it prints. Throws with its stderr where it fails. */
    async ok(line, options) {
      const { exitCode, stdout, stderr } = await sh(line, options);
      if (exitCode !== 0) throw new Error(`${line} exited with ${exitCode}: ${stdout}${stderr}`);
      return stdout;
    },
    /** A program of this machine in its network, for what a system need not have. */
    spawn: (program, ...args) => spawn('nsenter', ['--target', pid, '--net', program, ...args]),
    [Symbol.asyncDispose]: end,
  };
}

export interface WorldOptions {
  /** Host names that lead to the server, for both of them. */
  readonly hosts?: readonly string[];
  readonly laptop?: SystemOptions;
  readonly server?: SystemOptions;
}

/** Gives it the command `mesh`, as a program that `npm install -g` would have put there. */
function linkMesh(root: string): void {
  const program =
    RELEASE === undefined
      ? '/opt/mesh/node_modules/.bin/node /opt/mesh/runtime/cli/main.ts'
      : '/opt/mesh/bin/mesh';
  const command = `#!/bin/sh\nexec ${program} "$@"\n`;
  writeFileSync(join(root, 'usr/local/bin/mesh'), command, { mode: 0o755 });
}

/** The laptop logs in to the server as root by its SSH key; further users are made with `addUser`. */
export async function openWorld({
  hosts = [],
  laptop: ofLaptop = {},
  server: ofServer = {},
}: WorldOptions = {}) {
  await using stack = new AsyncDisposableStack();
  const laptop = stack.use(await boot('laptop', LAPTOP, ofLaptop));
  const server = stack.use(await boot('server', SERVER, ofServer));
  const [one = '', other = ''] = [laptop, server].map(({ root }) => root.split('/')[2]);
  const peer = ['type', 'veth', 'peer', 'name', 'eth0', 'netns', other];
  execFileSync('ip', ['link', 'add', 'eth0', 'netns', one, ...peer]);
  for (const { sh, address, root } of [laptop, server]) {
    await sh(`ip link set lo up; ip addr add ${address}/24 dev eth0; ip link set eth0 up`);
    appendFileSync(join(root, 'etc/hosts'), `\n${SERVER} ${['server', ...hosts].join(' ')}\n`);
  }
  if (ofLaptop.hasMesh === true) linkMesh(laptop.root);
  if (ofServer.hasMesh === true) linkMesh(server.root);
  await laptop.ok('ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519');
  writeFileSync(join(laptop.root, 'root/.ssh/config'), 'StrictHostKeyChecking accept-new\n');
  await allowKey({ laptop, server }, 'root');
  const all = stack.move();
  return { laptop, server, [Symbol.asyncDispose]: () => all.disposeAsync() };
}

/** Lets the laptop log in to the server as that user. */
async function allowKey({ laptop, server }: Omit<World, keyof AsyncDisposable>, user: string) {
  const key = await laptop.ok('cat .ssh/id_ed25519.pub');
  await server.ok('umask 077; mkdir -p .ssh; cat >> .ssh/authorized_keys', { user, input: key });
}

/** A user of the server. With `sudo`: who may do all, asked for the password or not. */
export async function addUser(
  world: World,
  name: string,
  sudo?: 'without password' | { readonly password: string },
): Promise<void> {
  const { server } = world;
  await server.ok(`useradd --create-home --shell /bin/bash ${name}`);
  if (sudo === 'without password')
    writeFileSync(join(server.root, `etc/sudoers.d/${name}`), `${name} ALL=(ALL) NOPASSWD: ALL\n`);
  else if (sudo !== undefined) {
    await server.ok('chpasswd', { input: `${name}:${sudo.password}` });
    await server.ok(`adduser --quiet ${name} sudo`);
  }
  await allowKey(world, name);
}
