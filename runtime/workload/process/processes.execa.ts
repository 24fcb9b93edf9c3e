import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  existsSync,
  fchownSync,
  openSync,
  readFileSync,
  statSync,
  writeSync,
  type BigIntStats,
} from 'node:fs';
import { dirname } from 'node:path';
import type { execa as Execa } from 'execa';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import type { Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import type {
  Address,
  CommandLine,
  Ownership,
  ProcessSpec,
  Processes,
} from '../../../actors/workload/ports/process.ts';
import { pause, type Clock, type TimerId } from '../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import type { InstanceImage } from '../../../machines/workload/confinement.ts';
import type { ProcessExit, ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { isStartedByRunc } from '../image/first-process.ts';
import { outwardOf } from '../image/links.ts';
import { imageSteps } from '../image/runc.ts';
import { findServerProgram } from '../inspection/app-program.ts';
import { inspect } from '../inspection/inspect.ts';
import { LOG_FLAGS } from '../logs/log-appender.ts';
import type { LogPipes } from '../logs/log-pipes.ts';
import { userFlags } from './app-user.ts';
import { findControlGroups, type ControlGroups } from './control-groups.ts';
import { ExitWatcher } from './exit-watcher.ts';
import { GracefulStops } from './graceful-stops.ts';
import { inheritedFds } from './inherited-fds.ts';
import { openNetwork, type OpenNetwork } from './own-network.ts';
import { limitForwarders, portsToForward, processesOf } from './own-ports.ts';
import { isRunning, orNull, readBootId, readStat, requireProc } from './proc.ts';
import {
  confirm,
  findStrays,
  membersOf,
  reapGroup,
  signalGroup,
  signalMember,
} from './process-group.ts';
import { canMark, markText } from './process-mark.ts';
import { programOnPath, resolveProgram } from './program.ts';
import { findSandbox, hasLostMount, sandboxSteps, sandboxedPid, toolInside } from './sandbox.ts';
import { createStartQueue } from './start-queue.ts';
import { dropOwned, loopbackListeners, portsOf } from './tcp-listeners.ts';
import { distinctBytesOf, usageOf } from './usage.ts';
import { visibilityHint, pathOfMesh } from './visible-programs.ts';

/** How long `reap` tries before it rejects. */
const REAP_TIMEOUT_MS = 5_000;

/** The same grace period that an instance gets after SIGTERM. */
const END_TIMEOUT_MS = 10_000;
const END_POLL_MS = 20;
const REMOVE_TRIES = 10;
const REMOVE_PAUSE_MS = 5;

interface ProcessesOptions {
  readonly clock: Clock;
  /** Default REAP_TIMEOUT_MS. */
  readonly reapTimeoutMs?: number;
  /** Called if an instance's log cannot be written. The instance then starts without a log. */
  readonly onNoLog?: (instance: string, error: unknown) => void;
  /** Without them, a process writes to its log itself. That suits only the mesh's own programs. */
  readonly pipes?: LogPipes;
  /** Default: this server's cgroups, if they are usable. */
  readonly groups?: ControlGroups | null;
  /** See `inspect`. */
  readonly pool?: WorkerPool;
}

/**
 * The Linux implementation of `Processes`. It starts processes with execa and identifies them
 * through /proc. Processes started by an earlier runtime are treated like children, except that
 * their exit code is unknown.
 *
 * In addition to the port's errors, this function throws MESH_ERR_PROCESS_PLATFORM_UNSUPPORTED,
 * `spawn` throws MESH_ERR_PROCESS_ARGUMENTS_REFUSED and MESH_ERR_PROCESS_SETPRIV_MISSING, `signal`
 * throws MESH_ERR_PROCESS_SIGNAL_FAILED, and `reap` throws MESH_ERR_PROCESS_GROUP_REMAINS.
 */
export function createProcesses(options: ProcessesOptions): Processes {
  requireProc();
  const { clock, reapTimeoutMs: timeoutMs = REAP_TIMEOUT_MS, onNoLog = () => undefined } = options;
  const masked = inheritedFds();
  const exits = new ExitWatcher(clock);
  const stops = new GracefulStops(clock, exits);
  const prlimit = canMark() ? programOnPath('prlimit') : null;
  const memory = new MemoryWatch(clock);
  const { groups = findControlGroups(), pool, pipes } = options;
  const flushLogs = async (): Promise<void> => pipes?.flush();

  const isOver = (identity: ProcessIdentity): boolean =>
    memory.isOver(identity) || (groups?.isOverMemory(identity.token) ?? false);

  const reap = async (identity: ProcessIdentity): Promise<number> => {
    if (confirm(identity) !== null) return 0;
    stops.cancel(identity);
    const killed = groups?.kill(identity.token) ?? 0;
    const endedAtTicks = exits.endedAtTicks(identity);
    const others = await reapGroup(identity, { clock, timeoutMs, endedAtTicks });
    await flushLogs();
    // A killed process takes a moment to leave its cgroup. A cgroup that remains is removed the
    // next time the runtime starts.
    for (let left = REMOVE_TRIES; left > 0 && groups?.remove(identity.token) === false; left--)
      await pause(clock, REMOVE_PAUSE_MS);
    return Math.max(killed, others);
  };

  const starts = createStartQueue(clock);
  return {
    starts: { ...starts, enter: (...all) => (preloadExeca(), starts.enter(...all)) },
    commandLine: (spec) => commandLineOf(spec, { prlimit, groups }),
    async endAll(token) {
      const noLeader = { pid: -1, startTicks: 0, bootId: readBootId(), token };
      const deadline = clock.monotonicNow() + END_TIMEOUT_MS;
      for (let isSignalled = false; clock.monotonicNow() < deadline; isSignalled = true) {
        const members = await membersOf(noLeader, null);
        if (members.length === 0) break;
        if (!isSignalled) for (const member of members) signalMember(member, 'SIGTERM');
        await pause(clock, END_POLL_MS);
      }
      await reap(noLeader);
    },
    spawn: (spec, signal) =>
      launch(spec, {
        clock,
        signal,
        masked,
        onNoLog,
        pipes,
        prlimit,
        groups,
        pool,
        onStarted: (identity, child) => exits.own(identity, child, spec.onRuntimeDeath === 'kill'),
      }),
    isAlive: async (identity) => confirm(identity) !== null,
    watchExit(identity, listener) {
      let isWatched = true;
      const unwatch = stops.watch(identity, (exit) => {
        const seen: ProcessExit = isOver(identity) ? { ...exit, isOverMemory: true } : exit;
        void flushLogs().then(() => isWatched && listener(seen));
      });
      return () => {
        isWatched = false;
        unwatch();
      };
    },
    limitMemory: (identity, megabytes) =>
      groups?.limitsMemory(identity.token) ? () => undefined : memory.watch(identity, megabytes),
    async signal(identity, signal) {
      return stops.signal(identity, signal);
    },
    reap,
    listenerOf: (identity, port, host = '127.0.0.1') => ownerOf(identity, { host, port }, exits),
    portsOf: async (identity) => {
      const { own, net } = await processesOf(identity, exits.endedAtTicks(identity));
      return portsOf(own, net);
    },
    strays: findStrays,
  };
}

async function ownerOf(
  identity: ProcessIdentity,
  address: Address,
  exits: ExitWatcher,
): Promise<Ownership> {
  const { host } = address;
  const first = new Set(loopbackListeners(address.port, host));
  if (first.size === 0) return 'none';
  // The listener is almost always the leader, which avoids scanning the other processes.
  if (confirm(identity) !== null) dropOwned(identity.pid, first);
  if (first.size === 0) return 'own';
  const { own, net, inside } = await processesOf(identity, exits.endedAtTicks(identity));
  const forward = inside(address);
  if (forward === null) return 'foreign';
  const inodes =
    forward.by === undefined ? first : new Set(loopbackListeners(forward.port, host, net));
  if (inodes.size === 0) return 'none';
  // Nothing else listens in a container's network, and its users' sockets may be hidden.
  if (forward.by !== undefined && isStartedByRunc(identity.pid)) return 'own';
  for (const pid of own) dropOwned(pid, inodes);
  if (inodes.size === 0) return 'own';
  // Many programs listen briefly to test whether their port is free. The owner of such a socket can
  // no longer be determined.
  return loopbackListeners(forward.port, host, net).some((inode) => inodes.has(inode))
    ? 'foreign'
    : 'none';
}

// Launching: a program runs as the leader of its own session and inherits nothing from the runtime.

/**
 * Executing a file that a worker just wrote fails with ETXTBSY while a concurrent fork still has
 * the file open. A sandbox that lost a mount is retried in the same way.
 */
const BUSY_RETRIES = 20;
const BUSY_PAUSE_MS = 5;
/**
 * How long the wrapper tools may take to exec the program. Each normally takes about a millisecond.
 */
const EXECUTE_TIMEOUT_MS = 12_000;
/** The poll interval during that wait: a minimum, and a fraction of the time waited so far. */
const EXECUTE_POLL = { ms: 1, share: 0.1 } as const;
/**
 * Maps the exit codes that the wrappers use when exec fails to the underlying errno. A script that
 * exits immediately can use the same codes, as with `gunicorn: not found`.
 */
const TOOL_EXITS: ReadonlyMap<number | undefined, string> = new Map([
  [127, 'ENOENT'],
  [126, 'ETXTBSY'],
]);

/**
 * execa compares every descriptor with every other one, which takes as long as the spawn for 250
 * descriptors, and seconds for thousands.
 */
const EXECA_FDS_MAX = 32;

/** By then a worker thread is checking the instance's files, and this thread is idle. */
const PRELOAD_DELAY_MS = 50;
let preload: NodeJS.Timeout | undefined;

/** Loading execa takes a tenth of a first start. */
function preloadExeca(): void {
  // If this fails, the spawn reports the error.
  const load = (): void => void import('execa').catch(() => undefined);
  preload ??= setTimeout(load, PRELOAD_DELAY_MS).unref();
}

interface LaunchOptions extends Tools {
  readonly clock: Clock;
  /**
   * Called in the same turn as the spawn, so that the child's exit cannot be missed. Called again
   * for the program inside a sandbox, whose exit is reported through the child.
   */
  readonly onStarted: (identity: ProcessIdentity, child: ChildProcess) => void;
  readonly signal?: AbortSignal | undefined;
  /** Runtime descriptors that the process would inherit. They are replaced with /dev/null. */
  readonly masked: readonly number[];
  /** Called if an instance's log cannot be written. The instance then starts without a log. */
  readonly onNoLog: (instance: string, error: unknown) => void;
  readonly pipes: LogPipes | undefined;
}

interface Child {
  readonly process: ChildProcess;
  /** If the process has no pid, `cause` holds the spawn error. */
  readonly outcome: PromiseLike<{ exitCode?: number | null | undefined; cause?: unknown }>;
}

/** Implements `Processes.spawn`. See process-errors.ts for the errors. */
async function launch(spec: ProcessSpec, options: LaunchOptions): Promise<ProcessIdentity> {
  const { image } = spec.confinement ?? {};
  if (image ? image.joins : spec.network === undefined) return launchIn(null, spec, options);
  const { taken = [], inward = [] } = spec.network ?? {};
  const forwards = {
    inward: inward.map(([port, to]) => ({ host: '127.0.0.1' as const, port, to })),
    ...(image
      ? outwardOf(spec, image)
      : { outward: portsToForward(taken, spec.env).filter((one) => !inward.flat().includes(one)) }),
  };
  const folder = spec.confinement === undefined ? spec.cwd : dirname(spec.confinement.temp);
  try {
    using network = await openNetwork(markOf(spec), forwards, folder, image !== undefined);
    // The log may contain an error from the first attempt.
    const why =
      taken.length === 0
        ? 'the app exited before it was ready, possibly because its port is in use; retrying'
        : 'a port of the app is in use, or open to other computers; starting';
    if (!image) note(spec, options, `${why} in its own network namespace`);
    const identity = await launchIn(network, spec, options);
    await limitForwarders(identity);
    return identity;
  } catch (error) {
    const noLeader = { pid: -1, startTicks: 0, bootId: readBootId(), token: spec.token };
    for (const member of await membersOf(noLeader, null)) signalMember(member, 'SIGKILL');
    throw error;
  }
}

/** Writes a line from the mesh to the instance's log. */
function note(spec: ProcessSpec, { onNoLog }: LaunchOptions, text: string): void {
  using opened = new DisposableStack();
  const [log] = openStreams(spec, opened, onNoLog);
  try {
    writeSync(log, `mesh: ${text}\n`);
  } catch (error) {
    onNoLog(spec.instance, error);
  }
}

async function launchIn(
  network: OpenNetwork | null,
  spec: ProcessSpec,
  options: LaunchOptions,
): Promise<ProcessIdentity> {
  const command = await commandLineOf(spec, options, network);
  for (const folder of command.invisible)
    note(spec, options, `${folder} is on PATH, but apps cannot see it. ${visibilityHint(folder)}`);
  // Import lazily, so that a mesh without apps does not load execa's hundred modules.
  const { execa } = await import('execa');
  for (let attempt = 0; ; attempt++) {
    options.signal?.throwIfAborted();
    try {
      return await launchOnce(spec, command, options, execa);
    } catch (error) {
      await options.pipes?.flush();
      if (!isBusy(error) || attempt >= BUSY_RETRIES) throw error;
    }
    await pause(options.clock, BUSY_PAUSE_MS);
  }
}

async function launchOnce(
  spec: ProcessSpec,
  command: LaunchCommand,
  options: LaunchOptions,
  execa: typeof Execa,
): Promise<ProcessIdentity> {
  const logBytes = command.isSandboxed ? sizeOf(spec.logPath) : null;
  using opened = new DisposableStack();
  const [log, nothing] = openStreams(spec, opened, options.onNoLog);
  const pipe = spec.logPath === '/dev/null' ? null : await options.pipes?.open(spec.logPath);
  if (typeof pipe === 'number') giveToUser(opened.adopt(pipe, closeSync), spec);
  const output = pipe ?? log;
  const child = start(spec, command, { output, nothing, masked: options.masked }, execa);
  opened.dispose();
  const { pid } = child.process;
  const { clock, onStarted } = options;
  if (pid === undefined)
    throw spawnError(
      spec,
      (await child.outcome).cause ?? new Error('The operating system gave no reason.'),
    );
  const identity = identify(spec, pid);
  onStarted(identity, child.process);
  if (command.tools.length === 0) return identity;
  const program = await executed(spec, command, child, clock);
  const mayNotHaveRun = logBytes !== null && program === pid && child.process.exitCode === 1;
  if (mayNotHaveRun) await options.pipes?.flush();
  if (mayNotHaveRun && hasLostMount(spec.logPath, logBytes))
    throw processError(
      'MESH_ERR_PROCESS_SPAWN_FAILED',
      `Starting ${spec.instance} failed: bubblewrap could not copy a mount of the server. See the log for details.`,
      { details: { instance: spec.instance, errno: 'EAGAIN' } },
    );
  const hasEnded = child.process.exitCode !== null || child.process.signalCode !== null;
  const stat = program === pid || hasEnded ? null : readStat(program);
  if (stat === null) return identity;
  const own = { ...identity, pid: program, startTicks: stat.startTicks };
  onStarted(own, child.process);
  return own;
}

const isBusy = (error: unknown): boolean =>
  error instanceof CodedError && ['ETXTBSY', 'EAGAIN'].includes(String(error.details?.['errno']));

function sizeOf(path: string): number {
  try {
    return statSync(path).size;
  } catch {
    // `openStreams` creates the log, or reports why it cannot.
    return 0;
  }
}

/** Programs may also open /dev/stdout by path, which requires access to the file or pipe. */
function giveToUser(fd: number, { confinement }: ProcessSpec): void {
  const user = confinement?.user ?? null;
  if (user !== null) fchownSync(fd, user, user);
}

interface Descriptors extends Pick<LaunchOptions, 'masked'> {
  readonly output: number;
  readonly nothing: number;
}

function start(
  spec: ProcessSpec,
  command: LaunchCommand,
  { output, nothing, masked }: Descriptors,
  execa: typeof Execa,
): Child {
  // Node's own pipes would tie the process's lifetime to the runtime.
  const stdio: ('ignore' | number)[] = ['ignore', output, output];
  for (const fd of masked) {
    while (stdio.length < fd) stdio.push('ignore');
    stdio[fd] = nothing;
  }
  const { file, args, cwd, env } = command;
  // Start a new session and process group. The cast is needed because the types only cover the
  // first few descriptors.
  const options = { cwd, env, detached: true, stdio: stdio as ['ignore', 3, 3] };
  if (stdio.length <= EXECA_FDS_MAX) {
    const own = { extendEnv: false, cleanup: false, buffer: false, reject: false };
    const child = execa(file, args, { ...options, ...own });
    return { process: child.nodeChildProcess, outcome: child };
  }
  try {
    const child = spawn(file, args, options);
    const outcome = once(child, 'exit').then(
      ([exitCode]: (number | null)[]) => ({ exitCode }),
      (cause: unknown) => ({ cause }),
    );
    return { process: child, outcome };
  } catch (error) {
    // The platform decides which spawn errors are thrown and which are emitted later.
    throw spawnError(spec, error);
  }
}

/**
 * Opens the log, and /dev/null for the masked descriptors. Both stay open only during the spawn.
 */
function openStreams(
  spec: ProcessSpec,
  opened: DisposableStack,
  onNoLog: LaunchOptions['onNoLog'],
): readonly [number, number] {
  try {
    if (!statSync(spec.cwd).isDirectory()) throw new Error(`${spec.cwd} is not a directory.`);
    const nothing = opened.adopt(openSync('/dev/null', 'r+'), closeSync);
    try {
      const log = opened.adopt(openSync(spec.logPath, LOG_FLAGS, 0o600), closeSync);
      if (spec.logPath !== '/dev/null') giveToUser(log, spec);
      return [log, nothing];
    } catch (error) {
      // A full disk is not the app's fault, so start the app anyway.
      onNoLog(spec.instance, error);
      return [nothing, nothing];
    }
  } catch (cause) {
    throw processError(
      'MESH_ERR_PROCESS_SPAWN_FAILED',
      `Starting ${spec.instance} in ${spec.cwd} failed.`,
      { cause, details: { instance: spec.instance, errno: codeOf(cause) ?? null } },
    );
  }
}

function spawnError(spec: ProcessSpec, cause: unknown): Error {
  const errno = codeOf(cause);
  const details = { instance: spec.instance, command: spec.command, errno: errno ?? null };
  const options = { cause, details };
  const attempt = `Starting ${spec.instance} (${spec.command}) failed`;
  if (errno === 'E2BIG')
    return processError('MESH_ERR_PROCESS_ARGUMENTS_REFUSED', `${attempt}: ${errno}.`, options);
  // resolveProgram found the file, so these errors concern its loader, or the file has changed
  // since.
  if (errno === 'ENOENT' || errno === 'EACCES' || errno === 'ENOEXEC')
    return processError(
      'MESH_ERR_PROCESS_NOT_EXECUTABLE',
      `${attempt}: the kernel refused to execute it (${errno}).`,
      options,
    );
  return processError(
    'MESH_ERR_PROCESS_SPAWN_FAILED',
    `${attempt}: ${errno ?? 'refused'}.`,
    options,
  );
}

/**
 * Must run in the same turn as the spawn, when even a process that has already exited still exists
 * as a zombie.
 */
function identify(spec: ProcessSpec, pid: number): ProcessIdentity {
  const stat = readStat(pid);
  if (stat === null) throw spawnError(spec, new Error('The process was not found in /proc.'));
  return { pid, startTicks: stat.startTicks, bootId: readBootId(), token: spec.token };
}

/** Waits until the wrapper tools have executed the program, and returns the program's pid. */
async function executed(
  spec: ProcessSpec,
  { tools, isSandboxed }: LaunchCommand,
  child: Child,
  clock: Clock,
): Promise<number> {
  const pid = child.process.pid ?? 0;
  const files = tools.map((tool) => statSync(tool, { bigint: true }));
  const beganAtMs = clock.monotonicNow();
  for (;;) {
    const wanted = isSandboxed ? sandboxedPid(pid) : pid;
    const given = argumentsOf(wanted);
    const program = wanted === null ? null : programOf(wanted);
    // A wrapper may exec the next one between the two reads. This is detectable because each has
    // different arguments.
    const isSame = argumentsOf(wanted) === given;
    const isTool = files.some(
      ({ ino, dev }, index) =>
        program !== 'hidden' &&
        program?.ino === ino &&
        program.dev === dev &&
        // The target program may itself be a shell.
        (!(tools[index] ?? '').endsWith('/sh') || isPreparing(given)),
    );
    // The command line is briefly empty during an exec.
    const isExecuted = program !== null && isSame && !isTool && given !== '';
    if (wanted !== null && (spec.confinement?.image ? isStartedByRunc(wanted) : isExecuted))
      return wanted;
    const stat = readStat(pid);
    if (stat === null || !isRunning(stat)) {
      const { exitCode } = await child.outcome;
      const code = TOOL_EXITS.get(exitCode ?? undefined);
      if (code === undefined) return pid;
      throw processError(
        'MESH_ERR_PROCESS_NOT_EXECUTABLE',
        `Starting ${spec.instance} (${spec.command}) failed with exit code ${exitCode}: ` +
          `a program or its interpreter was not ${code === 'ENOENT' ? 'found' : 'executed'}. See the log for details.`,
        { details: { instance: spec.instance, command: spec.command, errno: code } },
      );
    }
    const waitedMs = clock.monotonicNow() - beganAtMs;
    if (waitedMs >= EXECUTE_TIMEOUT_MS) {
      child.process.kill('SIGKILL');
      throw spawnError(
        spec,
        new Error(`The program was not executed within ${EXECUTE_TIMEOUT_MS} ms.`),
      );
    }
    await pause(clock, Math.max(EXECUTE_POLL.ms, Math.floor(waitedMs * EXECUTE_POLL.share)));
  }
}

const argumentsOf = (pid: number | null): string =>
  orNull(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1')) ?? '';

/** Returns 'hidden' for an unreadable executable, which cannot be one of the wrapper tools. */
function programOf(pid: number): BigIntStats | 'hidden' | null {
  try {
    return statSync(`/proc/${pid}/exe`, { bigint: true });
  } catch (error) {
    if (codeOf(error) === 'EACCES') return 'hidden';
    return orNull(() => {
      throw error;
    });
  }
}

// Memory limits: kills instances that exceed their limit when the kernel does not enforce it.

const POLL_MS = 1_000;
const MIB = 1024 * 1024;

interface Watched {
  readonly identity: ProcessIdentity;
  readonly bytesMax: number;
  isOver: boolean;
  /** The exact measurement, while it runs. */
  check?: Promise<void>;
}

/** Uses one timer and one pass over /proc for all instances. */
class MemoryWatch {
  readonly #clock: Clock;
  readonly #watched = new Set<Watched>();
  #timer: TimerId = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  watch(identity: ProcessIdentity, megabytes: number): Unsubscribe {
    const entry: Watched = { identity, bytesMax: megabytes * MIB, isOver: false };
    this.#watched.add(entry);
    if (this.#timer === null) this.#timer = this.#clock.setTimeout(() => this.#poll(), POLL_MS);
    return () => void this.#watched.delete(entry);
  }

  /**
   * Whether this watcher killed the process. The result is available until the watch is canceled.
   */
  isOver({ token }: ProcessIdentity): boolean {
    return [...this.#watched].some(({ identity, isOver }) => isOver && identity.token === token);
  }

  #poll(): void {
    this.#timer = null;
    if (this.#watched.size === 0) return;
    const usage = usageOf(new Set([...this.#watched].map(({ identity }) => identity.pid)));
    for (const entry of this.#watched) {
      if ((usage.get(entry.identity.pid)?.ownBytes ?? 0) <= entry.bytesMax) continue;
      entry.check ??= this.#killIfOver(entry)
        .catch(() => {
          // The signal failed, and the next poll tries again.
        })
        .finally(() => delete entry.check);
    }
    this.#timer = this.#clock.setTimeout(() => this.#poll(), POLL_MS);
  }

  async #killIfOver(entry: Watched): Promise<void> {
    const isOver = async () => (await distinctBytesOf(entry.identity.pid)) > entry.bytesMax;
    // A child that exits during a measurement leaves its share to the others, and so counts twice.
    if (!(await isOver()) || !(await isOver()) || !this.#watched.has(entry)) return;
    entry.isOver = true;
    signalGroup(entry.identity, 'SIGKILL');
  }
}

// Wrapper commands: they apply an instance's mark, limits, sandbox and user before its program
// starts.

/**
 * A shell script that joins a cgroup before anything else starts, mounts the app's volume, and
 * execs the next program. A step is skipped if its argument is empty.
 */
const PREPARE =
  '[ -z "$0" ] || { echo 0 >"$0"; } 2>/dev/null; { [ -z "$1" ] || mount --bind "$1" "$2"; } && ' +
  'shift 2 && unset PWD && exec "$@"';

/**
 * The start of the script that restores the environment. It runs with only the app's privileges.
 */
const RESTORE_ENV = 'unset PWD PATH; export ';

interface Tools {
  /** The path of prlimit, which sets the instance's process mark, or null if it is unavailable. */
  readonly prlimit: string | null;
  /** Null if cgroups are unavailable. */
  readonly groups: ControlGroups | null;
  readonly pool?: WorkerPool | undefined;
}

/** The command that `launch` executes. */
interface LaunchCommand extends CommandLine {
  /** The wrapper programs that run before the target program. */
  readonly tools: readonly string[];
  /**
   * Whether the sandbox starts the target program as a descendant instead of executing it in place.
   */
  readonly isSandboxed: boolean;
  /** The directories on the app's PATH that its sandbox does not show. */
  readonly invisible: readonly string[];
}

/** Whether the command line belongs to a wrapper shell that has not yet executed the program. */
const isPreparing = (commandLine: string): boolean =>
  commandLine.includes(PREPARE) || commandLine.includes(RESTORE_ENV);

/** See process-errors.ts for the errors. */
export async function commandLineOf(
  spec: ProcessSpec,
  tools: Tools,
  network: OpenNetwork | null = null,
): Promise<LaunchCommand> {
  refuseNul(spec);
  if (spec.confinement?.image) return imageCommandOf(spec, spec.confinement.image, tools, network);
  const { instance, cwd, confinement, onRuntimeDeath } = spec;
  // A shell passes the variables on, and it would drop these.
  const dotted = Object.keys(spec.env).find((name) => /[.-]/.test(name));
  if (dotted !== undefined)
    throw processError(
      'MESH_ERR_PROCESS_SPAWN_FAILED',
      `Starting ${instance} failed: only an image can have a variable with a dot or a hyphen, such as ${dotted}.`,
      { hint: `Remove it with: mesh env rm ${spec.env['MESH_APP']} ${dotted}` },
    );
  const sandbox = confinement === undefined ? undefined : await findSandbox();
  const { bwrap = null, canMount = false } = sandbox ?? {};
  const isSandboxed = bwrap !== null && confinement !== undefined;
  const app = spec.env['MESH_APP'] ?? instance;
  const ofMesh = isSandboxed ? pathOfMesh() : null;
  const { file, programs } =
    findServerProgram(spec, ofMesh) ??
    (await inspect(app, 'program', [spec, ofMesh], { pool: tools.pool }));
  const refused = programs?.refused;
  if (refused?.program !== undefined)
    throw processError(
      'MESH_ERR_PROCESS_NOT_EXECUTABLE',
      `Starting ${instance} failed: ${spec.command} is in ${refused.program}, which apps cannot see. ${visibilityHint(refused.program)}`,
      { details: { instance, command: spec.command } },
    );
  const steps: (readonly [string, ...string[]])[] = [[file, ...spec.args]];
  const user = confinement?.user ?? null;
  const given = { ...spec.env, MESH_TOKEN: spec.token };
  const { env, back } = isSandboxed || user !== null ? hide(given) : { env: given, back: null };
  if (back !== null) steps.unshift([isSandboxed ? toolInside('sh') : shell(), '-c', back, 'sh']);
  const diesWithParent = onRuntimeDeath === 'kill';
  const privileges = [
    ...userFlags(user),
    ...(diesWithParent && !isSandboxed ? ['--pdeathsig', 'KILL'] : []),
  ];
  const setpriv = privileges.length > 0 ? resolveSetpriv(instance) : null;
  if (isSandboxed && sandbox && programs) {
    // Start a new session, as for an unsandboxed process.
    if (!spec.isAttached) steps.unshift([toolInside('setsid')]);
    const options = { cwd, programs, diesWithParent };
    steps.unshift(...sandboxSteps({ ...sandbox, bwrap }, confinement, options));
  } else if (setpriv !== null) steps.unshift([setpriv, ...privileges, '--']);
  steps.unshift(...preparing(spec, { isSandboxed, canMount }, groupOf(spec, tools)));
  steps.unshift(...(network?.enter(cwd) ?? []));
  if (tools.prlimit !== null) steps.unshift([tools.prlimit, `--locks=${markOf(spec)}`, '--']);
  const [first = file, ...args] = steps.flat();
  const names = steps.slice(0, -1).map(([tool]) => tool);
  return { file: first, args, env, cwd, tools: names, isSandboxed, invisible: refused?.path ?? [] };
}

/** The app's environment is in runc's settings, so it cannot affect the wrapper tools. */
async function imageCommandOf(
  spec: ProcessSpec,
  image: InstanceImage,
  tools: Tools,
  network: OpenNetwork | null,
): Promise<LaunchCommand> {
  const {
    cwd,
    token: MESH_TOKEN,
    env: { MESH_HOME_ID = '' },
  } = spec;
  const [file = '', ...args] = [
    tools.prlimit === null ? [] : [tools.prlimit, `--locks=${markOf(spec)}`, '--'],
    network?.enter(cwd).flat() ?? [],
    [shell(), '-c', PREPARE, groupOf(spec, tools), '', ''],
    await imageSteps(spec, image, tools.pool),
  ].flat();
  const env = { PATH: process.env['PATH'] ?? '', MESH_HOME_ID, MESH_TOKEN };
  return { file, args, env, cwd, tools: [shell()], isSandboxed: true, invisible: [] };
}

const markOf = ({ env, token }: ProcessSpec): string => markText(env['MESH_HOME_ID'] ?? '', token);

const shell = (): string => programOnPath('sh') ?? 'sh';

/**
 * Renames the app's environment variables and returns a script that restores them. Otherwise
 * variables such as LD_PRELOAD and PATH would let the app run code in the wrapper tools, with the
 * runtime's privileges and outside the sandbox.
 */
function hide(given: Readonly<Record<string, string>>): {
  readonly env: Readonly<Record<string, string>>;
  readonly back: string;
} {
  const { MESH_HOME_ID = '', MESH_TOKEN = '', ...others } = given;
  const names = Object.keys(others);
  const hidden = names.map((_, index) => `MESH_${index}`);
  const exports = names.map((name, index) => `${name}="$${hidden[index]}"`);
  const values = Object.values(others).map((value, index) => [hidden[index], value]);
  return {
    env: {
      PATH: process.env['PATH'] ?? '',
      MESH_HOME_ID,
      MESH_TOKEN,
      ...Object.fromEntries(values),
    },
    back: `${RESTORE_ENV}${exports.join(' ')}; unset ${hidden.join(' ')}; exec "$@"`,
  };
}

function preparing(
  { confinement }: ProcessSpec,
  { isSandboxed, canMount }: { readonly isSandboxed: boolean; readonly canMount: boolean },
  group: string,
): (readonly [string, ...string[]])[] {
  const data = confinement?.data ?? null;
  const hosts = confinement?.hosts;
  const passwd = canMount && existsSync('/etc/passwd') ? (confinement?.passwd ?? null) : null;
  const wanted = [
    ...(data === null || data.from === data.to
      ? []
      : [data.to, ...(data.aliases ?? [])].map((to) => [data.from, to])),
    ...(hosts !== undefined && existsSync(hosts) ? [[hosts, '/etc/hosts']] : []),
    ...(passwd === null ? [] : [[passwd, '/etc/passwd']]),
  ];
  const [first, ...more] = isSandboxed ? [] : wanted;
  const prepare = [shell(), '-c', PREPARE, group, ...(first ?? ['', ''])] as const;
  if (first === undefined) return group === '' ? [] : [prepare];
  return [
    // Slave propagation makes disks that are mounted later visible too.
    [programOnPath('unshare') ?? 'unshare', '--mount', '--propagation', 'slave', '--'],
    prepare,
    ...more.map((mountArgs) => [shell(), '-c', PREPARE, '', ...mountArgs] as const),
  ];
}

function groupOf({ token, limits = {} }: ProcessSpec, { groups }: Tools): string {
  try {
    return groups?.create(token, limits) ?? '';
  } catch {
    // Run without a cgroup. MemoryWatch then enforces the memory limit.
    return '';
  }
}

function refuseNul(spec: ProcessSpec): void {
  const texts = [spec.command, spec.cwd, ...spec.args, ...Object.entries(spec.env).flat()];
  if (!texts.some((text) => text.includes('\0'))) return;
  throw processError(
    'MESH_ERR_PROCESS_ARGUMENTS_REFUSED',
    `Starting ${spec.instance} failed: its arguments or environment contain a NUL character.`,
    { details: { instance: spec.instance } },
  );
}

/**
 * Searches the runtime's PATH rather than the app's, because setpriv runs on behalf of the runtime.
 */
function resolveSetpriv(instance: string): string {
  try {
    const path = process.env['PATH'];
    return resolveProgram({ instance, command: 'setpriv', path, cwd: '/' });
  } catch (cause) {
    throw processError(
      'MESH_ERR_PROCESS_SETPRIV_MISSING',
      `Starting ${instance} failed: setpriv is not installed. It is required to run an app as another user, or to stop it when the runtime exits.`,
      { cause, details: { instance } },
    );
  }
}
