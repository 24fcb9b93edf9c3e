/**
 * A lock between processes. Node has no flock, so this takes SQLite's exclusive lock on an empty
 * database. The kernel releases it when the holder dies, even by SIGKILL, so a lock can never go
 * stale.
 */
import { closeSync, fchownSync, openSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { SQLITE, sqliteCodeOf } from './database.ts';

export interface FileLock {
  /** Idempotent. */
  release(): void;
}

/** The delay between attempts doubles from `first` to `longest`. */
const PAUSE_MS = { first: 2, longest: 50 };

/** Keeps the handles of held locks alive, because garbage collection would release them. */
const openLocks = new Set<DatabaseSync>();

/**
 * Locks the file at `path`, creating it with mode 0600. Returns undefined if the lock is already
 * held. Two processes that try at the same moment can both fail, unless `blockMs` allows them to retry.
 */
export function tryLock(path: string, blockMs = 0): FileLock | undefined {
  makeLockFile(path);
  const database = new DatabaseSync(path, { timeout: blockMs });
  try {
    // Without a journal file there is nothing to clean up after a SIGKILL.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
  } catch (error) {
    database.close();
    if (sqliteCodeOf(error) === SQLITE.busy) return undefined;
    throw error;
  }
  openLocks.add(database);
  return {
    release: () => {
      if (openLocks.delete(database)) database.close();
    },
  };
}

function makeLockFile(path: string): void {
  try {
    // `wx` never opens an existing file. Closing any descriptor of the lock file would release a
    // lock that this process holds (fcntl(2), "Advisory record locking").
    const fd = openSync(path, 'wx', 0o600);
    if (process.geteuid?.() === 0) giveToOwnerOf(dirname(path), fd);
    closeSync(fd);
  } catch (cause) {
    if (codeOf(cause) !== 'EEXIST') throw cause;
  }
}

/** Otherwise, one command that root runs would lock a user out of their own directory. */
function giveToOwnerOf(folder: string, fd: number): void {
  try {
    const { uid, gid } = statSync(folder);
    if (uid !== 0) fchownSync(fd, uid, gid);
  } catch {
    // Some file systems and user namespaces refuse this, and the lock works without it.
  }
}

/**
 * Runs `act` while holding `PATH.lock`, which excludes other processes and other callers in this
 * one. Returns undefined if the lock could not be acquired within `timeoutMs`.
 */
export async function withFileLock<Result>(
  path: string,
  timeoutMs: number,
  act: () => Promise<Result>,
): Promise<{ readonly result: Result } | undefined> {
  const lock = await waitForLock(`${path}.lock`, timeoutMs);
  if (lock === undefined) return undefined;
  try {
    return { result: await act() };
  } finally {
    lock.release();
  }
}

async function waitForLock(path: string, timeoutMs: number): Promise<FileLock | undefined> {
  const deadline = performance.now() + timeoutMs;
  for (let pauseMs = PAUSE_MS.first; ; pauseMs = Math.min(pauseMs * 2, PAUSE_MS.longest)) {
    const lock = tryLock(path);
    if (lock !== undefined || performance.now() >= deadline) return lock;
    // Jitter keeps waiters from retrying in lockstep.
    await new Promise((resolve) => setTimeout(resolve, pauseMs * (0.5 + Math.random())));
  }
}
