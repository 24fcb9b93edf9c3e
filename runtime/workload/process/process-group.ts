/**
 * Finds and kills the processes of an instance. A group or session id cannot be reused while any
 * member is alive, but the pid of a dead leader can, so the target's identity is verified before
 * every signal.
 */
import { readFileSync } from 'node:fs';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { signalForContainer } from '../image/first-process.ts';
import { forwardsOf } from './own-network.ts';
import {
  isRunning,
  listPids,
  orNull,
  readBootId,
  readEnvironment,
  readStat,
  type ProcStat,
} from './proc.ts';
import { homeMark, readMark, tokenMark, type ProcessMark } from './process-mark.ts';
import { childrenOf, isSandbox } from './sandbox.ts';

/** The interval between checks for processes that remain after SIGKILL. */
const REAP_PAUSE_MS = 5;
/** How many processes are scanned before yielding to the event loop. */
const SCAN_BATCH = 64;
/** The maximum time between creating an instance's network namespace and starting its program. */
const NETWORK_LEAD_TICKS = 3_000;

const tokenOf = (pid: number): string | undefined => readEnvironment(pid)?.get('MESH_TOKEN');

/**
 * Returns the process if it is running and matches the identity. A program may overwrite its
 * environment in memory (setproctitle), so a missing token proves nothing, but a different token
 * rules the process out.
 */
export function confirm(identity: ProcessIdentity): ProcStat | null {
  if (identity.bootId !== readBootId()) return null;
  const stat = readStat(identity.pid);
  if (stat === null || stat.startTicks !== identity.startTicks || !isRunning(stat)) return null;
  const token = tokenOf(identity.pid);
  return token === undefined || token === identity.token ? stat : null;
}

/**
 * Implements `Processes.signal`. The check and the signal happen in one turn, so a child cannot be
 * reaped and its pid reused in between. Throws MESH_ERR_PROCESS_SIGNAL_FAILED.
 */
export function signalGroup(identity: ProcessIdentity, signal: NodeJS.Signals): boolean {
  const stat = confirm(identity);
  if (stat === null) return false;
  const forContainer = signalForContainer(stat.pid, signal);
  if (forContainer !== null) return send(...forContainer);
  return send(stat.group === stat.pid ? -stat.pid : stat.pid, signal);
}

/** Returns true if the target existed. */
function send(target: number, signal: NodeJS.Signals): boolean {
  try {
    process.kill(target, signal);
    return true;
  } catch (error) {
    if (codeOf(error) === 'ESRCH') return false;
    throw processError(
      'MESH_ERR_PROCESS_SIGNAL_FAILED',
      `Sending ${signal} to ${target < 0 ? 'process group' : 'process'} ${Math.abs(target)} failed.`,
      { cause: error, details: { target, signal } },
    );
  }
}

const nextTurn = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

/**
 * A process found by a scan. Its mark and environment are read lazily and cached for all callers.
 */
class ScannedProcess {
  readonly stat: ProcStat;
  #mark: ProcessMark | null | undefined;
  #owner: { readonly token: string | undefined; readonly homeId: string | undefined } | undefined;

  constructor(stat: ProcStat) {
    this.stat = stat;
  }

  get mark(): ProcessMark | null {
    if (this.#mark === undefined) this.#mark = readMark(this.stat.pid);
    return this.#mark;
  }

  /** The token and home id from the process's environment. */
  get owner() {
    if (this.#owner !== undefined) return this.#owner;
    const environment = readEnvironment(this.stat.pid);
    const [token, homeId] = [environment?.get('MESH_TOKEN'), environment?.get('MESH_HOME_ID')];
    return (this.#owner = { token, homeId });
  }

  /** Whether the process carries the token, or the mark derived from it. */
  belongsTo(token: string, mark: bigint): boolean {
    return token !== '' && (this.mark?.token === mark || this.owner.token === token);
  }
}

const serialized = serialize();
/** The pending scan, until it starts. */
let nextScan: Promise<readonly ScannedProcess[]> | undefined;

/**
 * Scans all processes except this one. The scan starts after the call, and all callers that arrive
 * before it starts share it. Otherwise instances that start or exit together would each read all of
 * /proc.
 */
function scanProcesses(): Promise<readonly ScannedProcess[]> {
  nextScan ??= serialized(async () => {
    await nextTurn();
    nextScan = undefined;
    const seen: ScannedProcess[] = [];
    for (const [at, pid] of listPids().entries()) {
      const stat = pid === process.pid ? null : readStat(pid);
      if (stat !== null && isRunning(stat)) seen.push(new ScannedProcess(stat));
      if (at % SCAN_BATCH === SCAN_BATCH - 1) await nextTurn();
    }
    return seen;
  });
  return nextScan;
}

/**
 * Returns the live members of the leader's session or group, plus descendants that left both but
 * carry its mark or token. `endedAtTicks` is when the leader's exit was observed.
 */
export async function membersOf(
  leader: ProcessIdentity,
  endedAtTicks: number | null,
): Promise<readonly ProcStat[]> {
  if (leader.bootId !== readBootId()) return [];
  const inSession: ProcStat[] = [];
  const escaped: ProcStat[] = [];
  const mark = tokenMark(leader.token);
  let isProven = false;
  for (const seen of await scanProcesses()) {
    const { stat } = seen;
    // Only the network helpers are older than the leader. Skipping older processes avoids reading
    // most environments.
    const olderTicks = leader.startTicks - stat.startTicks;
    if (olderTicks > NETWORK_LEAD_TICKS) continue;
    const hasToken = seen.belongsTo(leader.token, mark);
    if (hasToken && isSandbox(stat.pid)) continue;
    if (olderTicks <= 0 && (stat.session === leader.pid || stat.group === leader.pid)) {
      inSession.push(stat);
      isProven ||= hasToken || (endedAtTicks !== null && stat.startTicks <= endedAtTicks);
    } else if (hasToken) escaped.push(stat);
  }
  const holder = readStat(leader.pid);
  const isReused = holder !== null && holder.startTicks !== leader.startTicks;
  const isPidInUse = holder !== null && !isReused;
  return !isReused && (isPidInUse || isProven) ? [...inSession, ...escaped] : escaped;
}

export interface ReapOptions {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly endedAtTicks: number | null;
}

/** Implements `Processes.reap`. Throws MESH_ERR_PROCESS_GROUP_REMAINS after `timeoutMs`. */
export async function reapGroup(leader: ProcessIdentity, options: ReapOptions): Promise<number> {
  const { clock, timeoutMs, endedAtTicks } = options;
  const deadline = clock.monotonicNow() + timeoutMs;
  if (confirm(leader) !== null) return 0;
  /** For each pid, whether it belongs to the app rather than to a port forwarder. */
  const seen = new Map<number, boolean>();
  for (;;) {
    const left = await membersOf(leader, endedAtTicks);
    if (left.length === 0) return [...seen.values()].filter(Boolean).length;
    for (const { pid } of left) if (!seen.has(pid)) seen.set(pid, isOfApp(pid));
    for (const member of left) killMember(member, leader);
    if (clock.monotonicNow() >= deadline) throw groupRemains(leader, left);
    await pause(clock, REAP_PAUSE_MS);
  }
}

/** A process that its cgroup has just killed has no command line, and may have been a forwarder. */
const isOfApp = (pid: number): boolean =>
  forwardsOf(pid) === null && Boolean(orNull(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1')));

function killMember(member: ProcStat, leader: ProcessIdentity): void {
  // Signal the whole group at once, so that no member can escape by forking.
  signalMember(member, 'SIGKILL', leader.pid);
}

/**
 * Signals the process unless its pid was reused. If the process belongs to `group`, signals the
 * whole group.
 */
export function signalMember(member: ProcStat, signal: NodeJS.Signals, group?: number): void {
  const now = readStat(member.pid);
  if (now === null || now.startTicks !== member.startTicks) return;
  send(now.group === group ? -now.group : now.pid, signal);
}

function groupRemains(leader: ProcessIdentity, left: readonly ProcStat[]): Error {
  const pids = left.slice(0, 20).map(({ pid }) => pid);
  return processError(
    'MESH_ERR_PROCESS_GROUP_REMAINS',
    `Killing process group ${leader.pid} failed: ${left.length} processes are still running.`,
    { details: { leader: leader.pid, pids } },
  );
}

/** Implements `Processes.strays`. */
export async function findStrays(
  homeId: string,
  known: ReadonlySet<string>,
): Promise<readonly ProcessIdentity[]> {
  const strays: ProcessIdentity[] = [];
  const bootId = readBootId();
  const home = homeMark(homeId);
  const knownMarks = new Set([...known].map(tokenMark));
  for (const { stat, owner, mark } of await scanProcesses()) {
    const { pid, startTicks } = stat;
    const { token } = owner;
    const isOwn = owner.homeId === homeId && token !== undefined;
    const isUnknown = mark?.home === home && !knownMarks.has(mark.token);
    // A process that cleared its environment has no token to report. A sandbox exits with its
    // program, so it only counts as a stray if it has not started the program yet.
    const isIdle = (): boolean => !isSandbox(pid) || (childrenOf(pid) ?? []).length === 0;
    if ((isOwn ? !known.has(token) : isUnknown) && isIdle())
      strays.push({ pid, startTicks, bootId, token: isOwn ? token : '' });
  }
  return strays;
}
