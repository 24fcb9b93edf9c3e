/**
 * Detects process exits: through Node's exit event for child processes, and by polling /proc for
 * adopted processes. All polling shares one timer.
 */
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync, readSync } from 'node:fs';
import { constants } from 'node:os';
import type { Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import type { ProcessExit, ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import {
  isRunning,
  orNull,
  parseStat,
  readBootId,
  readStat,
  uptimeTicks,
  type ProcStat,
} from './proc.ts';

/**
 * The poll interval for adopted processes. The `Processes` port guarantees detection within 50 ms.
 */
export const EXIT_POLL_MS = 20;
/** How many exits are remembered for late subscribers. The oldest are dropped. */
const ENDED_MAX = 1024;
const STAT_BYTES_MAX = 1024;

/** The exit code and signal are only known for child processes. */
const UNSEEN_EXIT: ProcessExit = { exitCode: null, signal: null };

interface Watched {
  readonly identity: ProcessIdentity;
  readonly listeners: Set<(exit: ProcessExit) => void>;
  /**
   * An open descriptor for /proc/PID/stat. It is bound to the process, so reads fail with ESRCH
   * even if the pid is reused.
   */
  fd: number | null;
}

interface Ended {
  readonly exit: ProcessExit;
  readonly ticks: number;
}

const keyOf = (identity: ProcessIdentity): string =>
  `${identity.bootId}/${identity.pid}/${identity.startTicks}`;

/**
 * Each adapter has one watcher. Its state is bounded by the number of subscribers and by ENDED_MAX.
 */
export class ExitWatcher {
  readonly #clock: Clock;
  readonly #children = new Map<string, ChildProcess>();
  /** The sandboxes that kill their remaining processes when their program exits. */
  readonly #dieWithParent = new WeakSet<ChildProcess>();
  readonly #watched = new Map<string, Watched>();
  readonly #ended = new Map<string, Ended>();
  readonly #buffer = Buffer.alloc(STAT_BYTES_MAX);
  #timer: TimerId = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Tracks a child process through its exit event. */
  own(identity: ProcessIdentity, child: ChildProcess, diesWithParent = false): void {
    const key = keyOf(identity);
    if (diesWithParent && child.pid !== identity.pid) this.#dieWithParent.add(child);
    this.#children.set(key, child);
    // The child may outlive the runtime, so it keeps the event loop alive only while it is being
    // watched.
    child.unref();
    child.once('exit', (exitCode, signal) => {
      this.#children.delete(key);
      const isSandboxed = child.pid !== identity.pid;
      this.#conclude(key, (isSandboxed && killedBy(exitCode)) || { exitCode, signal });
    });
  }

  /**
   * With `--die-with-parent`, bubblewrap exits with its program, and the kernel then kills the rest
   * of the sandbox. This suspends such a bubblewrap, which still dies with the runtime, and returns
   * a function that resumes it. Returns undefined for any other process.
   */
  suspendSandbox(identity: ProcessIdentity): (() => void) | undefined {
    const child = this.#children.get(keyOf(identity));
    if (child === undefined || !this.#dieWithParent.has(child)) return undefined;
    child.kill('SIGSTOP');
    return () => void child.kill('SIGCONT');
  }

  /** Calls the listener once, when this one process has exited. */
  watch(identity: ProcessIdentity, listener: (exit: ProcessExit) => void): Unsubscribe {
    const key = keyOf(identity);
    // Wrap the listener, so that subscribing the same function twice creates two subscriptions.
    const own = (exit: ProcessExit): void => listener(exit);
    const entry = this.#watched.get(key) ?? { identity, listeners: new Set(), fd: null };
    entry.listeners.add(own);
    const seen = this.#ended.get(key);
    if (seen) this.#notify(entry, seen.exit);
    else if (!this.#watched.has(key)) this.#begin(key, entry);
    return () => {
      entry.listeners.delete(own);
      if (entry.listeners.size > 0 || this.#watched.get(key) !== entry) return;
      this.#forget(key, entry);
      this.#children.get(key)?.unref();
    };
  }

  /**
   * Returns when the exit was observed, in the same unit as `startTicks`, or null if it was not
   * observed.
   */
  endedAtTicks(identity: ProcessIdentity): number | null {
    return this.#ended.get(keyOf(identity))?.ticks ?? null;
  }

  #begin(key: string, entry: Watched): void {
    this.#watched.set(key, entry);
    const child = this.#children.get(key);
    if (child) {
      child.ref();
      return;
    }
    entry.fd = orNull(() => pin(entry.identity));
    if (this.#timer === null) this.#arm();
    if (hasEnded(entry, this.#buffer)) this.#conclude(key, UNSEEN_EXIT);
  }

  #poll(): void {
    this.#timer = null;
    let polled = 0;
    for (const [key, entry] of this.#watched) {
      if (this.#children.has(key)) continue;
      if (hasEnded(entry, this.#buffer)) this.#conclude(key, UNSEEN_EXIT);
      else polled++;
    }
    if (polled > 0) this.#arm();
  }

  #arm(): void {
    this.#timer = this.#clock.setTimeout(() => this.#poll(), EXIT_POLL_MS);
  }

  #conclude(key: string, exit: ProcessExit): void {
    this.#ended.set(key, { exit, ticks: uptimeTicks() });
    if (this.#ended.size > ENDED_MAX) this.#ended.delete(this.#ended.keys().next().value ?? '');
    const entry = this.#watched.get(key);
    if (!entry) return;
    this.#forget(key, entry);
    this.#notify(entry, exit);
  }

  /** Calls the listeners on the next turn, skipping any that have unsubscribed by then. */
  #notify({ listeners }: Watched, exit: ProcessExit): void {
    for (const listener of listeners)
      this.#clock.setTimeout(() => {
        if (listeners.delete(listener)) listener(exit);
      }, 0);
  }

  #forget(key: string, entry: Watched): void {
    this.#watched.delete(key);
    if (entry.fd !== null) closeSync(entry.fd);
    entry.fd = null;
  }
}

/** Like a shell, the sandbox exits with 128 + N when its program is killed by signal N. */
function killedBy(exitCode: number | null): ProcessExit | undefined {
  const number = (exitCode ?? 0) - 128;
  const signal = Object.entries(constants.signals).find(([, each]) => each === number)?.[0];
  return signal === undefined ? undefined : { exitCode: null, signal };
}

function pin(identity: ProcessIdentity): number | null {
  try {
    return openSync(`/proc/${identity.pid}/stat`, 'r');
  } catch (error) {
    // Out of file descriptors: fall back to reading the path on each poll.
    if (isOutOfDescriptors(error)) return null;
    throw error;
  }
}

function isOutOfDescriptors(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === 'EMFILE' || code === 'ENFILE';
}

function hasEnded({ identity, fd }: Watched, buffer: Buffer): boolean {
  if (identity.bootId !== readBootId()) return true;
  const stat = fd === null ? statOf(identity) : orNull(() => readPinned(fd, buffer));
  if (stat === 'unknown') return false;
  return stat === null || stat.startTicks !== identity.startTicks || !isRunning(stat);
}

/** Returns 'unknown' when out of file descriptors. The next poll tries again. */
function statOf({ pid }: ProcessIdentity): ProcStat | 'unknown' | null {
  try {
    return readStat(pid);
  } catch (error) {
    if (isOutOfDescriptors(error)) return 'unknown';
    throw error;
  }
}

function readPinned(fd: number, buffer: Buffer): ProcStat | null {
  const size = readSync(fd, buffer, 0, buffer.length, 0);
  return parseStat(buffer.toString('latin1', 0, size));
}
