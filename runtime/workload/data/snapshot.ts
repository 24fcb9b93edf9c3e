/**
 * Takes a point-in-time copy of a directory while processes write to it. If only SQLite databases
 * change, no process is paused. Otherwise the writers are paused while their latest changes are
 * copied. The copy is then crash-consistent: it matches what `kill -9` would have left, which
 * databases can recover from.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  constants,
  lstatSync,
  readFileSync,
  readdirSync,
  statSync,
  type BigIntStats,
} from 'node:fs';
import * as fs from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync, backup } from 'node:sqlite';
import { setImmediate as turn, setTimeout as pause } from 'node:timers/promises';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { orGone, readStat } from '../process/proc.ts';
import { dataError } from './errors.ts';

/** https://www.sqlite.org/fileformat.html, "The Database Header". */
const SQLITE_MAGIC = 'SQLite format 3\0';
/** Matches the auxiliary files that SQLite keeps next to a database. */
export const SQLITE_COMPANION = /-(?:wal|shm|journal)$/;
/**
 * After this long the writers resume and the snapshot fails, because their clients would time out.
 */
const PAUSE_MS_MAX = 30_000;
const PAUSES_MAX = 3;
/**
 * How long to keep resuming a writer that was paused between truncating a file and rewriting it.
 */
const REWRITE_MS = 3_000;
/**
 * Listing uses synchronous calls, because it runs while writers are paused and a thread pool round
 * trip per file would be slow. It yields after this many entries.
 */
const ENTRIES_A_TURN = 256;
/**
 * Two writes within one tick of the file system clock get the same timestamp. Some file systems
 * have a resolution of whole seconds.
 */
const TICK_MS = { fine: 20, coarse: 2_000 };
/** Disk space that a snapshot leaves free for apps on the same disk. */
const SPARE_BYTES = 64 * 1024 ** 2;

export interface SnapshotOptions {
  /** Returns the pids that may currently write to the directory. Default: none. */
  readonly writers?: () => Promise<readonly number[]>;
  readonly onPause?: (isPaused: boolean) => void;
  readonly signal?: AbortSignal;
}

/**
 * Keyed by relative path, parents first. Paths are raw bytes decoded as Latin-1, because file names
 * need not be UTF-8.
 */
type Listing = ReadonlyMap<string, BigIntStats>;

const at = (folder: string, path: string): Buffer =>
  Buffer.concat([Buffer.from(`${folder}/`), Buffer.from(path, 'latin1')]);

const stampOf = (stat: BigIntStats | undefined): string =>
  stat?.isDirectory() ? 'folder' : `${stat?.ino} ${stat?.size} ${stat?.ctimeNs}`;

const changes = (before: Listing, after: Listing): string[] =>
  [...new Set([...before.keys(), ...after.keys()])].filter(
    (path) => stampOf(before.get(path)) !== stampOf(after.get(path)),
  );

/**
 * Resolves to how long the writers were paused, in milliseconds. Skips sockets and pipes. Throws
 * MESH_ERR_DATA_COPY.
 */
export async function snapshot(
  from: string,
  to: string,
  options: SnapshotOptions = {},
): Promise<number> {
  const { writers = async () => [], onPause, signal } = options;
  await fs.mkdir(to, { recursive: true, mode: 0o700 });
  const copy = new Copy(from, to, writers);
  await checkRoom(await list(from), to);
  if ((await copy.update('running', signal)).length === 0) return 0;
  let pausedMs = 0;
  let changed: readonly string[] = [];
  for (let attempt = 0; attempt < PAUSES_MAX; attempt++) {
    await copy.update('catching up', signal);
    const beganMs = performance.now();
    const late = AbortSignal.timeout(PAUSE_MS_MAX);
    const ending = AbortSignal.any(signal ? [late, signal] : [late]);
    onPause?.(true);
    try {
      const work = async (): Promise<readonly string[] | null> =>
        performance.now() - beganMs < REWRITE_MS && (await writers()).some(isRewriting)
          ? null
          : copy.update('paused', ending);
      let done = null;
      while (done === null) done = await whilePaused(writers, ending, work);
      changed = done;
    } catch (cause) {
      if (!late.aborted) throw cause;
      throw dataError(
        'MESH_ERR_DATA_COPY',
        `The changes in ${from} could not be copied within the maximum pause of ${PAUSE_MS_MAX / 1_000} s.`,
        {
          cause,
          hint: 'Set "backup" in mesh.json to a command that saves the data, or stop the app first.',
        },
      );
    } finally {
      onPause?.(false);
    }
    pausedMs += Math.ceil(performance.now() - beganMs);
    if (changed.length > 0) continue;
    await copy.mergeJournals();
    return pausedMs;
  }
  throw dataError(
    'MESH_ERR_DATA_COPY',
    `${join(from, changed[0] ?? '')} changed while it was being copied: another program is writing to it.`,
  );
}

class Copy {
  readonly #from: string;
  readonly #to: string;
  readonly #writers: () => Promise<readonly number[]>;
  #listing: Listing = new Map();
  /** Paths to copy again regardless of their timestamps. */
  #stale = new Set<string>();

  constructor(from: string, to: string, writers: () => Promise<readonly number[]>) {
    this.#from = from;
    this.#to = to;
    this.#writers = writers;
  }

  /**
   * Copies everything that changed since the last call. Resolves to the paths that may have changed
   * during the copy.
   */
  async update(
    phase: 'running' | 'catching up' | 'paused',
    signal?: AbortSignal,
  ): Promise<string[]> {
    const now = await list(this.#from);
    const isCoarse =
      now.size > 0 && now.values().every(({ ctimeNs }) => ctimeNs % 1_000_000_000n === 0n);
    await pause(isCoarse ? TICK_MS.coarse : TICK_MS.fine);
    const mapped = mappedInodes(await this.#writers());
    const due = new Set([...changes(this.#listing, now), ...this.#stale]);
    // Remove children first, and before creating any symlink, so that no path is resolved through a
    // symlink.
    for (const path of [...this.#listing.keys()].toReversed())
      if (due.has(path)) await fs.rm(at(this.#to, path), { recursive: true, force: true });
    this.#listing = now;
    this.#stale = new Set();
    const databases = new Set<string>();
    const isOfDatabase = (path: string): boolean =>
      databases.has(path.replace(SQLITE_COMPANION, ''));
    for (const [path, stat] of now) {
      signal?.throwIfAborted();
      if (!due.has(path) && !mapped.has(stat.ino)) continue;
      const [from, to] = [at(this.#from, path), at(this.#to, path)];
      // A paused process may hold a lock on its database, so use SQLite only while the writers are
      // running.
      if (phase === 'running' && stat.isFile() && (await isDatabase(from))) databases.add(path);
      const isSkipped = !due.has(path) || (isOfDatabase(path) && !databases.has(path));
      const isCopied = isSkipped || (await copyEntry(from, to, stat, databases.has(path)));
      if (!isCopied) databases.delete(path);
      if (!isCopied || isOfDatabase(path) || (stat.isFile() && mapped.has(stat.ino)))
        this.#stale.add(path);
    }
    const changed = changes(now, await list(this.#from));
    return phase === 'paused'
      ? changed
      : [...changed, ...this.#stale].filter((path) => !isOfDatabase(path));
  }

  /** Merges each SQLite database with its journal into a single file. */
  async mergeJournals(): Promise<void> {
    const companions = [...this.#listing.keys()].filter((path) => SQLITE_COMPANION.test(path));
    for (const [path, own] of Map.groupBy(companions, (one) => one.replace(SQLITE_COMPANION, ''))) {
      const stat = this.#listing.get(path);
      const [file, merged] = [at(this.#to, path), at(this.#to, `${path}.mesh-merged`)];
      if (!stat?.isFile() || !(await isDatabase(file))) continue;
      if (!(await copyEntry(file, merged, stat, true))) continue;
      await fs.rename(merged, file);
      for (const one of own) await fs.rm(at(this.#to, one), { force: true });
    }
  }
}

function ignoreGone(error: unknown): undefined {
  if (codeOf(error) === 'ENOENT' || codeOf(error) === 'ENOTDIR') return undefined;
  throw error;
}

async function list(folder: string): Promise<Listing> {
  const found = new Map<string, BigIntStats>();
  const visit = async (parent: string): Promise<void> => {
    // Sorted, so that a database comes before its journal.
    for (const name of (await fs.readdir(at(folder, parent), 'latin1')).toSorted()) {
      const path = join(parent, name);
      const stat = lstatSync(at(folder, path), { bigint: true, throwIfNoEntry: false });
      if (found.size % ENTRIES_A_TURN === 0) await turn();
      if (stat?.isFile() || stat?.isSymbolicLink() || stat?.isDirectory()) found.set(path, stat);
      if (stat?.isDirectory()) await visit(path).catch(ignoreGone);
    }
  };
  await visit('');
  return found;
}

async function checkRoom(listing: Listing, to: string): Promise<void> {
  const bytes = listing.values().reduce((sum, { size }) => sum + Number(size), 0);
  const { bavail, bsize } = await fs.statfs(to);
  if (bytes + Math.min(bytes, SPARE_BYTES) <= bavail * bsize) return;
  const [needed, free] = [bytes, bavail * bsize].map((one) => Math.ceil(one / 1024 ** 2));
  throw dataError(
    'MESH_ERR_DATA_COPY',
    `Not enough disk space in ${to}: the copy needs ${needed} MiB, but only ${free} MiB are free.`,
  );
}

/** Returns false if the entry no longer exists or SQLite cannot read it at the moment. */
async function copyEntry(
  from: Buffer,
  to: Buffer,
  stat: BigIntStats,
  bySqlite: boolean,
): Promise<boolean> {
  try {
    if (stat.isSymbolicLink()) await fs.symlink(await fs.readlink(from, 'buffer'), to);
    else if (stat.isDirectory()) await fs.mkdir(to);
    else if (bySqlite) await copyDatabase(from, to);
    else await fs.copyFile(from, to, constants.COPYFILE_FICLONE);
    if (!stat.isSymbolicLink())
      await fs.chmod(to, (Number(stat.mode) & 0o777) | (stat.isDirectory() ? 0o700 : 0o400));
    await fs.lutimes(to, stat.atime, stat.mtime);
    return true;
  } catch (error) {
    if (codeOf(error) !== 'ERR_SQLITE_ERROR') ignoreGone(error);
    await fs.rm(to, { force: true });
    return false;
  }
}

/**
 * Never call this on a database that this process has open: closing a file releases all of the
 * process's locks on it (fcntl(2)).
 */
export async function isDatabase(path: string | Buffer): Promise<boolean> {
  await using file = await fs
    .open(path, constants.O_RDONLY | constants.O_NONBLOCK)
    .catch(ignoreGone);
  const head = Buffer.alloc(SQLITE_MAGIC.length);
  await file?.read(head, 0, head.length, 0);
  return head.toString('latin1') === SQLITE_MAGIC;
}

/**
 * Makes a consistent copy, even with concurrent writers. Blocks the thread for up to `busyMs` while
 * waiting for a lock.
 */
export async function copyDatabase(
  from: string | Buffer,
  to: string | Buffer,
  busyMs = 0,
): Promise<void> {
  using database = new DatabaseSync(from, { timeout: busyMs });
  // Acquire the lock or fail now; `backup` would retry forever.
  database.exec('BEGIN; PRAGMA schema_version');
  // Copy all pages in one step. With several steps, a busy writer would keep restarting the backup.
  await backup(database, to, { rate: 0x7fff_ffff });
}

/** Finds memory-mapped files, which can change without a new timestamp (mmap(2)). */
function mappedInodes(pids: readonly number[]): ReadonlySet<bigint> {
  const maps = pids.map((pid) => orGone(() => readFileSync(`/proc/${pid}/maps`, 'latin1')) ?? '');
  const shared = maps.join('').matchAll(/^\S+ .w.s \S+ \S+ (\d+)/gm);
  return new Set(shared.map(([, inode = '']) => BigInt(inode)));
}

/**
 * Whether the process has a recently truncated file open for writing. Lock files are also empty,
 * but they are old.
 */
const isRewriting = (pid: number): boolean =>
  (orGone(() => readdirSync(`/proc/${pid}/fd`)) ?? []).some((fd) => {
    const link = `/proc/${pid}/fd/${fd}`;
    const file = orGone(() => statSync(link));
    if (!file?.isFile() || file.size > 0 || Date.now() - file.ctimeMs > REWRITE_MS) return false;
    return ((orGone(() => lstatSync(link).mode) ?? 0) & constants.S_IWUSR) !== 0;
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
  (orGone(() => readdirSync(`/proc/${pid}/task`)) ?? []).every(
    (thread) =>
      /[TtZX]/.test(readStat(Number(thread))?.state ?? 'X') ||
      /fork|kernel_clone/.test(orGone(() => readFileSync(`/proc/${thread}/wchan`, 'latin1')) ?? ''),
  );
