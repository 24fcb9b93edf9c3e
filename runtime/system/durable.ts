import { randomBytes } from 'node:crypto';
import { link, open, rename, rm, writeFile, type FileHandle } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { CodedError, codeOf } from '../../machines/kernel/coded-error.ts';
import { sporeError, type SporeErrorCode } from '../../machines/workload/spore-errors.ts';
import { fileFailure, isNoSpace } from './file-errors.ts';

/**
 * Like `fileFailure`, but for package files. Uses MESH_ERR_SPORE_NO_SPACE for a full disk, and
 * otherwise `code`.
 */
export function writeFailure(
  attempted: string,
  cause: unknown,
  code: SporeErrorCode = 'MESH_ERR_SPORE_WRITE',
): CodedError {
  if (cause instanceof CodedError) return cause;
  const { message, details = {} } = fileFailure(attempted, cause);
  return sporeError(isNoSpace(cause) ? 'MESH_ERR_SPORE_NO_SPACE' : code, message, {
    cause,
    details,
  });
}

/** Makes a rename or removal in `folder` survive a power loss. */
export async function syncFolder(folder: string): Promise<void> {
  const handle = await open(folder, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

export interface WriteOptions {
  /** The permissions of a new file, before the umask is applied. Default: 0644. */
  readonly mode?: number;
  /**
   * The error code for a package file (see `writeFailure`). Default: MESH_ERR_FILE_WRITE or
   * MESH_ERR_FILE_NO_SPACE.
   */
  readonly code?: SporeErrorCode;
}

/**
 * Writes a file atomically: writes a temporary file in the same directory, fsyncs it, renames it
 * and fsyncs the directory. `write` receives the open file and its temporary path.
 */
export async function writeAtomically<Result>(
  path: string,
  write: (file: FileHandle, temp: string) => Promise<Result>,
  options: WriteOptions = {},
  commit: (temp: string, path: string) => Promise<void> = rename,
): Promise<Result> {
  const temp = join(dirname(path), `.${basename(path)}.${randomBytes(8).toString('hex')}.tmp`);
  try {
    const file = await open(temp, 'wx', options.mode ?? 0o644);
    let result: Result;
    try {
      result = await write(file, temp);
      await file.sync();
    } finally {
      await file.close();
    }
    await commit(temp, path);
    await syncFolder(dirname(path));
    return result;
  } catch (cause) {
    await rm(temp, { force: true });
    const attempted = `Writing ${path}`;
    throw options.code
      ? writeFailure(attempted, cause, options.code)
      : fileFailure(attempted, cause);
  }
}

/** `writeAtomically` for content that is already in memory. */
export const writeFileAtomic = (
  path: string,
  content: string | Uint8Array,
  options?: WriteOptions,
): Promise<void> => writeAtomically(path, (file) => file.writeFile(content), options);

/** The errno codes of file systems without hard links, such as FAT and some network shares. */
const NO_LINKS = new Set(['EPERM', 'ENOTSUP', 'ENOSYS']);

/**
 * Like `writeFileAtomic`, but never replaces a file. Resolves to false if `path` exists. Of several concurrent callers
 * exactly one succeeds, and the others find its complete content.
 */
export async function createFileAtomic(
  path: string,
  content: string | Uint8Array,
  options: WriteOptions = {},
): Promise<boolean> {
  let isCreated = true;
  const commit = async (temp: string): Promise<void> => {
    try {
      await link(temp, path).catch((error: unknown) => {
        if (!NO_LINKS.has(codeOf(error) ?? '')) throw error;
        // Still exclusive, but a concurrent reader may briefly see a partial file.
        return writeFile(path, content, { flag: 'wx', flush: true, mode: options.mode ?? 0o644 });
      });
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') throw error;
      isCreated = false;
    }
    await rm(temp);
  };
  await writeAtomically(path, (file) => file.writeFile(content), options, commit);
  return isCreated;
}
