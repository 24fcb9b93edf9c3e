/**
 * Takes a point-in-time copy of a directory while processes write to it. If only SQLite databases
 * in WAL mode change, no process is paused. Otherwise the writers are paused while their latest changes are
 * copied. The copy is then crash-consistent: it matches what `kill -9` would have left, which
 * databases can recover from.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants, lstatSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { orNull, readStat } from '../process/proc.ts';
import { openCopier, type Copier, type CopyOptions } from './copier.ts';
import type { Phase } from './copy.worker.ts';
import { dataError } from './errors.ts';

/**
 * After this long the writers resume and the snapshot fails, because their clients would time out.
 */
const PAUSE_MS_MAX = 30_000;
const PAUSES_MAX = 3;
/**
 * How long to keep resuming a writer that was paused between truncating a file and rewriting it.
 */
const REWRITE_MS = 3_000;
/** Disk space that a snapshot leaves free for apps on the same disk. */
const SPARE_BYTES = 64 * 1024 ** 2;

export interface SnapshotOptions extends Partial<Omit<CopyOptions, 'from'>> {
  /** Returns the pids that may currently write to the directory. Default: none. */
  readonly writers?: () => Promise<readonly number[]>;
  /** Copies only the SQLite databases at these relative paths. Default: all files. */
  readonly databases?: readonly string[];
  readonly onPause?: (isPaused: boolean) => void;
  readonly signal?: AbortSignal;
}

/**
 * Resolves to how long the writers were paused, in milliseconds. Skips sockets and pipes. Throws
 * MESH_ERR_DATA_COPY.
 */
export async function snapshot(
  from: string,
  to: string,
  options: SnapshotOptions = {},
): Promise<number> {
  const { permissions = { user: null, hidden: [] }, staging = `${to}.part`, signal } = options;
  await using copier = await openCopier({ from, permissions, staging }, signal);
  if (options.databases) await copier.call('select', options.databases);
  await checkRoom(await copier.call('bytes'), staging);
  const pausedMs = await copyConsistently(copier, from, options);
  await copier.moveTo(to);
  return pausedMs;
}

async function copyConsistently(
  copier: Copier,
  from: string,
  { writers = async () => [], onPause, signal }: SnapshotOptions,
): Promise<number> {
  const update = async (phase: Phase): Promise<readonly string[]> => {
    await copier.call('scan');
    return copier.call('update', phase, mappedInodes(await writers()));
  };
  // A file looks unchanged while a slow writer, or a slow disk, leaves it truncated.
  const sinceMs = Date.now() - REWRITE_MS;
  const mayBeRewriting = async (): Promise<boolean> =>
    (await copier.call('hasNewEmptyFile', sinceMs)) && (await writers()).length > 0;
  if ((await update('running')).length === 0 && !(await mayBeRewriting())) return 0;
  let pausedMs = 0;
  let changed: readonly string[] = [];
  for (let attempt = 0; attempt < PAUSES_MAX; attempt++) {
    await update('catching up');
    const beganMs = performance.now();
    const late = AbortSignal.timeout(PAUSE_MS_MAX);
    const stopSignal = AbortSignal.any(signal ? [late, signal] : [late]);
    late.addEventListener('abort', copier.kill);
    onPause?.(true);
    try {
      const work = async (): Promise<readonly string[] | null> =>
        performance.now() - beganMs < REWRITE_MS && (await writers()).some(isRewriting)
          ? null
          : update('paused');
      let done = null;
      while (done === null) done = await whilePaused(writers, stopSignal, work);
      changed = done;
    } catch (cause) {
      if (!late.aborted) throw cause;
      throw dataError(
        'MESH_ERR_DATA_COPY',
        `The changes in ${from} could not be copied within the maximum pause of ${PAUSE_MS_MAX / 1_000} s.`,
        {
          cause,
          hint: 'Set the app\'s "backup" to a command that saves the data, or stop the app first. A SQLite database in WAL mode needs no pause.',
        },
      );
    } finally {
      late.removeEventListener('abort', copier.kill);
      onPause?.(false);
    }
    pausedMs += Math.ceil(performance.now() - beganMs);
    if (changed.length > 0) continue;
    await copier.call('mergeJournals');
    return pausedMs;
  }
  throw dataError(
    'MESH_ERR_DATA_COPY',
    `${join(from, changed[0] ?? '')} changed while it was being copied: another program is writing to it.`,
  );
}

async function checkRoom(bytes: number, to: string): Promise<void> {
  const { bavail, bsize } = await statfs(to);
  if (bytes + Math.min(bytes, SPARE_BYTES) <= bavail * bsize) return;
  const [needed, free] = [bytes, bavail * bsize].map((one) => Math.ceil(one / 1024 ** 2));
  throw dataError(
    'MESH_ERR_DATA_COPY',
    `Not enough disk space in ${dirname(to)}: the copy needs ${needed} MiB, but only ${free} MiB are free.`,
  );
}

/** Finds memory-mapped files, which can change without a new timestamp (mmap(2)). */
function mappedInodes(pids: readonly number[]): readonly string[] {
  const maps = pids.map((pid) => orNull(() => readFileSync(`/proc/${pid}/maps`, 'latin1')) ?? '');
  const shared = maps.join('').matchAll(/^\S+ .w.s \S+ \S+ (\d+)/gm);
  return [...new Set(shared.map(([, inode = '']) => inode))];
}

/**
 * Whether the process has a recently truncated file open for writing. Lock files are also empty,
 * but they are old.
 */
const isRewriting = (pid: number): boolean =>
  (orNull(() => readdirSync(`/proc/${pid}/fd`)) ?? []).some((fd) => {
    const link = `/proc/${pid}/fd/${fd}`;
    const file = orNull(() => statSync(link));
    if (!file?.isFile() || file.size > 0 || Date.now() - file.ctimeMs > REWRITE_MS) return false;
    return ((orNull(() => lstatSync(link).mode) ?? 0) & constants.S_IWUSR) !== 0;
  });

/**
 * Stops each pid that it reads from stdin. It resumes them all when stdin closes, which also
 * happens if this process is killed.
 */
const PAUSER = `trap '' HUP INT TERM; all=
while read -r pids; do all="$pids $all"; kill -STOP $pids; done; kill -CONT $all`;

async function whilePaused<Result>(
  writers: () => Promise<readonly number[]>,
  signal: AbortSignal,
  work: () => Promise<Result>,
): Promise<Result> {
  const pauser = spawn('/bin/sh', ['-c', PAUSER], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  await once(pauser, 'spawn');
  const ended = once(pauser, 'exit');
  // If the pauser dies, no writer stops, and the deadline reports the failure.
  pauser.stdin.on('error', () => pauser.stdin.destroy());
  const resume = (): void => void pauser.stdin.end();
  signal.addEventListener('abort', resume);
  try {
    // Require two quiet checks in a row, because a process may fork just before it stops.
    for (let quiet = 0; quiet < 2;) {
      const running = (await writers()).filter((pid) => !isStopped(pid));
      quiet = running.length === 0 ? quiet + 1 : 0;
      if (running.length > 0) pauser.stdin.write(`${running.join(' ')}\n`);
      await pause(1, undefined, { signal });
    }
    const result = await work();
    signal.throwIfAborted();
    return result;
  } finally {
    signal.removeEventListener('abort', resume);
    resume();
    await ended;
  }
}

/**
 * A thread stops only after its current write completes. A thread that waits in vfork(2) for a
 * stopped child never stops, but cannot write either.
 */
const isStopped = (pid: number): boolean =>
  (orNull(() => readdirSync(`/proc/${pid}/task`)) ?? []).every(
    (thread) =>
      /[TtZX]/.test(readStat(Number(thread))?.state ?? 'X') ||
      /fork|kernel_clone/.test(orNull(() => readFileSync(`/proc/${thread}/wchan`, 'latin1')) ?? ''),
  );
