/** This server's etcd process and its files. Like an instance, etcd outlives the runtime and is adopted by the next one. */
import { existsSync, readFileSync, readdirSync, statSync, truncateSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { randomBytes } from 'node:crypto';
import type { EtcdPort } from '../../../actors/servers/etcd.actor.ts';
import type { Processes } from '../../../actors/workload/ports/process.ts';
import { withTimeout, type Clock } from '../../../machines/kernel/clock.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { EtcdExit, EtcdHealth, EtcdLaunch } from '../../../machines/servers/etcd.machine.ts';
import type { ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { execute } from '../../system/execute.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { orNull } from '../../workload/process/proc.ts';
import { portHolder } from '../../workload/process/tcp-listeners.ts';
import { revokeServers, type RemovedServer } from './ca.ts';
import { serverError } from './errors.ts';
import { freeBytesIn } from './heartbeats.ts';
import { ETCD_PEER_PORT, ETCD_PORT, urlOf, type ServerIdentity } from './server-identity.ts';

/** How long a new member may take to write its first data on a busy server. */
const FIRST_DATA_MS = 30_000;
/** With less free space, etcd would exit immediately and might corrupt its data. */
const FREE_BYTES_MIN = 4 * 1024 * 1024;
/** Matches the log output of an etcd that exits because its data is unusable. */
const DAMAGED =
  /^(?:panic:|.*"level":"(?:fatal|panic)").*(?:\bwal\b|walpb|snap|corrupt|crc|bolt|invalid database|tocommit|page \d|already been bootstrapped)|permanently removed|data-dir used by this member must be removed/im;
const NOT_THE_DATA = /no space left|address already in use|permission denied|read-only/i;
/** How long etcd gets to exit after each signal. */
const STOP_SIGNALS = [
  ['SIGTERM', 5_000],
  ['SIGKILL', 30_000],
] as const;
const LOG_BYTES_MAX = 8 * 1024 * 1024;
/** The certificate revocation list that etcd checks. */
const REVOKED = 'revoked.crl';

export interface EtcdStart {
  /** All members, as `name=https://address:port`. */
  readonly members: readonly string[];
  readonly isNew: boolean;
  /** The other members are permanently gone, so this one forms a new cluster from its data. */
  readonly isLast?: boolean;
}

export const peerUrlOf = (address: string): string => urlOf(address, ETCD_PEER_PORT);
const etcdUrlOf = (address: string): string => urlOf(address, ETCD_PORT);

/** Locates the etcd binary. Throws MESH_ERR_MACHINE_STORE if it is missing or too old. */
export async function findEtcd(): Promise<{ program: string; version: string }> {
  const program = programOnPath('etcd');
  if (program === null || program === undefined)
    throw serverError(
      'MESH_ERR_MACHINE_STORE',
      'A multi-server mesh requires etcd, which is not installed.',
    );
  const { stdout } = await execute(program, ['--version'], { timeout: 10_000 });
  const version = /etcd Version: (\S+)/.exec(stdout)?.[1] ?? '';
  refuseOldEtcd(program, version);
  return { program, version };
}

function isAtLeast(version: string, minorOf3: number): boolean {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major > 3 || (major === 3 && minor >= minorOf3);
}

/**
 * Throws MESH_ERR_MACHINE_STORE for versions before 3.4, which lack the v3 JSON gateway and
 * learners.
 */
export function refuseOldEtcd(where: string, version: string): void {
  if (isAtLeast(version, 4)) return;
  throw serverError(
    'MESH_ERR_MACHINE_STORE',
    `${where} is etcd ${version || 'of an unknown version'}, but 3.4 or newer is required.`,
  );
}

export function argumentsOf(
  identity: ServerIdentity,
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
    // etcd rereads the list for each connection.
    'client-crl-file': file(REVOKED),
    'peer-crl-file': file(REVOKED),
    'trusted-ca-file': file('ca.crt'),
    'cert-file': file('machine.crt'),
    'key-file': file('machine.key'),
    'peer-client-cert-auth': 'true',
    'peer-trusted-ca-file': file('ca.crt'),
    'peer-cert-file': file('machine.crt'),
    'peer-key-file': file('machine.key'),
    // Off by default in 3.4, where a returning member would force a new election.
    'pre-vote': 'true',
    // 3.7 has no experimental flags, and 3.5 has no feature gates.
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

export interface EtcdProcessParts {
  readonly identity: ServerIdentity;
  readonly processes: Processes;
  readonly clock: Clock;
  readonly warn: (about: string, error: unknown) => void;
}

/** Starts, adopts and stops etcd, one operation at a time. Restarts are left to the `etcd` actor. */
export class EtcdProcess implements EtcdPort {
  readonly #identity: ServerIdentity;
  readonly #parts: EtcdProcessParts;
  readonly #inTurn = serialize();
  readonly #listeners = new Set<(isWanted: boolean) => void>();
  /** How to start etcd, and since when it should be running. Undefined if it should not run. */
  #wanted: { start: EtcdStart; readonly sinceMs: number } | undefined;
  /** The latest process, which may have exited. `logFrom` is where its output begins in the log. */
  #latest: { readonly process: ProcessIdentity; logFrom: number; isRecorded: boolean } | undefined;
  #health: EtcdHealth = { isDown: false, isDamaged: false };
  /** The input from which the revocation list on disk was built. */
  #revoked = '';

  constructor(parts: EtcdProcessParts) {
    this.#identity = parts.identity;
    this.#parts = parts;
  }

  get isWanted(): boolean {
    return this.#wanted !== undefined;
  }

  /** True if etcd should be running but keeps failing. */
  get isDown(): boolean {
    return this.isWanted && this.#health.isDown;
  }

  /**
   * True if etcd has no usable data. A member that has only just started for the first time has not
   * lost any.
   */
  get hasLostData(): boolean {
    if (this.#health.isDamaged) return true;
    const wantedForMs = this.#parts.clock.monotonicNow() - (this.#wanted?.sinceMs ?? -Infinity);
    return !this.hasData && wantedForMs >= FIRST_DATA_MS;
  }

  /** True if this server has been a member before. */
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

  /**
   * Starts or adopts etcd, and tells the actor to keep it running. Rejects with
   * MESH_ERR_MACHINE_STORE.
   */
  async start(start: EtcdStart): Promise<void> {
    if (start.isLast === true) await this.stop();
    this.#wanted = { start, sinceMs: this.#parts.clock.monotonicNow() };
    await this.launch().finally(() => this.#notify());
  }

  launch(): Promise<EtcdLaunch> {
    return this.#inTurn(async () => {
      const wanted = this.#wanted;
      if (wanted === undefined) return 'declined';
      const result = (await this.#findRunning()) ? 'running' : await this.#spawn(wanted.start);
      // These apply only once: if etcd loses its data, it must not found a second cluster.
      if (result === 'running') wanted.start = { ...wanted.start, isNew: false, isLast: false };
      return result;
    });
  }

  watchWanted(listener: (isWanted: boolean) => void): () => void {
    this.#listeners.add(listener);
    listener(this.isWanted);
    return () => this.#listeners.delete(listener);
  }

  #notify(): void {
    for (const listener of this.#listeners) listener(this.isWanted);
  }

  watchExit(listener: (exit: EtcdExit) => void): () => void {
    const latest = this.#latest;
    if (latest === undefined) {
      listener({ message: 'etcd has not been started.', isDamaged: false });
      return () => undefined;
    }
    return this.#parts.processes.watchExit(latest.process, ({ exitCode, signal }) => {
      const output = orNull(() => readFileSync(this.#log).toString('utf8', latest.logFrom)) ?? '';
      listener({
        message: `etcd exited with ${exitCode ?? signal ?? 'an unknown status'}; see ${this.#log}`,
        isDamaged: signal !== 'SIGKILL' && DAMAGED.test(output) && !NOT_THE_DATA.test(output),
      });
    });
  }

  setHealth(health: EtcdHealth): void {
    this.#health = health;
  }

  /** Limits the size of the log, and records the process if that failed earlier. */
  maintainFiles(): Promise<void> {
    return this.#inTurn(async () => {
      this.#limitLog();
      await this.#record();
    });
  }

  /** Revokes the certificates of removed servers. */
  async revoke(removed: readonly RemovedServer[]): Promise<void> {
    const { authority, folder } = this.#identity;
    const revoked = JSON.stringify(removed);
    if (authority === undefined || revoked === this.#revoked) return;
    const list = revokeServers(authority, removed, Date.now());
    await writeFileAtomic(join(folder, REVOKED), list, { mode: 0o600 });
    this.#revoked = revoked;
  }

  /** The running process, which an earlier runtime may have started. */
  async #findRunning(): Promise<ProcessIdentity | undefined> {
    if (this.#latest === undefined && existsSync(this.#file)) {
      const recorded = JSON.parse(readFileSync(this.#file, 'utf8')) as ProcessIdentity;
      this.#latest = { process: recorded, logFrom: 0, isRecorded: true };
    }
    const known = this.#latest?.process;
    return known && (await this.#parts.processes.isAlive(known)) ? known : undefined;
  }

  async #spawn(start: EtcdStart): Promise<EtcdLaunch> {
    const { folder } = this.#identity;
    const { program, version } = await findEtcd();
    this.#limitLog();
    if ((freeBytesIn([folder]) ?? Infinity) < FREE_BYTES_MIN && start.isLast !== true)
      return 'diskFull';
    if (!existsSync(join(folder, REVOKED))) await this.revoke([]);
    if (!this.isWanted) return 'declined';
    this.#killUnrecorded();
    const logFrom = statSync(this.#log, { throwIfNoEntry: false })?.size ?? 0;
    const spawned = await this.#parts.processes.spawn({
      instance: 'etcd',
      command: program,
      args: argumentsOf(this.#identity, start, version),
      env: { PATH: '/usr/local/bin:/usr/bin:/bin', ETCD_UNSUPPORTED_ARCH: process.arch },
      cwd: folder,
      token: randomBytes(16).toString('hex'),
      logPath: this.#log,
      onRuntimeDeath: 'keep',
    });
    this.#latest = { process: spawned, logFrom, isRecorded: false };
    await this.#record();
    return 'running';
  }

  /**
   * Records the process on disk. If the disk is full, etcd keeps running and this is retried later.
   */
  async #record(): Promise<void> {
    const latest = this.#latest;
    if (latest === undefined || latest.isRecorded) return;
    try {
      await writeFileAtomic(this.#file, JSON.stringify(latest.process), { mode: 0o600 });
      latest.isRecorded = true;
    } catch (error) {
      this.#parts.warn('recording the etcd process', error);
    }
  }

  /**
   * Kills an etcd that a previous runtime failed to record, because it still holds the ports and
   * the data.
   */
  #killUnrecorded(): void {
    const owner = portHolder(this.#identity.listen, ETCD_PEER_PORT);
    if (owner === null) return;
    const line = orNull(() => readFileSync(`/proc/${owner.pid}/cmdline`, 'utf8')) ?? '';
    if (line.split('\0').includes(`--data-dir=${this.#data}`))
      orNull(() => process.kill(owner.pid, 'SIGKILL'));
  }

  /** etcd appends to its log, so the file can be emptied while it runs. */
  #limitLog(): void {
    const size = statSync(this.#log, { throwIfNoEntry: false })?.size ?? 0;
    if (size <= LOG_BYTES_MAX) return;
    truncateSync(this.#log);
    if (this.#latest) this.#latest.logFrom = 0;
  }

  /** Leaves etcd running, but prevents restarts. Resolves when a start that is in progress has been recorded. */
  detach(): Promise<void> {
    this.#wanted = undefined;
    this.#notify();
    return this.#inTurn.idle();
  }

  /** Stops etcd and keeps its data. Rejects with MESH_ERR_MACHINE_STORE if it does not exit. */
  stop(): Promise<void> {
    return this.#stopThen(async () => undefined);
  }

  /** Stops etcd and deletes its data. */
  remove(): Promise<void> {
    return this.#stopThen(() => this.#delete());
  }

  /**
   * Like `remove`, but quarantines the data as `etcd.damaged` because no other server has a copy.
   */
  quarantine(): Promise<void> {
    return this.#stopThen(async () => {
      if (existsSync(this.#data)) {
        await rm(`${this.#data}.damaged`, { recursive: true, force: true });
        await rename(this.#data, `${this.#data}.damaged`);
      }
      await this.#delete();
    });
  }

  async #delete(): Promise<void> {
    await rm(this.#data, { recursive: true, force: true });
    await rm(this.#file, { force: true });
    this.#latest = undefined;
    // The health status referred to the old data, and the actor may be down right now.
    this.#health = { isDown: false, isDamaged: false };
  }

  /** Stops etcd and runs `next`, with no start possible in between. */
  #stopThen(next: () => Promise<void>): Promise<void> {
    void this.detach();
    return this.#inTurn(async () => {
      const running = await this.#findRunning();
      if (running) await this.#terminate(running);
      await next();
    });
  }

  async #terminate(running: ProcessIdentity): Promise<void> {
    const { processes, clock } = this.#parts;
    const exited = Promise.withResolvers<unknown>();
    const unwatch = processes.watchExit(running, exited.resolve);
    try {
      for (const [signal, timeoutMs] of STOP_SIGNALS) {
        await processes.signal(running, signal);
        if (await withTimeout(clock, timeoutMs, exited.promise)) return;
      }
    } finally {
      unwatch();
    }
    throw serverError(
      'MESH_ERR_MACHINE_STORE',
      `etcd (pid ${running.pid}) did not exit after SIGKILL.`,
    );
  }
}
