/**
 * Functions that read /proc. They tolerate a process exiting during the read, and return `null` for
 * a process that is gone or inaccessible.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { processError } from '../../../machines/workload/process-errors.ts';

/** The fields of /proc/PID/stat that are used here (proc(5)). */
export interface ProcStat {
  readonly pid: number;
  readonly state: string;
  readonly group: number;
  readonly session: number;
  readonly threads: number;
  /**
   * The start time since boot, in 1/100 s. USER_HZ is 100 on every architecture that Node runs on.
   */
  readonly startTicks: number;
}

const TICKS_PER_SECOND = 100;
/** ENOENT and ESRCH mean that the process exited. EACCES and EPERM mean that it is inaccessible. */
const UNREADABLE: ReadonlySet<string | undefined> = new Set(['ENOENT', 'ESRCH', 'EACCES', 'EPERM']);

/** Returns the result of `read`, or null if the process is gone or inaccessible. */
export function orNull<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (UNREADABLE.has(codeOf(error))) return null;
    throw error;
  }
}

/** The second field is the program name in parentheses, and the name may contain any character. */
export function parseStat(text: string): ProcStat | null {
  const open = text.indexOf('(');
  const close = text.lastIndexOf(')');
  if (open < 0 || close < 0) return null;
  const after = text.slice(close + 2).split(' ');
  const field = (number: number): number => Number(after[number - 3]);
  return {
    pid: Number(text.slice(0, open)),
    state: after[0] ?? '',
    group: field(5),
    session: field(6),
    threads: field(20),
    startTicks: field(22),
  };
}

/** Returns the parent pid, or 0 if the process is gone or inaccessible. */
export function parentOf(pid: number): number {
  const text = orNull(() => readFileSync(`/proc/${pid}/stat`, 'utf8')) ?? '';
  return Number(text.slice(text.lastIndexOf(')') + 2).split(' ')[1] ?? 0);
}

/**
 * Reads as UTF-8, which Node does twice as fast as other encodings, because this runs for every
 * process on the server.
 */
export function readStat(pid: number): ProcStat | null {
  const text = orNull(() => readFileSync(`/proc/${pid}/stat`, 'utf8'));
  return text === null ? null : parseStat(text);
}

/**
 * Whether the process is still running. A process whose main thread has exited appears as a zombie
 * (Z) while its other threads keep running.
 */
export function isRunning(stat: ProcStat): boolean {
  if (stat.state === 'Z') return stat.threads > 1;
  return stat.state !== 'X' && stat.state !== 'x';
}

/** Lists all pids in this pid namespace, including this process. */
export function listPids(): number[] {
  return readdirSync('/proc').map(Number).filter(Number.isInteger);
}

/**
 * Returns the environment that a process was started with, or null if it is gone or inaccessible.
 */
export function readEnvironment(pid: number): ReadonlyMap<string, string> | null {
  const text = orNull(() => readFileSync(`/proc/${pid}/environ`, 'utf8'));
  if (text === null) return null;
  const variables = new Map<string, string>();
  for (const entry of text.split('\0')) {
    const equals = entry.indexOf('=');
    if (equals > 0) variables.set(entry.slice(0, equals), entry.slice(equals + 1));
  }
  return variables;
}

let cachedBootId: string | undefined;

/** Returns an id that changes with every boot. */
export function readBootId(): string {
  cachedBootId ??= readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  return cachedBootId;
}

/** Returns the current time in the same unit as `startTicks`. */
export function uptimeTicks(): number {
  const [seconds = ''] = readFileSync('/proc/uptime', 'latin1').split(' ');
  return Math.ceil(Number(seconds) * TICKS_PER_SECOND);
}

/** Throws MESH_ERR_PROCESS_PLATFORM_UNSUPPORTED if /proc is unavailable. */
export function requireProc(platform: NodeJS.Platform = process.platform): void {
  const found = platform === 'linux' ? orNull(() => readFileSync('/proc/self/stat')) : null;
  if (found !== null) return;
  throw processError(
    'MESH_ERR_PROCESS_PLATFORM_UNSUPPORTED',
    `Cannot start processes on ${platform}: the Linux /proc file system is required.`,
    { details: { platform } },
  );
}
