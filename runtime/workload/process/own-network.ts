/**
 * Gives an instance whose port is taken its own network namespace, connected to the host by pasta
 * (from the passt package). The first pasta process provides outbound access and forwards the ports
 * known at startup. A running pasta cannot add ports, so later ports need another pasta process.
 * Each one carries the instance's mark, so it outlives the runtime and is killed with the instance.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { text } from 'node:stream/consumers';
import type { Address } from '../../../actors/workload/ports/process.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { SUB_IDS } from '../image/users.ts';
import { inheritedFds } from './inherited-fds.ts';
import { orGone, parentOf } from './proc.ts';
import { canMark } from './process-mark.ts';
import { programOnPath } from './program.ts';

/** Each tool normally finishes in a few milliseconds. */
const TOOL_TIMEOUT_MS = 10_000;

/** Link-local addresses, so that they do not shadow an address of the host or its neighbors. */
const ADDRESSES = ['-a', '169.254.2.1', '-n', '24', '-g', '169.254.2.2'];
const NAME_SERVER = '169.254.2.3';
const MAC = ['-M', '9a:55:9a:55:9a:55'];
const INTERFACE = 'mesh';

/** A host loopback port that is forwarded to a port of the instance. */
export interface Forward extends Address {
  readonly to: number;
}

export interface Forwards {
  readonly inward: readonly Forward[];
  /**
   * Host loopback ports that the instance can reach on its own loopback interface. `5432:10300`
   * makes the host's port 10300 available as 5432.
   */
  readonly outward: readonly (number | string)[];
}

const isRoot = (): boolean => process.getuid?.() === 0;
const namespaceOf = (pid: number | 'self'): string | null =>
  orGone(() => readlinkSync(`/proc/${pid}/ns/net`));

/** Whether the process is in a different network namespace from this process. */
export const hasOwnNetwork = (pid: number): boolean =>
  ![null, namespaceOf('self')].includes(namespaceOf(pid));

/**
 * Returns the ports that the process forwards to an instance, or null if it is not a pasta process
 * started by the mesh.
 */
export function forwardsOf(pid: number): readonly Forward[] | null {
  const line = orGone(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1')) ?? '';
  if (!line.includes(`\0--no-netns-quit\0-I\0${INTERFACE}`)) return null;
  return [...line.matchAll(/\0-t\0(127\.0\.0\.1|::1)\/(\d+):(\d+)/g)].map(([, host, port, to]) => ({
    host: host === '::1' ? host : '127.0.0.1',
    port: Number(port),
    to: Number(to),
  }));
}

const failure = (why: string): Error =>
  processError(
    'MESH_ERR_PROCESS_SPAWN_FAILED',
    `Creating a network namespace for an instance failed: ${why}`,
  );

/** Found once, because that reads every descriptor, including those of client connections. */
let masked: readonly number[] | undefined;

/** Starts a tool without the runtime's file descriptors or environment, except for PATH. */
function startTool([file = '', ...args]: readonly string[], input: number | 'pipe'): ChildProcess {
  using opened = new DisposableStack();
  const nothing = opened.adopt(openSync('/dev/null', 'r+'), closeSync);
  const stdio: ('ignore' | 'pipe' | number)[] = [input, 'pipe', 'pipe'];
  for (const fd of (masked ??= inheritedFds())) {
    while (stdio.length < fd) stdio.push('ignore');
    stdio[fd] = nothing;
  }
  const env = { PATH: process.env['PATH'] ?? '' };
  return spawn(file, args, { stdio, env, cwd: '/', detached: true, timeout: TOOL_TIMEOUT_MS });
}

/** Resolves to null on success, or else to the last line of the tool's stderr. */
async function faultOf(tool: ChildProcess): Promise<string | null> {
  tool.stdout?.resume();
  const [said, [code]] = await Promise.all([
    tool.stderr === null ? '' : text(tool.stderr),
    once(tool, 'exit') as Promise<[number | null]>,
  ]);
  const lines = said.split('\n').filter((line) => line !== '' && !line.includes('syslog'));
  return code === 0 ? null : (lines.at(-1) ?? `it exited with code ${code}`);
}

/**
 * Starts pasta for the network namespace of `pid`, trying each set of arguments in `ways` until one
 * works. pasta is ready once it forks.
 */
async function connect(
  pid: number,
  mark: string,
  { inward, outward }: Forwards,
  ways: readonly (readonly string[])[],
): Promise<void> {
  const line = [
    ['prlimit', `--locks=${mark}`, '--', 'pasta', '--quiet', '--no-map-gw'],
    ['--no-netns-quit', '-I', `${INTERFACE}${randomBytes(4).toString('hex')}`],
    inward.length === 0 ? ['-t', 'none'] : [],
    ...inward.map(({ host, port, to }) => ['-t', `${host}/${port}:${to}`]),
    ['-T', outward.join(',') || 'none', '-u', 'none', '-U', 'none'],
    // pasta drops the capability to inspect root's processes before it opens the namespace, so pass
    // the namespace as stdin.
    ['--netns', '/proc/self/fd/0'],
    isRoot() ? ['--runas', '0'] : ['--userns', `/proc/${pid}/ns/user`],
  ].flat();
  using opened = new DisposableStack();
  const namespace = opened.adopt(openSync(`/proc/${pid}/ns/net`, 'r'), closeSync);
  // Any of the attempts may be the one that shows the real cause.
  const faults = new Set<string>();
  for (const way of ways) {
    const fault = await faultOf(startTool([...line, ...way], namespace));
    if (fault === null) return;
    faults.add(fault);
  }
  throw failure(`pasta reported: ${[...faults].join('; ')}`);
}

/** pasta expects an interface with a default route, which a server may not have. */
const withOrWithoutRoute = (way: readonly string[]): string[][] => [
  [...way],
  [...way, '-i', 'lo', ...MAC],
];

/**
 * Adds port forwards to the network namespace of an instance's process. Throws
 * MESH_ERR_PROCESS_SPAWN_FAILED.
 */
export function forward(pid: number, mark: string, forwards: Forwards): Promise<void> {
  // A sandbox has its own user namespace, nested in the one that owns the network namespace.
  let outermost = pid;
  while (namespaceOf(parentOf(outermost)) === namespaceOf(pid) && hasOwnNetwork(outermost))
    outermost = parentOf(outermost);
  if (!forwards.inward.some(({ host }) => host === '::1'))
    return connect(outermost, mark, forwards, withOrWithoutRoute(ADDRESSES));
  // Without a route, pasta disables IPv6 unless it is given an interface that has an IPv6 address.
  const ways = Object.entries(networkInterfaces())
    .filter(([, all = []]) => all.some(({ family }) => family === 'IPv6'))
    .map(([name]) => ['-i', name, '-a', 'fd00::2', '-g', 'fe80::1', ...MAC]);
  return connect(outermost, mark, forwards, ways.slice(0, 4));
}

/**
 * Keeps the namespaces alive until stdin closes. As in a container, privileged ports can be bound
 * inside.
 */
const HOLD =
  '{ echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start; } 2>/dev/null; ' +
  '{ [ -z "$0" ] || mount --bind "$0" /etc/resolv.conf; } && echo && read -r _';

/**
 * Returns a resolv.conf that reaches a name server on the host's loopback, such as
 * systemd-resolved, through pasta. Returns null if there is no such name server.
 */
function resolverSettings(): string | null {
  const settings = orGone(() => readFileSync('/etc/resolv.conf', 'utf8')) ?? '';
  const own = settings.replaceAll(/^nameserver\s+127\..*$/gm, `nameserver ${NAME_SERVER}`);
  return own === settings ? null : own;
}

export interface OpenNetwork extends Disposable {
  /**
   * Returns the wrapper commands that run a program in the namespace, with `cwd` as its working
   * directory.
   */
  enter(cwd: string): (readonly [string, ...string[]])[];
}

/**
 * Creates a network namespace, which exists until it is disposed of and its last process has
 * exited. `folder` holds its resolv.conf and must exist for just as long. Throws
 * MESH_ERR_PROCESS_SPAWN_FAILED.
 */
export async function openNetwork(
  mark: string,
  forwards: Forwards,
  folder: string | null,
  isForImage = false,
): Promise<OpenNetwork> {
  const tool = (name: string): string => {
    const found = programOnPath(name);
    if (found === null) throw failure(`${name === 'pasta' ? 'passt' : name} is not installed`);
    return found;
  };
  const [, unshare = '', nsenter = ''] = ['pasta', 'unshare', 'nsenter', 'prlimit'].map(tool);
  if (!canMark()) throw failure('its processes cannot be marked');
  const settings = folder === null ? null : resolverSettings();
  const file = settings === null ? '' : `${folder}/resolv.conf`;
  if (settings !== null) writeFileSync(file, settings, { mode: 0o644 });
  const holder = startTool(
    [
      [unshare, '--net'],
      isRoot() ? [] : ['--user', ...(isForImage ? SUB_IDS : ['--map-current-user']), '--keep-caps'],
      settings === null ? [] : ['--mount', '--propagation', 'slave'],
      ['sh', '-c', HOLD, file],
    ].flat(),
    'pipe',
  );
  using held = new DisposableStack();
  held.defer(() => void holder.stdin?.destroy());
  const isReady = new Promise<null>(
    (resolve) => void holder.stdout?.once('data', () => resolve(null)),
  );
  const fault = await Promise.race([isReady, faultOf(holder)]);
  const { pid } = holder;
  if (fault !== null || pid === undefined) throw failure(fault ?? 'unshare did not start');
  const names = settings === null ? [] : ['--dns-forward', NAME_SERVER];
  await connect(pid, mark, forwards, withOrWithoutRoute(['--config-net', ...ADDRESSES, ...names]));
  const kept = held.move();
  const user = isRoot() ? [] : ['--user', '--preserve-credentials'];
  const enter = [nsenter, `--target=${pid}`, '--net', ...user] as const;
  return {
    // Entering a mount namespace resets the working directory to its root.
    enter: (cwd) =>
      settings === null
        ? [[...enter, '--']]
        : [
            [...enter, '--mount', '--'],
            [tool('env'), `--chdir=${cwd}`, '--'],
          ],
    [Symbol.dispose]: () => kept.dispose(),
  };
}
