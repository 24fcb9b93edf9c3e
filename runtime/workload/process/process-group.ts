/**
 * Who belongs to an instance, and how it is ended. A group or session id cannot be reused while one
 * member lives, but the pid of a dead leader can; so every signal first proves whom it will reach.
 */
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { forwardsOf } from './own-network.ts';
import {
  isRunning,
  listPids,
  readBootId,
  readEnvironment,
  readStat,
  type ProcStat,
} from './proc.ts';
import { homeMark, readMark, tokenMark, type ProcessMark } from './process-mark.ts';
import { childrenOf, isSandbox } from './sandbox.ts';

/** Between two looks at what SIGKILL left. */
const REAP_PAUSE_MS = 5;
/** Processes looked at before other work gets its turn. */
const SCAN_BATCH = 64;
/** From making the network of an instance to starting its program, at most. */
const NETWORK_LEAD_TICKS = 3_000;

const tokenOf = (pid: number): string | undefined => readEnvironment(pid)?.get('MESH_TOKEN');

/**
 * The very process of that identity, if it runs. Programs may overwrite their environment in memory
 * (setproctitle), so that a token is not there proves nothing; that another one is there does.
 */
export function confirm(identity: ProcessIdentity): ProcStat | null {
  if (identity.bootId !== readBootId()) return null;
  const stat = readStat(identity.pid);
  if (stat === null || stat.startTicks !== identity.startTicks || !isRunning(stat)) return null;
  const token = tokenOf(identity.pid);
  return token === undefined || token === identity.token ? stat : null;
}

/**
 * As `Processes.signal`. Looked at and signalled in one turn: our own child cannot be reaped, and so
 * its pid not be reused, in between. MESH_ERR_PROCESS_SIGNAL_FAILED.
 */
export function signalGroup(identity: ProcessIdentity, signal: NodeJS.Signals): boolean {
  const stat = confirm(identity);
  if (stat === null) return false;
  return send(stat.group === stat.pid ? -stat.pid : stat.pid, signal);
}

/** True when somebody was there to receive it. */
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

/** A process as a look at all of them found it. What marks it is read once, for everybody who asks. */
class Seen {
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

  /** As its environment says. */
  get owner() {
    if (this.#owner !== undefined) return this.#owner;
    const environment = readEnvironment(this.stat.pid);
    const [token, homeId] = [environment?.get('MESH_TOKEN'), environment?.get('MESH_HOME_ID')];
    return (this.#owner = { token, homeId });
  }

  /** Whether it carries that token, or the mark that is made of it. */
  belongsTo(token: string, mark: bigint): boolean {
    return token !== '' && (this.mark?.token === mark || this.owner.token === token);
  }
}

const inTurn = serialize();
/** It has not begun. */
let nextLook: Promise<readonly Seen[]> | undefined;

/**
 * All processes but this one, looked at after the call. All who ask before a look begins share it: instances that start
 * or end together would else read all of /proc once each.
 */
function lookAtAll(): Promise<readonly Seen[]> {
  nextLook ??= inTurn(async () => {
    await nextTurn();
    nextLook = undefined;
    const seen: Seen[] = [];
    for (const [at, pid] of listPids().entries()) {
      const stat = pid === process.pid ? null : readStat(pid);
      if (stat !== null && isRunning(stat)) seen.push(new Seen(stat));
      if (at % SCAN_BATCH === SCAN_BATCH - 1) await nextTurn();
    }
    return seen;
  });
  return nextLook;
}

/**
 * Living members of the leader's session or group, and descendants that left both but carry its
 * mark or its token. `endedAtTicks`: when the leader was seen to have ended.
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
  for (const seen of await lookAtAll()) {
    const { stat } = seen;
    // Only what makes its network is older than the leader; this spares most of the environments.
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
  const isHeld = holder !== null && !isReused;
  return !isReused && (isHeld || isProven) ? [...inSession, ...escaped] : escaped;
}

export interface ReapOptions {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly endedAtTicks: number | null;
}

/** As `Processes.reap`. MESH_ERR_PROCESS_GROUP_REMAINS after `timeoutMs`. */
export async function reapGroup(leader: ProcessIdentity, options: ReapOptions): Promise<number> {
  const { clock, timeoutMs, endedAtTicks } = options;
  const deadline = clock.monotonicNow() + timeoutMs;
  if (confirm(leader) !== null) return 0;
  /** By pid, whether it is of the program. */
  const seen = new Map<number, boolean>();
  for (;;) {
    const left = await membersOf(leader, endedAtTicks);
    if (left.length === 0) return [...seen.values()].filter(Boolean).length;
    for (const { pid } of left) if (!seen.has(pid)) seen.set(pid, forwardsOf(pid) === null);
    for (const member of left) killMember(member, leader);
    if (clock.monotonicNow() >= deadline) throw groupRemains(leader, left);
    await pause(clock, REAP_PAUSE_MS);
  }
}

function killMember(member: ProcStat, leader: ProcessIdentity): void {
  // The whole group at once, so that no member can fork away from its signal.
  signalMember(member, 'SIGKILL', leader.pid);
}

/** That very process, or its group where that is `group`. */
export function signalMember(member: ProcStat, signal: NodeJS.Signals, group?: number): void {
  const now = readStat(member.pid);
  if (now === null || now.startTicks !== member.startTicks) return;
  send(now.group === group ? -now.group : now.pid, signal);
}

function groupRemains(leader: ProcessIdentity, left: readonly ProcStat[]): Error {
  const pids = left.slice(0, 20).map(({ pid }) => pid);
  return processError(
    'MESH_ERR_PROCESS_GROUP_REMAINS',
    `Ending the process group ${leader.pid} failed: ${left.length} members were still there.`,
    { details: { leader: leader.pid, pids } },
  );
}

/** As `Processes.strays`. */
export async function findStrays(
  homeId: string,
  known: ReadonlySet<string>,
): Promise<readonly ProcessIdentity[]> {
  const strays: ProcessIdentity[] = [];
  const bootId = readBootId();
  const home = homeMark(homeId);
  const knownMarks = new Set([...known].map(tokenMark));
  for (const { stat, owner, mark } of await lookAtAll()) {
    const { pid, startTicks } = stat;
    const { token } = owner;
    const isOurs = owner.homeId === homeId && token !== undefined;
    const isUnknown = mark?.home === home && !knownMarks.has(mark.token);
    // One that cleared its environment has no token to tell.
    // A sandbox ends with its program; one without has yet to start it.
    const isIdle = (): boolean => !isSandbox(pid) || (childrenOf(pid) ?? []).length === 0;
    if ((isOurs ? !known.has(token) : isUnknown) && isIdle())
      strays.push({ pid, startTicks, bootId, token: isOurs ? token : '' });
  }
  return strays;
}
