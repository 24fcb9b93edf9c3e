/**
 * Worker tasks for packing. Small files are packed in batches and read once, so the hashed bytes
 * are the packed bytes. A large file is hashed by one task and deflated by several. Its identity
 * and each segment's CRC-32 ensure that all tasks saw the same content.
 */
import { createHash, hash } from 'node:crypto';
import { closeSync } from 'node:fs';
import { constants, crc32, deflateRawSync } from 'node:zlib';
import type { Progress } from '../../system/pool/task.worker.ts';
import { uninterrupted } from '../../system/pool/termination.ts';
import {
  changedError,
  contentOf,
  openRegular,
  readFully,
  writeFully,
  type FileIdentity,
  type ListedFile,
} from './file-identity.ts';
import { APP_PREFIX, MODES, bytesOf, centralHeader, hashedLine, localHeader } from './layout.ts';
import { NewFiles } from './unpacked.fs.ts';

/**
 * The zlib level. Level 1 is as fast as pigz -1, and higher levels save too few bytes for their
 * time.
 */
const LEVEL = 1;
/**
 * Smaller files are stored uncompressed. They are a third of a `node_modules`, and deflating them
 * saves only 2 % of its size.
 */
const DEFLATED_MIN = 2048;
/** The size of a separately deflated block. Never change it: reproducible packing depends on it. */
const BLOCK_BYTES = 1024 * 1024;

/** The amount that one task deflates. At this size, task overhead is below 1 %. */
export const SEGMENT_BYTES = 4 * BLOCK_BYTES;
/** The deflate window (RFC 1951 §2). Each block is primed with this much of the previous one. */
const WINDOW_BYTES = 32 * 1024;

export interface FilesPayload {
  readonly task: 'files';
  readonly folder: string;
  readonly files: readonly ListedFile[];
  /** Receives the headers and data. Shared memory avoids a copy between threads. */
  readonly out: SharedArrayBuffer;
  /** A private folder that also receives a copy of each file, except symlinks. */
  readonly into?: string | undefined;
}

export interface DigestPayload {
  readonly task: 'digest';
  /** The full path of the file. A running 0.6.0 sends this key after npm has replaced its files. */
  readonly place: string;
  readonly identity: FileIdentity;
  readonly file: ListedFile;
  readonly into: string | undefined;
}

export interface DeflatePayload extends Pick<DigestPayload, 'place' | 'identity' | 'file'> {
  readonly task: 'deflate';
  /** The offset of the segment. */
  readonly offset: number;
  readonly out: SharedArrayBuffer;
}

/**
 * Throws MESH_ERR_SPORE_UNREADABLE or _INPUT_CHANGED, and _WRITE or _NO_SPACE when writing copies.
 */
export function run(payload: FilesPayload | DigestPayload | DeflatePayload, progress: Progress) {
  if (payload.task === 'files') return packFiles(payload);
  const { fd, identity, bytes } = openRegular(payload.place, { followLink: true });
  try {
    if (identity !== payload.identity || bytes !== payload.file.bytes)
      throw changedError(payload.place);
    return payload.task === 'digest'
      ? digestFile(fd, payload, progress)
      : deflateSegment(fd, payload);
  } finally {
    closeSync(fd);
  }
}

/** A read buffer reused between batches. */
let content = Buffer.alloc(0);

/**
 * Fills the first `length` bytes of `out`. Offsets in `directory` are relative to the start of
 * `out`.
 */
export function packFiles({ folder, files, out, into }: FilesPayload) {
  const largest = files.reduce((max, { bytes }) => Math.max(max, bytes), 0);
  if (content.length < largest) content = Buffer.allocUnsafeSlow(largest);
  const packed = new Uint8Array(out);
  const copies = into === undefined ? undefined : new NewFiles(into);
  const headers: Buffer[] = [];
  const links = [];
  let [lines, length] = ['', 0];
  for (const file of files) {
    const bytes = contentOf(`${folder}/${file.path}`, file, content);
    if (file.mode === MODES.link) links.push({ path: file.path, target: bytes.toString('utf8') });
    else copies?.write(file, (fd) => writeFully(fd, bytes));
    const isWorthwhile = file.mode !== MODES.link && bytes.length >= DEFLATED_MIN;
    const deflated = isWorthwhile ? deflate(bytes) : bytes;
    const isDeflated = deflated.length < bytes.length;
    const data = isDeflated ? deflated : bytes;
    const sums = { bytes: bytes.length, crc: crc32(bytes), packedBytes: data.length, isDeflated };
    const entry = { name: APP_PREFIX + file.path, mode: file.mode, offset: length, ...sums };
    headers.push(bytesOf(centralHeader(entry)));
    lines += hashedLine(entry, hash('sha256', bytes));
    for (const part of [bytesOf(localHeader(entry)), data]) {
      packed.set(part, length);
      length += part.length;
    }
  }
  return { length, directory: Buffer.concat(headers), lines, links, stamps: copies?.stamps ?? [] };
}

/** zlib clears its tables for each file, so small files use small tables. */
function deflate(bytes: Buffer): Buffer {
  const windowBits = Math.min(15, Math.max(9, 32 - Math.clz32(bytes.length)));
  const memLevel = windowBits - 6;
  const chunkSize = Math.max(64, bytes.length + 1024);
  return uninterrupted(() =>
    deflateRawSync(bytes, { level: LEVEL, windowBits, memLevel, chunkSize }),
  );
}

export function digestFile(fd: number, { place, file, into }: DigestPayload, progress: Progress) {
  const buffer = Buffer.allocUnsafeSlow(BLOCK_BYTES);
  const sha256 = createHash('sha256');
  const segmentCrcs: number[] = [];
  let crc = 0;
  const read = (copyFd?: number): void => {
    for (let at = 0; at < file.bytes; at += BLOCK_BYTES) {
      const block = buffer.subarray(0, file.bytes - at);
      if (!readFully(fd, block, at)) throw changedError(place);
      sha256.update(block);
      crc = crc32(block, crc);
      segmentCrcs.push(crc32(block, at % SEGMENT_BYTES === 0 ? 0 : segmentCrcs.pop()));
      if (copyFd !== undefined) writeFully(copyFd, block);
      progress(at + block.length, file.bytes);
    }
  };
  const copies = into === undefined ? undefined : new NewFiles(into);
  if (copies) copies.write(file, read);
  else read();
  return { sha256: sha256.digest('hex'), crc, segmentCrcs, stamps: copies?.stamps ?? [] };
}

/**
 * Deflates a segment block by block. Each block starts with the previous block's window and ends on
 * a byte boundary, so consecutive segments form one deflate stream.
 */
export function deflateSegment(fd: number, payload: DeflatePayload) {
  const { place, file, offset } = payload;
  const length = Math.min(SEGMENT_BYTES, file.bytes - offset);
  const isLast = offset + length === file.bytes;
  const window = Math.min(offset, WINDOW_BYTES);
  const input = Buffer.allocUnsafeSlow(window + length);
  if (!readFully(fd, input, offset - window)) throw changedError(place);
  const out = Buffer.from(payload.out);
  let deflatedBytes = 0;
  for (let start = window; start < input.length; start += BLOCK_BYTES) {
    const end = Math.min(start + BLOCK_BYTES, input.length);
    const finishFlush =
      isLast && end === input.length ? constants.Z_FINISH : constants.Z_SYNC_FLUSH;
    const dictionary = input.subarray(Math.max(0, start - WINDOW_BYTES), start);
    const options = {
      level: LEVEL,
      memLevel: 9,
      chunkSize: BLOCK_BYTES + 1024,
      finishFlush,
      ...(dictionary.length > 0 ? { dictionary } : {}),
    };
    const block = uninterrupted(() => deflateRawSync(input.subarray(start, end), options));
    // Throws a RangeError where `copy` would silently write less.
    out.set(block, deflatedBytes);
    deflatedBytes += block.length;
  }
  return { deflatedBytes, crc: crc32(input.subarray(window)) };
}
