/**
 * Starts `copy.worker.ts` with an app's permissions. The copy is built where the app cannot reach
 * it, so the mesh can safely read the finished copy with its own permissions.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { realpathSync } from 'node:fs';
import { chmod, chown, mkdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { removeAppFiles } from '../remove-app-files.ts';
import { confine, type AppPermissions } from './app-permissions.ts';
import type { Copy, CopyStart } from './copy.worker.ts';
import { dataError } from './errors.ts';

/** Enough for a terabyte on a slow disk. An app without a sandbox can stop the process. */
const COPY_TIMEOUT_MS = 6 * 3_600_000;
const STDERR_CHARS_MAX = 500;

export interface CopyOptions {
  readonly from: string;
  readonly permissions: AppPermissions;
  /**
   * A new path for the work in progress, on the same file system as the destination. On a server
   * that cannot mount, the app's user must be able to enter its parent directory.
   */
  readonly staging: string;
  /** The app's packaged files, for `writtenDatabases`. */
  readonly packed?: string;
}

export interface Copier extends AsyncDisposable {
  /** Calls must not overlap. Rejects with MESH_ERR_DATA_COPY, or with the signal's reason. */
  call<Method extends keyof Copy>(
    method: Method,
    ...args: Parameters<Copy[Method]>
  ): Promise<Awaited<ReturnType<Copy[Method]>>>;
  readonly kill: () => void;
  /** Stops the process, and renames the copy to `to`, which only the mesh's user can enter. */
  moveTo(to: string): Promise<void>;
}

interface CopierResponse {
  readonly result: never;
  readonly error?: { readonly message: string; readonly code?: string };
}

/** Disposing of the copier removes the staging directory. */
export async function openCopier(options: CopyOptions, signal?: AbortSignal): Promise<Copier> {
  const { from, permissions, staging, packed } = options;
  const { user, isImage = false } = permissions;
  await using stack = new AsyncDisposableStack();

  await mkdir(staging, { recursive: true, mode: 0o700 });
  stack.defer(() => removeAppFiles(staging));
  const work = join(staging, randomBytes(16).toString('hex'));
  await mkdir(work, { mode: 0o700 });
  if (user !== null) await chown(work, user, user);

  const worker = fileURLToPath(new URL('./copy.worker.ts', import.meta.url));
  const programs = [process.execPath, realpathSync(worker)];
  const folders = { from, work, ...(packed !== undefined && { packed }) };
  const { wrapper, seen } = await confine(permissions, folders, programs);
  // Without mounts, only the secret name of `work` keeps the app out.
  if (seen.work === realpathSync(work) && user !== null) await chmod(staging, 0o711);

  const [file = '', ...args] = [...wrapper, ...programs];
  const child = spawn(file, args, {
    cwd: '/',
    env: { PATH: process.env['PATH'] ?? '', NODE_NO_WARNINGS: '1' },
    timeout: COPY_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  });
  await once(child, 'spawn');

  const closed = once(child, 'close');
  const kill = (): void => void child.kill('SIGKILL');
  const stop = async (): Promise<void> => {
    signal?.removeEventListener('abort', kill);
    kill();
    await closed;
  };
  stack.defer(stop);
  signal?.addEventListener('abort', kill);

  let stderr = '';
  child.stderr.on('data', (text) => (stderr = `${stderr}${text}`.slice(0, STDERR_CHARS_MAX)));
  // The missing response reports a process that has exited.
  child.stdin.on('error', () => undefined);
  const send = (message: unknown): void => void child.stdin.write(`${JSON.stringify(message)}\n`);
  const responses = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  send({ user: user && (isImage ? 0 : user), isImage, ...seen } satisfies CopyStart);

  const kept = stack.move();
  return {
    kill,
    async call(...request) {
      signal?.throwIfAborted();
      send(request);
      const line = await responses.next();
      if (line.done) await closed;
      signal?.throwIfAborted();
      if (line.done) throw copyFailed(from, stderr.trim() || 'the copying process was terminated');

      const { result, error } = JSON.parse(line.value) as CopierResponse;
      if (error === undefined) return result;
      throw copyFailed(from, error.message.replace(`'${seen.from}/`, `'${from}/`), error.code);
    },
    async moveTo(to) {
      await stop();
      if (user !== null) await chown(join(work, 'copy'), 0, 0);
      await rename(join(work, 'copy'), to);
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

const copyFailed = (from: string, why: string, errno?: string): Error =>
  dataError('MESH_ERR_DATA_COPY', `Copying ${from} failed: ${why}.`, {
    ...(errno === 'EACCES' && {
      hint: "The mesh copies data with the app's permissions. Make that file readable for the owner of the volume, or remove the file.",
    }),
  });
