import {
  closeSync,
  constants,
  fstatSync,
  openSync,
  readSync,
  readlinkSync,
  writeSync,
} from 'node:fs';
import { codeOf, type CodedError } from '../../../machines/kernel/coded-error.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { MODES, isInnerTarget, type FolderMode } from './layout.ts';

/** Identifies a file and its version. It changes when the file is replaced or modified. */
export type FileIdentity = string;

export interface OpenFile {
  readonly fd: number;
  readonly bytes: number;
  readonly identity: FileIdentity;
}

/**
 * Opens a regular file for reading. It uses O_NONBLOCK, because opening a FIFO would otherwise wait for a
 * writer. Throws MESH_ERR_SPORE_UNREADABLE.
 */
export function openRegular(path: string, { followLink = false } = {}): OpenFile {
  const noFollow = followLink ? 0 : constants.O_NOFOLLOW;
  let fd: number;
  try {
    fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK | noFollow);
  } catch (cause) {
    throw sporeError('MESH_ERR_SPORE_UNREADABLE', openFailure(path, codeOf(cause)), { cause });
  }
  const stat = fstatSync(fd, { bigint: true });
  if (!stat.isFile()) {
    closeSync(fd);
    const what = stat.isDirectory() ? 'a folder' : 'a device, a pipe or a socket';
    throw sporeError('MESH_ERR_SPORE_UNREADABLE', `${path} is ${what}, not a file.`);
  }
  const identity = `${stat.dev}:${stat.ino}:${stat.size}:${stat.mtimeNs}:${stat.ctimeNs}`;
  return { fd, bytes: Number(stat.size), identity };
}

function openFailure(path: string, code: string | undefined): string {
  if (code === 'ENOENT') return `The file ${path} does not exist.`;
  if (code === 'ELOOP') return `${path} is a symbolic link; specify the file that it points to.`;
  return `Opening ${path} failed.`;
}

/** Reads a small regular file of at most `bytesMax`. Throws MESH_ERR_SPORE_UNREADABLE or _TOO_LARGE. */
export function readSmallFile(path: string, bytesMax: number): Buffer {
  const { fd, bytes } = openRegular(path, { followLink: true });
  try {
    if (bytes > bytesMax) throw tooLarge(path, bytes, bytesMax);
    const content = Buffer.alloc(bytes);
    return content.subarray(0, readSync(fd, content, 0, bytes, 0));
  } finally {
    closeSync(fd);
  }
}

/** Reads up to `bytesMax` from the start of a regular file. Throws MESH_ERR_SPORE_UNREADABLE. */
export function readStart(path: string, bytesMax: number): Buffer {
  const { fd, bytes } = openRegular(path, { followLink: true });
  try {
    const content = Buffer.alloc(Math.min(bytes, bytesMax));
    return content.subarray(0, readSync(fd, content, 0, content.length, 0));
  } finally {
    closeSync(fd);
  }
}

/** Builds the error for something that exceeds a size limit. */
export function tooLarge(what: string, bytes: number, limit: number): CodedError {
  return sporeError(
    'MESH_ERR_SPORE_TOO_LARGE',
    `Reading ${what}: it has ${bytes} bytes, but the limit is ${limit}.`,
    { details: { bytes, limit } },
  );
}

/** Fills `bytes`, reading from `offset`. Returns false if the file is too short. */
export function readFully(fd: number, bytes: Uint8Array, offset: number): boolean {
  for (let done = 0, read; done < bytes.length; done += read) {
    read = readSync(fd, bytes, done, bytes.length - done, offset + done);
    if (read === 0) return false;
  }
  return true;
}

/** Writes all of `bytes` at the file's position. */
export function writeFully(fd: number, bytes: Uint8Array): void {
  for (let done = 0; done < bytes.length;) done += writeSync(fd, bytes, done);
}

/** A file's metadata at the time it was listed. */
export interface ListedFile {
  /** Relative to the folder. */
  readonly path: string;
  readonly mode: FolderMode;
  readonly bytes: number;
  /** The modification time. */
  readonly mtimeMs: number;
}

/**
 * Reads a file into `input`, or returns a symlink's target. Throws if the file has changed since it
 * was listed.
 */
export function contentOf(
  fullPath: string,
  { path, mode, bytes, mtimeMs }: ListedFile,
  input: Buffer,
): Buffer {
  try {
    if (mode === MODES.link) {
      const target = readlinkSync(fullPath, { encoding: 'buffer' });
      if (target.length !== bytes || !isInnerTarget(path, target.toString('utf8')))
        throw changedError(fullPath);
      return target;
    }
    const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = constants;
    const fd = openSync(fullPath, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    try {
      const isWhole = readFully(fd, input.subarray(0, bytes), 0);
      const stat = fstatSync(fd);
      const isSame = stat.isFile() && stat.size === bytes && stat.mtimeMs === mtimeMs;
      if (!isWhole || !isSame) throw changedError(fullPath);
      return input.subarray(0, bytes);
    } finally {
      closeSync(fd);
    }
  } catch (cause) {
    if (codeOf(cause) === 'MESH_ERR_SPORE_INPUT_CHANGED') throw cause;
    const message = `Packing ${fullPath}: it cannot be read.`;
    throw sporeError('MESH_ERR_SPORE_UNREADABLE', message, { cause });
  }
}

export const changedError = (path: string): CodedError =>
  sporeError('MESH_ERR_SPORE_INPUT_CHANGED', `Packing ${path}: it changed while it was packed.`);
