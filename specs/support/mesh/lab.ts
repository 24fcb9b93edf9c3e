/**
 * Machines as network namespaces, on a bridge in a namespace of its own that leads nowhere else. Each runs
 * `mesh up` as a user would start it.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { MESH_MAIN, meshArgs } from '../bundled.ts';
import type { MachineView } from '../../../runtime/mesh/servers/servers.ts';
import { orNull } from '../../../runtime/workload/process/proc.ts';
import { namespacePrefix } from '../run-folder.ts';
import { scratch } from '../scratch.ts';
import { shiftedClock } from '../shifted-clock.ts';
import { until, untilPrinted } from '../until.ts';

const LOAD = fileURLToPath(new URL('request-load.ts', import.meta.url));

interface Load {
  readonly answers: Readonly<Record<string, number>>;
  readonly failures: readonly string[];
}

export type LabServer = ReturnType<typeof serverOf>;

export type Lab = ReturnType<typeof openLab>;

const ip = (...args: string[]): string => execFileSync('ip', args, { encoding: 'utf8' });

/** A namespace with a cable to the bridge. */
function addNamespace(prefix: string, name: string, port: string, address: string): void {
  ip('netns', 'add', name);
  ip('-n', name, 'link', 'set', 'lo', 'up');
  ip('-n', prefix, 'link', 'add', port, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name);
  ip('-n', prefix, 'link', 'set', port, 'master', 'br0', 'up');
  ip('-n', name, 'addr', 'add', `${address}/24`, 'dev', 'eth0');
  ip('-n', name, 'link', 'set', 'eth0', 'up');
}

function serverOf(prefix: string, index: number, folder: string, diskMb?: number) {
  const [name, port, address] = [`${prefix}-${index}`, `v${index}`, `10.77.0.${index}`];
  addNamespace(prefix, name, port, address);
  const disk = diskMb === undefined ? folder : `${folder}/disk-${index}`;
  if (diskMb !== undefined) {
    mkdirSync(disk);
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskMb}m,mode=755`, 'tmpfs', disk]);
  }
  const home = `${disk}/home-${index}`;
  const env = { ...process.env, MESH_HOME: home, MESH_APPS_DIR: `${disk}/apps-${index}` };
  const inside = (program: string, ...args: string[]): string[] => [
    'netns',
    'exec',
    name,
    program,
    ...args,
  ];
  const run = (program: string, ...args: string[]): string =>
    execFileSync('ip', inside(program, ...args), { encoding: 'utf8' });
  let clock: readonly string[] = [];
  let program = MESH_MAIN;
  let log = '';
  const mesh = (args: string[]): string[] => {
    const [first = '', ...all] = [...clock, process.execPath, ...meshArgs(args, program)];
    return inside(first, ...all);
  };
  const start = (args: string[]): ChildProcess =>
    spawn('ip', mesh(args), { env, stdio: ['ignore', 'pipe', 'pipe'] });
  return {
    address,
    /** Its state folder. */
    home,
    /** The file system of that, and of its apps. */
    disk,
    /** What to put before a command so that it runs there. */
    inside: ['ip', 'netns', 'exec', name],
    /** A command of `mesh` there; what it prints. Throws with its stderr. */
    mesh: (...args) => execFileSync('ip', mesh(args), { env, encoding: 'utf8', stdio: 'pipe' }),
    /** The same, while others do something. */
    start: (...args) => outputOf(start(args)),
    /** Resolves to what a command prints on both streams, even if it fails. */
    async said(...args) {
      const { all } = await execa('ip', mesh(args), { env, all: true, reject: false });
      return all;
    },
    /** Like `start`, with `input` on its stdin. */
    feed(input, ...args) {
      const child = spawn('ip', mesh(args), { env });
      // One that fails before it reads says why.
      child.stdin.on('error', () => undefined).end(input);
      return outputOf(child);
    },
    /** The same, while somebody reads what it prints, on either stream. */
    follow: (...args) => followed(start(args)),
    /** Starts `mesh` with these arguments, and resolves when it serves. */
    async up(...args) {
      const child = start(args);
      let output = '';
      child.stderr?.setEncoding('utf8').on('data', (text: string) => {
        output += text;
        log += text.replaceAll(/^(?=.)/gm, `${new Date().toISOString()} `);
      });
      await untilPrinted(
        child,
        () => output.includes('The mesh serves at') || child.exitCode !== null,
        () => `${name} serves: ${output}`,
      );
      if (child.exitCode !== null) throw new Error(output);
    },
    /** What each `mesh up` there has said, with the time of each line. */
    log: () => log,
    /** Runs a program there; what it prints. */
    run,
    /** What `curl` would print. */
    get: (path) => run('curl', '-sS', `http://127.0.0.1:8080${path}`),
    /** Requests until the result is called for, and until there were `least` of them. */
    load(path, least = 0) {
      const args = inside(process.execPath, LOAD, '8080', path, String(least));
      return loadOf(spawn('ip', args, { env, stdio: ['ignore', 'pipe', 'pipe'] }));
    },
    /** Lets the next `mesh` there have a clock that differs by so much, such as `+1h`. */
    skew: (by) => {
      clock = ['env', ...Object.entries(shiftedClock(by)).map((pair) => pair.join('='))];
    },
    /** Lets the next `mesh` there be that of another checkout. */
    use: (checkout) => {
      program = join(checkout, 'runtime/cli/main.ts');
    },
    /** Gives it another address in place of the one that it has. */
    move(to) {
      ip('-n', name, 'addr', 'flush', 'dev', 'eth0');
      ip('-n', name, 'addr', 'add', `${to}/24`, 'dev', 'eth0');
      this.address = to;
    },
    /** Pulls or plugs its network cable. */
    plug: (isIn) => void ip('-n', prefix, 'link', 'set', port, isIn ? 'up' : 'down'),
    /** Kills every process whose command line has `text`, at once; their number. */
    kill: (text) => killIn(name, text),
    /** Kills each etcd that is started there, until it is ended. */
    withoutEtcd: () => etcdKiller(join(home, 'machine', 'etcd.json')),
    /** Whether there is such a process. */
    has: (text) => pidsIn(name, text).length > 0,
  };
}

async function outputOf(child: ChildProcess): Promise<string> {
  let [output, why] = ['', ''];
  child.stdout?.setEncoding('utf8').on('data', (text: string) => (output += text));
  child.stderr?.setEncoding('utf8').on('data', (text: string) => (why += text));
  const [exitCode] = (await once(child, 'close')) as [number | null];
  if (exitCode !== 0) throw new Error(why);
  return output;
}

function loadOf(child: ChildProcess): () => Promise<Load> {
  let output = '';
  child.stdout?.setEncoding('utf8').on('data', (text: string) => (output += text));
  const ended = once(child, 'close');
  return async () => {
    child.kill('SIGTERM');
    await ended;
    return JSON.parse(output) as Load;
  };
}

function followed(child: ChildProcess) {
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream?.setEncoding('utf8').on('data', (text: string) => (output += text));
  return {
    /** Resolves when it has printed that. */
    says: (text) =>
      untilPrinted(
        child,
        () => output.includes(text),
        () => `"${text}" in: ${output}`,
      ),
    [Symbol.dispose]: () => void child.kill('SIGTERM'),
  };
}

const pidsIn = (namespace: string, text: string): string[] =>
  ip('netns', 'pids', namespace)
    .split('\n')
    .filter((pid) => pid !== '' && commandOf(pid).includes(text));

function killIn(namespace: string, text: string): number {
  const found = pidsIn(namespace, text);
  for (const pid of found) killOrGone(Number(pid));
  return found.length;
}

/** `file` names the last one that was started. */
function etcdKiller(file: string): Disposable {
  const killed = new Set<number>();
  const timer = setInterval(() => {
    const { pid } = JSON.parse(readFileSync(file, 'utf8')) as { readonly pid: number };
    if (!killed.has(pid)) killOrGone(pid);
    killed.add(pid);
  }, 50);
  return { [Symbol.dispose]: () => clearInterval(timer) };
}

function killOrGone(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/** What it was started with; nothing when it has ended meanwhile. */
const commandOf = (pid: string): string =>
  orNull(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1')) ?? '';

/** Makes one mesh of them, named as given; each is started with `options`. */
export async function joinServers(
  { machines: [first, ...others] }: Lab,
  [name = '', ...names]: readonly string[],
  ...options: string[]
): Promise<void> {
  if (first === undefined) return;
  await first.up('up', '--address', first.address, '--name', name, ...options);
  await Promise.all(
    others.map((server, at) => {
      const [, ...command] = first.mesh('invite').trim().split(' ');
      return server.up(...command, '--name', names[at] ?? '', ...options);
    }),
  );
  const isReady = (): boolean => {
    const all = JSON.parse(first.mesh('node', 'ls', '--json')) as readonly MachineView[];
    return all.every(({ isVoter }) => isVoter);
  };
  await until(isReady, 'all machines keep the plans');
}

/** A lab of `size` machines; nothing of it is left afterwards. With `diskMb` each has a disk of its own. */
export function openLab(size: number, { diskMb }: { diskMb?: number } = {}) {
  const prefix = `${namespacePrefix(tmpdir())}${process.pid}`;
  const folder = scratch();
  ip('netns', 'add', prefix);
  ip('-n', prefix, 'link', 'add', 'br0', 'type', 'bridge');
  ip('-n', prefix, 'link', 'set', 'br0', 'up');
  const names = Array.from({ length: size }, (_, index) => `${prefix}-${index + 1}`);
  const servers = names.map((_, index) => serverOf(prefix, index + 1, folder.path, diskMb));
  return {
    machines: servers,
    /** The network namespace of the bridge. */
    bridge: prefix,
    folder: folder.path,
    [Symbol.asyncDispose]: async () => {
      for (const name of names)
        await until(() => killIn(name, '') === 0, `every process of ${name} has ended`);
      for (const name of [...names, prefix]) ip('netns', 'del', name);
      if (diskMb !== undefined) execFileSync('umount', ['-l', ...servers.map(({ disk }) => disk)]);
      folder[Symbol.dispose]();
    },
  };
}
