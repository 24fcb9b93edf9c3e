/**
 * The strict spore reader. Zip libraries cannot serve as verifiers: they accept most of a corpus of
 * broken zips, and disagree about the contents of the same file. This reader accepts a file only if
 * `layout.ts` accounts for every byte, and checks each entry's size, CRC-32 and end of compressed
 * data.
 */
import { createHash, hash as hashOf } from 'node:crypto';
import { closeSync } from 'node:fs';
import { basename } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { crc32, createInflateRaw, inflateRawSync } from 'node:zlib';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import {
  FILES_MAX,
  FOLDER_BYTES_MAX,
  MANIFEST_BYTES_MAX,
} from '../../../machines/workload/spore-limits.ts';
import { uninterrupted } from '../../system/pool/termination.ts';
import { openRegular, readFully, tooLarge, writeFully } from './file-identity.ts';
import { KIND_BYTES, notASpore } from './file-kind.ts';
import {
  APP_PREFIX,
  BINARY_NAME,
  CENTRAL,
  DIRECTORY_BYTES_MAX,
  END_READ_BYTES,
  MANIFEST_NAME,
  MANIFEST_OFFSET,
  MODES,
  centralHeader,
  endBytes,
  pathProblem,
  hashedLine,
  isInnerTarget,
  localHeader,
  localLength,
  readEnd,
  unixMode,
  type Entry,
  type Header,
} from './layout.ts';
import { NewFiles, type FileFacts } from './unpacked.fs.ts';

/**
 * The number of bytes read or inflated at a time. With zlib's default of 16 KiB, call overhead
 * dominates.
 */
const CHUNK_BYTES = 1024 * 1024;
/** Larger files are inflated as a stream. */
const AT_ONCE_MAX = 32 * 1024 * 1024;
/** The maximum length of a symlink target. */
const TARGET_BYTES_MAX = 4096;
/** The amount that one thread unpacks at a time. A larger file gets its own part. */
const PART_BYTES = 4 * 1024 * 1024;
const PART_FILES = 500;

/** A run of consecutive files that one thread can read independently. */
export interface FolderPart {
  /** The files' central headers. */
  readonly directory: Uint8Array;
  /** The offset and length of the part within the spore. */
  readonly offset: number;
  readonly length: number;
}

interface SporeFileOptions {
  /** An open, empty file that receives the bytes as they are read. */
  readonly copyFd?: number | undefined;
  readonly onProgress?: (done: number, total: number) => void;
  /** Read only this part. No digest is computed. */
  readonly part?: FolderPart;
}

/**
 * An open spore. The same bytes are checked, hashed, copied and inflated, so a concurrent change to
 * the file cannot make the used content differ from the verified content. Throws
 * MESH_ERR_SPORE_UNREADABLE.
 */
export class SporeFile implements Disposable {
  readonly path: string;
  readonly bytes: number;
  readonly #fd: number;
  readonly #options: SporeFileOptions;
  readonly #hash = createHash('sha256');
  #position: number;
  #end: number;
  #ahead: Buffer = Buffer.alloc(0);
  #tail: Buffer = Buffer.alloc(0);

  constructor(path: string, options: SporeFileOptions) {
    ({ fd: this.#fd, bytes: this.bytes } = openRegular(path));
    this.path = path;
    this.#options = options;
    this.#position = options.part?.offset ?? 0;
    this.#end = this.#position + (options.part?.length ?? this.bytes);
  }

  [Symbol.dispose](): void {
    closeSync(this.#fd);
  }

  /** Reads bytes out of order, without hashing or copying them. */
  peek(offset: number, length: number): Buffer {
    return this.#fill(Buffer.allocUnsafeSlow(length), offset);
  }

  /** Reads and keeps everything from `offset` to the end, so that it is not read again. */
  tail(offset: number): Buffer {
    this.#end = offset;
    return (this.#tail = this.peek(offset, this.bytes - offset));
  }

  /** Reads the next bytes in file order. */
  next(length: number): Buffer {
    const missing = length - this.#ahead.length;
    if (missing > 0) {
      // Do not read ahead at the start, because often only the manifest is needed.
      const more = this.#position === 0 ? 0 : Math.min(CHUNK_BYTES, this.#end - this.#position);
      const ahead = Buffer.allocUnsafeSlow(this.#ahead.length + Math.max(missing, more));
      this.#take(this.#fill(ahead.subarray(this.#ahead.copy(ahead)), this.#position));
      this.#ahead = ahead;
      if (more > 0) this.#options.onProgress?.(this.#position, this.bytes);
    }
    const bytes = this.#ahead.subarray(0, length);
    this.#ahead = this.#ahead.subarray(length);
    return bytes;
  }

  /** Reads the remaining bytes and returns the SHA-256 of the whole file. Call it once, last. */
  digest(): Digest {
    while (this.#position < this.#end) this.next(this.#ahead.length || 1);
    this.#take(this.#tail);
    return this.#hash.digest('hex') as Digest;
  }

  #take(bytes: Buffer): void {
    if (this.#options.part === undefined) this.#hash.update(bytes);
    if (this.#options.copyFd !== undefined) writeFully(this.#options.copyFd, bytes);
    this.#position += bytes.length;
  }

  #fill(bytes: Buffer, offset: number): Buffer {
    try {
      if (readFully(this.#fd, bytes, offset)) return bytes;
    } catch (cause) {
      throw sporeError('MESH_ERR_SPORE_UNREADABLE', `Reading ${this.path} failed.`, { cause });
    }
    throw sporeError(
      'MESH_ERR_SPORE_UNREADABLE',
      `Reading ${this.path}: it was truncated while it was being read.`,
    );
  }
}

export interface Container {
  readonly manifest: Buffer;
  /** The entries after the manifest. */
  readonly entries: readonly Entry[];
  readonly isFolder: boolean;
  /** The total uncompressed size of the entries. */
  readonly bytes: number;
  readonly directory: Buffer;
}

const MANIFEST_HEADER_BYTES = CENTRAL.bytes + MANIFEST_NAME.length;

/**
 * Checks all headers that can be read before the data. For a previously verified file (`isKnown`),
 * reads only the manifest and returns no entries. Throws MESH_ERR_SPORE_CONTAINER or _TOO_LARGE,
 * after which the file can still be hashed.
 */
export function openContainer(file: SporeFile, bytesMax: number, isKnown = false): Container {
  if (file.bytes < END_READ_BYTES)
    throw refusal(file, `${file.bytes} bytes are too few for a spore`);
  const last = file.peek(file.bytes - END_READ_BYTES, END_READ_BYTES);
  const declared = readEnd(last);
  const end = endBytes(declared.entries, declared.bytes, declared.offset);
  if (!last.subarray(-end.length).equals(end))
    throw refusal(file, 'its end record is misplaced, so bytes are missing or were added');
  if (declared.offset + declared.bytes + end.length !== file.bytes)
    throw refusal(file, 'it has extra or missing bytes before, between or after its entries');
  if (declared.entries > FILES_MAX + 1)
    throw tooLarge('the files of a spore', declared.entries, FILES_MAX + 1);
  if (declared.bytes > DIRECTORY_BYTES_MAX)
    throw tooLarge('the directory of a spore', declared.bytes, DIRECTORY_BYTES_MAX);
  const tail = file.tail(declared.offset);
  if (!tail.subarray(declared.bytes).equals(end)) throw refusal(file, 'its end record has changed');
  const directory = tail.subarray(0, isKnown ? MANIFEST_HEADER_BYTES : declared.bytes);

  const [first, ...entries] = entriesIn(file, directory, 0);
  if (first?.name !== MANIFEST_NAME || first.mode !== MODES.file || first.isDeflated)
    throw refusal(file, `it does not begin with ${MANIFEST_NAME} as a stored file`);
  const final = entries.at(-1);
  const isWhole =
    final && endOf(final) === declared.offset && entries.length + 1 === declared.entries;
  if (!isKnown && !isWhole)
    throw refusal(file, 'it has extra or missing bytes between its entries');
  const program = entries.length === 1 && final?.name === BINARY_NAME ? final : undefined;
  if ([first.bytes, program?.bytes, program?.packedBytes].includes(0))
    throw refusal(file, 'an entry is empty');
  if (program === undefined) checkPaths(file, entries);
  else if (program.mode !== MODES.program || !program.isDeflated)
    throw refusal(file, `${BINARY_NAME} is not a deflated program`);
  else checkHeader(file, file.peek(program.offset, localLength(BINARY_NAME)), localHeader(program));

  if (first.bytes > MANIFEST_BYTES_MAX)
    throw tooLarge('the manifest of a spore', first.bytes, MANIFEST_BYTES_MAX);
  const bytes = entries.reduce((sum, entry) => sum + entry.bytes, 0);
  const limit = program ? bytesMax : Math.min(bytesMax, FOLDER_BYTES_MAX);
  if (bytes > limit) throw tooLarge(`the ${program ? 'binary' : 'files'} of a spore`, bytes, limit);

  const head = file.next(endOf(first));
  checkHeader(file, head.subarray(0, MANIFEST_OFFSET), localHeader(first));
  const manifest = head.subarray(MANIFEST_OFFSET);
  if (crc32(manifest) !== first.crc)
    throw refusal(file, `${MANIFEST_NAME} does not match the CRC-32 in its headers`);
  return { manifest, entries, isFolder: program === undefined, bytes, directory };
}

const endOf = (entry: Entry): number => entry.offset + localLength(entry.name) + entry.packedBytes;

/** Parses consecutive central headers. The first entry's local header is at `offset`. */
function entriesIn(file: SporeFile, directory: Buffer, offset: number): Entry[] {
  const entries: Entry[] = [];
  for (let at = 0; at < directory.length;) {
    if (at + CENTRAL.bytes > directory.length) throw refusal(file, 'its directory is cut off');
    const end = at + CENTRAL.bytes + directory.readUInt16LE(at + CENTRAL.name);
    const header = directory.subarray(at, end);
    const mode = header.readUInt32LE(CENTRAL.mode) >>> 16;
    const entry: Entry = {
      name: header.toString('utf8', CENTRAL.bytes),
      mode: Object.values(MODES).find((one) => unixMode(one) === mode) ?? MODES.file,
      bytes: header.readUInt32LE(CENTRAL.size),
      crc: header.readUInt32LE(CENTRAL.crc),
      packedBytes: header.readUInt32LE(CENTRAL.packed),
      isDeflated: header.readUInt16LE(CENTRAL.method) === 8,
      offset,
    };
    checkHeader(file, header, centralHeader(entry));
    if (!entry.isDeflated && entry.packedBytes !== entry.bytes)
      throw refusal(file, `${titleOf(entry)} is not compressed, but its two sizes differ`);
    entries.push(entry);
    [at, offset] = [end, endOf(entry)];
  }
  return entries;
}

function checkHeader(file: SporeFile, bytes: Buffer, expected: Header): void {
  let at = 0;
  for (const [field, width, value] of expected.fields) {
    const found = bytes.readUIntLE(at, width);
    at += width;
    if (found === value) continue;
    const difference = `${field} is 0x${found.toString(16)}, expected 0x${value.toString(16)}`;
    throw refusal(file, `a header of ${titleOf(expected)}: ${difference}`);
  }
  if (!bytes.subarray(at).equals(Buffer.from(expected.name)))
    throw refusal(file, `a header of ${titleOf(expected)} has a different name`);
}

/**
 * Checks that the paths are sorted and unique, and that no file or link is a parent of another
 * path.
 */
function checkPaths(file: SporeFile, entries: readonly Entry[]): void {
  const leaves = new Set<string>();
  let last = Buffer.alloc(0);
  const problemOf = ({ name }: Entry): string | undefined => {
    if (!name.startsWith(APP_PREFIX)) return `it is not under ${APP_PREFIX}`;
    const problem = pathProblem(name.slice(APP_PREFIX.length));
    if (problem !== undefined) return problem;
    const bytes = Buffer.from(name);
    if (Buffer.compare(last, bytes) >= 0) return 'it is out of order or duplicated';
    last = bytes;
    for (let at = name.indexOf('/'); at !== -1; at = name.indexOf('/', at + 1))
      if (leaves.has(name.slice(0, at))) return 'one of its parent folders is a file';
    leaves.add(name);
    return undefined;
  };
  for (const entry of entries) {
    const problem = problemOf(entry);
    if (problem !== undefined) throw refusal(file, `${titleOf(entry)}: ${problem}`);
  }
}

/**
 * Reads all entries and returns the signed hash. A program is written to `fd`. Throws
 * MESH_ERR_SPORE_CONTAINER or _DATA.
 */
export async function readContent(
  file: SporeFile,
  { entries, isFolder }: Container,
  fd?: number,
): Promise<string> {
  if (isFolder) return hashOf('sha256', (await readFiles(file, entries)).lines);
  const [program] = entries as [Entry];
  checkHeader(file, file.next(localLength(program.name)), localHeader(program));
  return readStream(file, program, fd);
}

/** Splits a folder's files into parts. */
export function partsOf({ entries, directory }: Container): FolderPart[] {
  const parts: { from: number; to: number; offset: number; end: number }[] = [];
  let [at, files, bytes] = [MANIFEST_HEADER_BYTES, 0, 0];
  for (const entry of entries) {
    let part = parts.at(-1);
    if (part === undefined || files === PART_FILES || bytes + entry.bytes > PART_BYTES) {
      parts.push((part = { from: at, to: at, offset: entry.offset, end: 0 }));
      files = bytes = 0;
    }
    part.to = at += CENTRAL.bytes + directory.readUInt16LE(at + CENTRAL.name);
    part.end = endOf(entry);
    files++;
    bytes += entry.bytes;
  }
  return parts.map(({ from, to, offset, end }) => ({
    directory: new Uint8Array(directory.subarray(from, to)),
    offset,
    length: end - offset,
  }));
}

/** Verifies a part's files while writing them under `into`, a folder owned by this user. */
export async function readPart(path: string, part: FolderPart, into: string): Promise<FileFacts> {
  using file = new SporeFile(path, { part });
  const entries = entriesIn(file, Buffer.from(part.directory), part.offset);
  return await readFiles(file, entries, new NewFiles(into));
}

async function readFiles(
  file: SporeFile,
  entries: readonly Entry[],
  copies?: NewFiles,
): Promise<FileFacts> {
  let lines = '';
  const links = [];
  for (const entry of entries) {
    checkHeader(file, file.next(localLength(entry.name)), localHeader(entry));
    const path = entry.name.slice(APP_PREFIX.length);
    if (entry.mode === MODES.link) {
      if (entry.packedBytes > TARGET_BYTES_MAX) throw dataError(entry, 'its target is too long');
      const bytes = file.next(entry.packedBytes);
      if (entry.isDeflated || crc32(bytes) !== entry.crc) throw dataError(entry, 'it is damaged');
      const target = bytes.toString('utf8');
      if (!isInnerTarget(path, target))
        throw refusal(file, `${titleOf(entry)} is a link that points outside the folder`);
      lines += hashedLine(entry, hashOf('sha256', target));
      links.push({ path, target });
      continue;
    }
    const read = Math.max(entry.bytes, entry.packedBytes) <= AT_ONCE_MAX ? readAtOnce : readStream;
    const fd = copies?.open({ path, mode: entry.mode });
    try {
      lines += hashedLine(entry, await read(file, entry, fd));
    } finally {
      if (fd !== undefined) copies?.close(fd, path);
    }
  }
  return { lines, links, stamps: copies?.stamps ?? [] };
}

/** Writes an entry to `fd`, if given, and returns its SHA-256. */
function readAtOnce(file: SporeFile, entry: Entry, fd: number | undefined): string {
  const packed = file.next(entry.packedBytes);
  const bytes = entry.isDeflated ? inflated(packed, entry) : packed;
  if (bytes.length !== entry.bytes || crc32(bytes) !== entry.crc)
    throw dataError(entry, 'its size or CRC-32 does not match its headers');
  if (fd !== undefined) writeFully(fd, bytes);
  return hashOf('sha256', bytes);
}

function inflated(packed: Buffer, entry: Entry): Buffer {
  let result: { readonly buffer: Buffer; readonly engine: { readonly bytesWritten: number } };
  try {
    // Use a single chunk to avoid concatenation. One byte too many fails immediately.
    const chunkSize = Math.max(64, entry.bytes + 1);
    const options = { info: true, maxOutputLength: Math.max(1, entry.bytes), chunkSize };
    result = uninterrupted(() => inflateRawSync(packed, options)) as unknown as typeof result;
  } catch (cause) {
    throw dataError(entry, 'its compressed data is damaged, or longer than its headers say', cause);
  }
  if (result.engine.bytesWritten !== packed.length)
    throw dataError(entry, 'there are extra bytes after its compressed data');
  return result.buffer;
}

/** Like `readAtOnce`, in bounded memory. An entry never grows beyond its declared size. */
async function readStream(file: SporeFile, entry: Entry, fd: number | undefined): Promise<string> {
  const hash = createHash('sha256');
  let [bytes, crc] = [0, 0];
  function* chunks(): Generator<Buffer> {
    for (let left = entry.packedBytes; left > 0; left -= CHUNK_BYTES)
      yield file.next(Math.min(CHUNK_BYTES, left));
  }
  const take = (chunk: Buffer): void => {
    bytes += chunk.length;
    if (bytes > entry.bytes) throw dataError(entry, 'it is longer than its headers say');
    crc = crc32(chunk, crc);
    hash.update(chunk);
    if (fd !== undefined) writeFully(fd, chunk);
  };
  if (entry.isDeflated) await inflateStream(entry, chunks(), take);
  else for (const chunk of chunks()) take(chunk);
  if (bytes !== entry.bytes || crc !== entry.crc)
    throw dataError(entry, 'its size or CRC-32 does not match its headers');
  return hash.digest('hex');
}

async function inflateStream(
  entry: Entry,
  packed: Iterable<Buffer>,
  take: (chunk: Buffer) => void,
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const source = Readable.from(packed, { objectMode: false }).on('error', reject);
  const inflate = uninterrupted(() => createInflateRaw({ chunkSize: CHUNK_BYTES }));
  inflate.on('error', (cause) => reject(dataError(entry, 'its compressed data is damaged', cause)));
  const sink = new Writable({
    highWaterMark: 4 * CHUNK_BYTES,
    // Deferred, so that zlib's thread gets the next chunk before this thread is busy.
    write: (chunk: Buffer, _, done) =>
      void setImmediate(() => {
        try {
          if (!sink.destroyed) take(chunk);
          done();
        } catch (error) {
          reject(error);
        }
      }),
  });
  source.pipe(inflate).pipe(sink).on('error', reject).on('finish', resolve);
  // Stop all streams, because the descriptor may be closed and reused for another file.
  await promise.finally(() => [source, inflate, sink].forEach((stream) => stream.destroy()));
  if (inflate.bytesWritten !== entry.packedBytes)
    throw dataError(entry, 'there are extra bytes after its compressed data');
}

const titleOf = ({ name }: Entry | Header): string => JSON.stringify(name.slice(0, 200));

/** If the file is not a spore at all, the error says what it is instead of which byte differs. */
function refusal(file: SporeFile, reason: string): CodedError {
  const message =
    notASpore(file.path, file.peek(0, Math.min(KIND_BYTES, file.bytes))) ??
    `${basename(file.path)} was damaged or changed: ${reason}.`;
  return sporeError('MESH_ERR_SPORE_CONTAINER', message, { details: { reason } });
}

const dataError = (entry: Entry, what: string, cause?: unknown): CodedError =>
  sporeError('MESH_ERR_SPORE_DATA', `Reading ${titleOf(entry)} of a spore: ${what}.`, { cause });
