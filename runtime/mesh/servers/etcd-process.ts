/** etcd as a process of this machine: it outlives the mesh as instances do, and is found again. */
import { execFile } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, statSync, truncateSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { randomBytes } from 'node:crypto';
import type { Processes } from '../../../actors/workload/ports/process.ts';
import type { ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { orGone } from '../../workload/process/proc.ts';
import { portHolder } from '../../workload/process/tcp-listeners.ts';
import { revokeMachines, type RemovedMachine } from './ca.ts';
import { machineError } from './errors.ts';
import { freeBytesIn } from './heartbeats.ts';
import { ETCD_PEER_PORT, ETCD_PORT, urlOf, type MachineIdentity } from './machine-identity.ts';

const RESTART_MS = 1_000;
const RESTART_MS_MAX = 10_000;
/** One that has run for so long had started well. */
const STARTED_MS = 10_000;
/** A new one has written its first data by then, on a busy machine. */
const FIRST_DATA_MS = 30_000;
/** Starts in a row after which it counts as down. */
const FAILURES_MAX = 3;
/** With less it would end at once, and might damage what it has. */
const FREE_BYTES_MIN = 4 * 1024 * 1024;
/** How etcd ends over data that it cannot use. */
const DAMAGED =
  /^(?:panic:|.*"level":"(?:fatal|panic)").*(?:\bwal\b|walpb|snap|corrupt|crc|bolt|invalid database|tocommit|page \d|already been bootstrapped)|permanently removed|data-dir used by this member must be removed/im;
const NOT_THE_DATA = /no space left|address already in use|permission denied|read-only/i;
const STOP_TIMEOUT_MS = 5_000;
const LOG_BYTES_MAX = 8 * 1024 * 1024;
const LOG_LOOK_MS = 60_000;
/** Certificates that etcd refuses. */
const REVOKED = 'revoked.crl';

export interface EtcdStart {
  /** `name=https://address:port`, of all members. */
  readonly members: readonly string[];
  readonly isNew: boolean;
  /** Its other members are gone for good, and it is to go on without them. */
  readonly isLast?: boolean;
}

export const peerUrlOf = (address: string): string => urlOf(address, ETCD_PEER_PORT);
const etcdUrlOf = (address: string): string => urlOf(address, ETCD_PORT);

/** MESH_ERR_MACHINE_STORE where it is missing or too old. */
export async function findEtcd(): Promise<{ program: string; version: string }> {
  const program = programOnPath('etcd');
  if (program === null || program === undefined)
    throw machineError(
      'MESH_ERR_MACHINE_STORE',
      'Several machines need etcd, and it is not installed.',
    );
  const { stdout } = await promisify(execFile)(program, ['--version'], { timeout: 10_000 });
  const version = /etcd Version: (\S+)/.exec(stdout)?.[1] ?? '';
  refuseOldEtcd(program, version);
  return { program, version };
}

function isAtLeast(version: string, minorOf3: number): boolean {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major > 3 || (major === 3 && minor >= minorOf3);
}

/** MESH_ERR_MACHINE_STORE below 3.4, which has no JSON gateway of version 3 and no learners. */
export function refuseOldEtcd(where: string, version: string): void {
  if (isAtLeast(version, 4)) return;
  throw machineError(
    'MESH_ERR_MACHINE_STORE',
    `${where} is etcd ${version || 'of an unknown version'}, and 3.4 is the oldest that can be used.`,
  );
}

export function argumentsOf(
  identity: MachineIdentity,
  { members, isNew, isLast = false }: EtcdStart,
  version: string,
): string[] {
  const { name, address, mesh } = identity.settings;
  const file = (of: string): string => join(identity.folder, of);
  const [client, peer] = [etcdUrlOf(address), peerUrlOf(address)];
  const flags = {
    name,
    'data-dir': file('etcd'),
    'listen-client-urls': etcdUrlOf(identity.listen),
    'advertise-client-urls': client,
    'listen-peer-urls': peerUrlOf(identity.listen),
    'initial-advertise-peer-urls': peer,
    'initial-cluster': members.join(),
    'initial-cluster-state': isNew ? 'new' : 'existing',
    'initial-cluster-token': mesh,
    'force-new-cluster': String(isLast),
    'client-cert-auth': 'true',
    // Read for each connection.
    'client-crl-file': file(REVOKED),
    'peer-crl-file': file(REVOKED),
    'trusted-ca-file': file('ca.crt'),
    'cert-file': file('machine.crt'),
    'key-file': file('machine.key'),
    'peer-client-cert-auth': 'true',
    'peer-trusted-ca-file': file('ca.crt'),
    'peer-cert-file': file('machine.crt'),
    'peer-key-file': file('machine.key'),
    // Off by default in 3.4, where a member that comes back makes the others elect anew.
    'pre-vote': 'true',
    // 3.7 has no experimental flags, 3.5 no feature gates.
    ...(isAtLeast(version, 6)
      ? { 'feature-gates': 'InitialCorruptCheck=true' }
      : { 'experimental-initial-corrupt-check': 'true' }),
    'max-txn-ops': '20000',
    'max-request-bytes': '8388608',
    'auto-compaction-mode': 'revision',
    'auto-compaction-retention': '100000',
    'quota-backend-bytes': '2147483648',
    logger: 'zap',
    'log-level': 'warn',
  };
  return Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
}

/** Starts etcd, or finds the one that runs, and starts it again whenever it ends. */
export class EtcdProcess {
  readonly #identity: MachineIdentity;
  readonly #processes: Processes;
  readonly #warn: (about: string, error: unknown) => void;
  #start: EtcdStart = { members: [], isNew: false };
  #process: ProcessIdentity | undefined;
  /** What the list on the disk was made of. */
  #revoked = '';
  #unwatch: () => void = () => {};
  #timer: NodeJS.Timeout | undefined;
  #logTimer: NodeJS.Timeout | undefined;
  /** Whether it is to run. */
  #isWanted = false;
  #spawning: Promise<void> = Promise.resolve();
  #isRecorded = true;
  #wantedMs = 0;
  #startedMs = 0;
  /** Where the log of the last start begins. */
  #logFrom = 0;
  /** Starts in a row that ended soon, and how many of the last ones ended over its data. */
  #failures = 0;
  #damages = 0;

  constructor(
    identity: MachineIdentity,
    processes: Processes,
    warn: (about: string, error: unknown) => void,
  ) {
    this.#identity = identity;
    this.#processes = processes;
    this.#warn = warn;
  }

  get isRunning(): boolean {
    return this.#isWanted;
  }

  /** It is to run, and does not. */
  get isDown(): boolean {
    const hasStarted =
      this.#process !== undefined && performance.now() - this.#startedMs > STARTED_MS / 4;
    return this.#isWanted && this.#failures >= FAILURES_MAX && !hasStarted;
  }

  /** It has no data, or none that it can use. One that was just started for the first time has none yet. */
  get hasLostData(): boolean {
    if (this.#damages >= FAILURES_MAX) return true;
    const isNew = this.#isWanted && performance.now() - this.#wantedMs < FIRST_DATA_MS;
    return !this.hasData && !isNew;
  }

  /** It has been a member before. */
  get hasData(): boolean {
    const folder = join(this.#data, 'member', 'wal');
    return existsSync(folder) && readdirSync(folder).some((file) => file.endsWith('.wal'));
  }

  get #data(): string {
    return join(this.#identity.folder, 'etcd');
  }

  get #log(): string {
    return join(this.#identity.folder, 'etcd.log');
  }

  get #file(): string {
    return join(this.#identity.folder, 'etcd.json');
  }

  /** Finds the one that a runtime before has left. */
  async adopt(): Promise<void> {
    if (this.#process !== undefined || !existsSync(this.#file)) return;
    const known = JSON.parse(readFileSync(this.#file, 'utf8')) as ProcessIdentity;
    if (await this.#processes.isAlive(known)) this.#follow(known);
  }

  /** MESH_ERR_MACHINE_STORE. */
  async start(start: EtcdStart): Promise<void> {
    this.#start = start;
    await this.adopt();
    if (start.isLast === true) await this.stop();
    [this.#isWanted, this.#wantedMs] = [true, performance.now()];
    if (this.#process === undefined) await (this.#spawning = this.#spawn());
    // Once is enough: without its data it must not begin a second cluster.
    this.#start = { ...start, isNew: false, isLast: false };
    clearInterval(this.#logTimer);
    this.#logTimer = setInterval(() => {
      this.#limitLog();
      void this.#record();
    }, LOG_LOOK_MS).unref();
  }

  /** Refuses the certificates of machines that were removed. */
  async revoke(removed: readonly RemovedMachine[]): Promise<void> {
    const { authority, folder } = this.#identity;
    const revoked = JSON.stringify(removed);
    if (authority === undefined || revoked === this.#revoked) return;
    const list = revokeMachines(authority, removed, Date.now());
    await writeFileAtomic(join(folder, REVOKED), list, { mode: 0o600 });
    this.#revoked = revoked;
  }

  async #spawn(): Promise<void> {
    const { folder } = this.#identity;
    const { program, version } = await findEtcd();
    this.#limitLog();
    this.#startedMs = performance.now();
    if ((freeBytesIn([folder]) ?? Infinity) < FREE_BYTES_MIN && this.#start.isLast !== true)
      return this.#restart('it waits for room on the disk');
    if (!existsSync(join(folder, REVOKED))) await this.revoke([]);
    this.#endUnrecorded();
    this.#logFrom = statSync(this.#log, { throwIfNoEntry: false })?.size ?? 0;
    const identity = await this.#processes.spawn({
      instance: 'etcd',
      command: program,
      args: argumentsOf(this.#identity, this.#start, version),
      env: { PATH: '/usr/local/bin:/usr/bin:/bin', ETCD_UNSUPPORTED_ARCH: process.arch },
      cwd: folder,
      token: randomBytes(16).toString('hex'),
      logPath: this.#log,
      onRuntimeDeath: 'keep',
    });
    this.#follow(identity);
    this.#isRecorded = false;
    await this.#record();
  }

  /** On a full disk it runs all the same; this is tried again. */
  async #record(): Promise<void> {
    if (this.#isRecorded || this.#process === undefined) return;
    const text = JSON.stringify(this.#process);
    try {
      await writeFileAtomic(this.#file, text, { mode: 0o600 });
      this.#isRecorded = true;
    } catch (error) {
      this.#warn('writing down the process of etcd', error);
    }
  }

  /** One that a runtime before could not write down has the ports and the data. */
  #endUnrecorded(): void {
    const holder = portHolder(this.#identity.listen, ETCD_PEER_PORT);
    if (holder === null) return;
    const line = orGone(() => readFileSync(`/proc/${holder.pid}/cmdline`, 'utf8')) ?? '';
    if (line.split('\0').includes(`--data-dir=${this.#data}`))
      orGone(() => process.kill(holder.pid, 'SIGKILL'));
  }

  #follow(identity: ProcessIdentity): void {
    this.#process = identity;
    this.#unwatch = this.#processes.watchExit(identity, ({ exitCode, signal }) => {
      this.#process = undefined;
      const said = orGone(() => readFileSync(this.#log).toString('utf8', this.#logFrom)) ?? '';
      const isDamaged = signal !== 'SIGKILL' && DAMAGED.test(said) && !NOT_THE_DATA.test(said);
      this.#damages = isDamaged ? this.#damages + 1 : 0;
      this.#restart(`it ended with ${exitCode ?? signal ?? 'no word'}; see ${this.#log}`);
    });
  }

  #restart(why: unknown): void {
    if (!this.#isWanted) return;
    if (performance.now() - this.#startedMs > STARTED_MS) this.#failures = 0;
    if (this.#failures < FAILURES_MAX) this.#warn('etcd', why);
    const waitMs = Math.min(RESTART_MS_MAX, RESTART_MS * 2 ** this.#failures++);
    this.#timer = setTimeout(() => {
      this.#startedMs = performance.now();
      this.#spawning = this.#spawn().catch((error: unknown) => this.#restart(error));
    }, waitMs);
  }

  /** It appends, so what is cut off is the old part of the file, all at once. */
  #limitLog(): void {
    const size = statSync(this.#log, { throwIfNoEntry: false })?.size ?? 0;
    if (size > LOG_BYTES_MAX) truncateSync(this.#log);
  }

  /** Leaves it running, for a mesh that comes next. */
  detach(): void {
    this.#isWanted = false;
    clearTimeout(this.#timer);
    clearInterval(this.#logTimer);
    this.#unwatch();
  }

  /** For good, with its data. */
  async remove(): Promise<void> {
    await this.adopt();
    await this.stop();
    [this.#failures, this.#damages] = [0, 0];
    await rm(this.#data, { recursive: true, force: true });
    await rm(this.#file, { force: true });
  }

  /** As `remove`, where no other machine has a copy: what is left of its data stays in `etcd.damaged`. */
  async setAside(): Promise<void> {
    await this.adopt();
    await this.stop();
    if (existsSync(this.#data)) {
      await rm(`${this.#data}.damaged`, { recursive: true, force: true });
      await rename(this.#data, `${this.#data}.damaged`);
    }
    await this.remove();
  }

  async stop(): Promise<void> {
    this.detach();
    // Its caller is told why it failed.
    await this.#spawning.catch(() => {});
    this.detach();
    const identity = this.#process;
    if (identity === undefined) return;
    const ended = new Promise<void>((resolve) => {
      this.#processes.watchExit(identity, () => resolve());
    });
    await this.#processes.signal(identity, 'SIGTERM');
    const timer = setTimeout(
      () => void this.#processes.signal(identity, 'SIGKILL'),
      STOP_TIMEOUT_MS,
    );
    await ended;
    clearTimeout(timer);
    this.#process = undefined;
  }
}
