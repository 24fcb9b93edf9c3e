import { readFileSync, writeFileSync } from 'node:fs';
import { CodedError, errorMessage } from '../../machines/kernel/coded-error.ts';
import { ensureHome } from './home.ts';
import { checkHome } from './home-record.ts';
import { controlError } from './socket/errors.ts';
import { tryLock, type FileLock } from './sqlite/file-lock.sqlite.ts';

/** Long enough for one of several simultaneous starts to get the lock. */
const CONTENTION_MS = 250;

/**
 * Locks the state directory so that only one mesh, or one Coordinator, runs in it. Throws
 * MESH_ERR_CONTROL_ALREADY_RUNNING or MESH_ERR_CONTROL_COPY. The lock is released
 * when the process exits, even after SIGKILL.
 */
export function lockHome(home: string, service: 'mesh' | 'Coordinator' = 'mesh'): FileLock {
  const paths = ensureHome(home);
  const holder = `${paths.lock}.pid`;
  let lock: FileLock | undefined;
  try {
    lock = tryLock(paths.lock, CONTENTION_MS);
    if (lock !== undefined) {
      checkHome(paths);
      writeFileSync(holder, `${String(process.pid)}\n`, { mode: 0o600 });
      return lock;
    }
  } catch (cause) {
    lock?.release();
    if (cause instanceof CodedError) throw cause;
    throw unusable(paths.lock, cause);
  }
  const pid = pidIn(holder);
  throw controlError(
    'MESH_ERR_CONTROL_ALREADY_RUNNING',
    `A ${service} is already running in ${paths.home}${pid === null ? '' : `, as process ${String(pid)}`}.`,
    {
      details: { home: paths.home, pid },
      ...(service === 'Coordinator' && { hint: 'Stop that Coordinator, or use another folder.' }),
    },
  );
}

function unusable(path: string, cause: unknown): Error {
  const found = errorMessage(cause);
  return controlError(
    'MESH_ERR_CONTROL_HOME_UNUSABLE',
    `Cannot acquire the state directory lock ${path}: ${found}.`,
    { cause },
  );
}

function pidIn(path: string): number | null {
  try {
    const pid = Number(readFileSync(path, 'utf8').trim());
    return Number.isSafeInteger(pid) && pid > 0 ? pid : null;
  } catch {
    // The lock holder has not written its PID yet. The error is still useful without it.
    return null;
  }
}
