/**
 * Splits a package into content-defined pieces (FastCDC's gear hash), so that unchanged files
 * produce the same pieces in the next version, wherever they are in it. Pieces form groups, so that
 * two computers can compare a few groups first, and then only the pieces of groups that differ. The
 * chunking rules and the digest length are part of the `mesh receive` protocol.
 */
import { hash } from 'node:crypto';
import { open, type FileHandle } from 'node:fs/promises';
import { MANIFEST_BYTES_MAX } from '../../../machines/workload/spore-limits.ts';
import { readStart } from './file-identity.ts';
import {
  CENTRAL,
  DIRECTORY_BYTES_MAX,
  END_READ_BYTES,
  LOCAL_BYTES,
  LOCAL_CRC_OFFSET,
  MANIFEST_OFFSET,
  readEnd,
} from './layout.ts';

/** A smaller piece costs more to identify than to send. */
const PIECE_MIN = 2 * 1024;
export const PIECE_MAX = 64 * 1024;
/** After the minimum size, a piece boundary occurs every 2^PIECE_BITS bytes on average. */
const PIECE_BITS = 13;
/**
 * A group boundary occurs every 2^GROUP_BITS bytes on average, or after GROUP_PIECES_MAX pieces.
 */
const GROUP_BITS = 18;
const GROUP_PIECES_MAX = 256;

/**
 * A truncated SHA-256. The whole package's digest is verified, so this only needs to avoid
 * accidental collisions.
 */
export const PIECE_DIGEST_BYTES = 16;

const READ_BYTES = 1024 * 1024;

/** Bytes that replace the file's content starting at `from`. */
interface Tail {
  readonly from: number;
  readonly bytes: Buffer;
}

/**
 * A view of a file as it is sent. A package's central directory holds each file's offset, and one
 * longer file changes all later offsets. The offsets follow from the sizes, so this view zeroes
 * them and `restoreOffsets` rebuilds them.
 */
export class SentFile implements AsyncDisposable {
  readonly bytes: number;
  readonly #file: FileHandle;
  readonly #tail: Tail | undefined;

  private constructor(file: FileHandle, bytes: number, tail: Tail | undefined) {
    this.#file = file;
    this.bytes = bytes;
    this.#tail = tail;
  }

  static async open(path: string): Promise<SentFile> {
    const file = await open(path, 'r');
    try {
      const { size } = await file.stat();
      const directory = await directoryOf(file, size);
      const isPackage = directory !== undefined && changeOffsets(directory, 'clear');
      return new SentFile(file, size, isPackage ? directory : undefined);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /** True if the receiver must call `restoreOffsets` to rebuild the file. */
  get hasOffsets(): boolean {
    return this.#tail !== undefined;
  }

  async read(position: number, length: number): Promise<Buffer> {
    const bytes = Buffer.allocUnsafe(length);
    await readFully(this.#file, bytes, position);
    const { from, bytes: tail } = this.#tail ?? { from: this.bytes, bytes: Buffer.alloc(0) };
    const at = Math.max(0, from - position);
    if (at < length) tail.copy(bytes, at, Math.max(0, position - from));
    return bytes;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file.close();
  }
}

/**
 * Rebuilds the offsets in a package assembled from a `SentFile`. Returns false if the file is not a
 * package.
 */
export async function restoreOffsets(file: FileHandle, size: number): Promise<boolean> {
  const directory = await directoryOf(file, size);
  if (directory === undefined || !changeOffsets(directory, 'restore')) return false;
  await file.write(directory.bytes, 0, directory.bytes.length, directory.from);
  return true;
}

async function directoryOf(file: FileHandle, size: number): Promise<Tail | undefined> {
  if (size < END_READ_BYTES) return undefined;
  const end = Buffer.allocUnsafe(END_READ_BYTES);
  await readFully(file, end, size - end.length);
  const { bytes: length, offset: from } = readEnd(end);
  if (length === 0 || length > DIRECTORY_BYTES_MAX || from + length > size) return undefined;
  const bytes = Buffer.allocUnsafe(length);
  await readFully(file, bytes, from);
  return { from, bytes };
}

/**
 * Changes the offsets in place. Returns false, leaving the buffer unusable, if the directory does
 * not match `layout.ts`.
 */
function changeOffsets({ from, bytes }: Tail, change: 'clear' | 'restore'): boolean {
  let offset = 0;
  for (let at = 0; at < bytes.length;) {
    if (at + CENTRAL.bytes > bytes.length || offset > from) return false;
    const fieldAt = at + CENTRAL.offset;
    if (bytes.readUInt32LE(fieldAt) !== (change === 'clear' ? offset : 0)) return false;
    bytes.writeUInt32LE(change === 'clear' ? 0 : offset, fieldAt);
    const nameBytes = bytes.readUInt16LE(at + CENTRAL.name);
    offset += LOCAL_BYTES + nameBytes + bytes.readUInt32LE(at + CENTRAL.packed);
    at += CENTRAL.bytes + nameBytes;
  }
  return offset === from;
}

async function readFully(file: FileHandle, into: Buffer, position: number): Promise<void> {
  for (let done = 0; done < into.length;) {
    const { bytesRead } = await file.read(into, done, into.length - done, position + done);
    if (bytesRead === 0) throw new Error('The file became shorter while it was read.');
    done += bytesRead;
  }
}

export interface Piece {
  readonly length: number;
  readonly digest: Buffer;
}

/** A run of consecutive pieces. Its digest is the hash of their digests. */
export interface Group extends Piece {
  readonly position: number;
  readonly pieces: readonly Piece[];
}

/** 256 deterministic pseudorandom 32-bit numbers. */
const GEAR = Uint32Array.from({ length: 256 }, (_, byte) =>
  hash('sha256', `mesh receive ${byte}`, 'buffer').readUInt32LE(),
);

/** Yields a file's groups of pieces in order. */
export async function* groupsOf(file: SentFile): AsyncGenerator<Group> {
  let pieces: Piece[] = [];
  let start = 0;
  let position = 0;
  let ahead = Buffer.alloc(0);
  const group = (): Group => {
    const digest = digestOf(Buffer.concat(pieces.map((piece) => piece.digest)));
    return { position: start, length: position - start, digest, pieces };
  };
  while (position < file.bytes) {
    if (ahead.length < PIECE_MAX) {
      const from = position + ahead.length;
      const more = await file.read(from, Math.min(READ_BYTES, file.bytes - from));
      ahead = Buffer.concat([ahead, more]);
    }
    const { length, isLast } = firstPiece(ahead);
    pieces.push({ length, digest: digestOf(ahead.subarray(0, length)) });
    ahead = ahead.subarray(length);
    position += length;
    if (!isLast && pieces.length < GROUP_PIECES_MAX) continue;
    yield group();
    [pieces, start] = [[], position];
  }
  if (pieces.length > 0) yield group();
}

/**
 * Finds the end of the first piece, and whether it also ends a group. The upper bits of the hash
 * depend on the last 32 bytes.
 */
function firstPiece(bytes: Buffer): { readonly length: number; readonly isLast: boolean } {
  const end = Math.min(bytes.length, PIECE_MAX);
  for (let at = PIECE_MIN, gear = 0; at < end; at++) {
    gear = ((gear << 1) + (GEAR[bytes[at] ?? 0] ?? 0)) >>> 0;
    if (gear >>> (32 - PIECE_BITS) !== 0) continue;
    return { length: at + 1, isLast: gear >>> (32 - GROUP_BITS) === 0 };
  }
  return { length: end, isLast: false };
}

const digestOf = (bytes: Uint8Array): Buffer =>
  hash('sha256', bytes, 'buffer').subarray(0, PIECE_DIGEST_BYTES);

/** The fields read from an unverified manifest. */
export interface UnverifiedManifest {
  readonly name?: unknown;
  readonly image?: unknown;
  readonly integrity?: { readonly binary_size?: unknown; readonly files?: unknown };
  readonly runtime?: { readonly env?: { readonly PATH?: unknown } };
}

/**
 * Reads a package's app name and PATH without verifying it. Returns undefined if the package is
 * damaged.
 */
export function readUnverifiedManifest(path: string): UnverifiedManifest | undefined {
  try {
    const start = readStart(path, MANIFEST_OFFSET);
    const length = start.readUInt32LE(LOCAL_CRC_OFFSET + 8);
    if (length > MANIFEST_BYTES_MAX) return undefined;
    const manifest = readStart(path, MANIFEST_OFFSET + length).subarray(MANIFEST_OFFSET);
    return JSON.parse(manifest.toString('utf8')) as UnverifiedManifest;
  } catch {
    // The package is damaged or was removed. Its pieces come from another package or are sent.
    return undefined;
  }
}
