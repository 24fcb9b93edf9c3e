/** Packs and signs a program or an app's files. `layout.ts` describes the format. */
import { hash } from 'node:crypto';
import { closeSync } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { WorkerPool, WorkerTask } from '../../../actors/pool/ports.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import {
  BINARY_BYTES_FORMAT_MAX,
  FOLDER_BYTES_MAX,
} from '../../../machines/workload/spore-limits.ts';
import { writeAtomically } from '../../system/durable.ts';
import { workerModule } from '../../system/pool/worker-module.ts';
import { changedError, openRegular, tooLarge, type ListedFile } from './file-identity.ts';
import {
  APP_PREFIX,
  BINARY_NAME,
  CENTRAL,
  MANIFEST_NAME,
  MANIFEST_OFFSET,
  MODES,
  bytesOf,
  centralHeader,
  endBytes,
  hashedLine,
  localHeader,
  localLength,
} from './layout.ts';
import { SMALL_FOLDER, overLimit } from './list-folder.ts';
import { signed, sizeOf } from './signed-manifest.ts';
import type { KeyFile } from './signing.ts';
import type { SmallPayload, SmallSpore } from './small-pack.worker.ts';
import {
  SEGMENT_BYTES,
  type deflateSegment,
  type digestFile,
  type packFiles,
  type DeflatePayload,
  type DigestPayload,
  type FilesPayload,
} from './spore-pack.worker.ts';
import { APP_FOLDER, joinFacts, type FileFacts } from './unpacked.fs.ts';
import { finishTask } from './verify.ts';

/** The size of a batch that one thread packs in memory. */
const BATCH_BYTES = 2 * 1024 * 1024;
const BATCH_FILES = 500;
/** Larger files are split across all threads. */
const FILE_BYTES = 16 * 1024 * 1024;
/** Room for the result of any task: the largest batch, with headers for the longest paths. */
const RESULT_BYTES = FILE_BYTES + BATCH_FILES * 1_200;

interface PackBase {
  /** The parsed manifest, as written by the user. */
  readonly manifest: unknown;
  readonly key: KeyFile;
  /** Replaced if it exists. */
  readonly outPath: string;
  /** RFC 3339 in whole UTC seconds; part of the signed manifest. */
  readonly createdAt: string;
  /**
   * The maximum number of tasks running or waiting to be written. Default: the core count plus two.
   * Does not affect the output.
   */
  readonly parallel?: number;
  readonly onProgress?: (done: number, total: number) => void;
  readonly signal?: AbortSignal;
}

export interface PackOptions extends PackBase {
  readonly binaryPath: string;
  /** The default and maximum is the largest size that a zip header can hold. */
  readonly binaryBytesMax?: number;
}

export interface FolderPackOptions extends PackBase {
  readonly folder: string;
  /** The files, as returned by `listFolder`. */
  readonly files: readonly ListedFile[];
  /** An empty private folder that receives the same output as `unpackSpore`. */
  readonly unpackTo?: string;
}

export interface PackedSpore {
  readonly path: string;
  readonly digest: Digest;
  readonly bytes: number;
  readonly manifest: SporeManifest;
}

/**
 * Packs and signs a binary, and writes the spore to `outPath` atomically. The same binary,
 * manifest, key and `createdAt` give the same bytes on the same Node build and CPU type; elsewhere,
 * zlib may compress the same content differently. Rejects with MESH_ERR_SPORE_MANIFEST,
 * _UNREADABLE, _TOO_LARGE, _INPUT_CHANGED, _NO_SPACE, _WRITE, or a worker pool error.
 */
export async function packSpore(pool: WorkerPool, options: PackOptions): Promise<PackedSpore> {
  const { binaryPath: path, binaryBytesMax = BINARY_BYTES_FORMAT_MAX } = options;
  const { bytes } = identify(path, true);
  if (bytes === 0) throw sporeError('MESH_ERR_SPORE_UNREADABLE', `Packing ${path}: it is empty.`);
  if (bytes > binaryBytesMax) throw tooLarge(path, bytes, binaryBytesMax);
  const files = [{ path, mode: MODES.program, bytes, mtimeMs: 0 }];
  return packOnThreads(pool, { ...options, folder: '', files }, 'program');
}

/** Like `packSpore`, for a folder. */
export async function packFolder(
  pool: WorkerPool,
  options: FolderPackOptions,
): Promise<PackedSpore> {
  const { folder, files } = options;
  const bytes = sizeOf(files);
  if (bytes > FOLDER_BYTES_MAX)
    throw overLimit(
      folder,
      `more than ${FOLDER_BYTES_MAX / 1024 ** 3} GiB in files`,
      files,
      (file) => file.bytes,
    );
  const isSmall = files.length <= SMALL_FOLDER.files && bytes <= SMALL_FOLDER.bytes;
  const hasLinks = files.some(({ mode }) => mode === MODES.link);
  return isSmall && !hasLinks ? packSmall(pool, options) : packOnThreads(pool, options, 'folder');
}

function packSmall(pool: WorkerPool, options: FolderPackOptions): Promise<PackedSpore> {
  const { folder, files, manifest, key, createdAt, outPath, unpackTo, signal } = options;
  const payload = { folder, files, manifest, key, createdAt, unpackTo };
  return writeSpore(outPath, async (out) => {
    const task = { ...smallTask, idempotent: unpackTo === undefined };
    const { zip, ...packed } = await pool.run(task, payload, signal ? { signal } : {});
    await out.writeFile(zip);
    return { path: outPath, bytes: zip.length, ...packed };
  });
}

const smallTask: Omit<WorkerTask<SmallPayload, SmallSpore>, 'idempotent'> = {
  name: 'small-folder-pack',
  module: workerModule('./small-pack', import.meta.url),
  isSmall: true,
};
const taskOf = <Payload, Result>(
  name: string,
  idempotent: boolean,
): WorkerTask<Payload, Result> => ({
  name,
  module: workerModule('./spore-pack', import.meta.url),
  idempotent,
});
const filesTask = taskOf<FilesPayload, ReturnType<typeof packFiles>>('folder-pack', false);
const digestTask = taskOf<DigestPayload, ReturnType<typeof digestFile>>('spore-digest', true);
const deflateTask = taskOf<DeflatePayload, ReturnType<typeof deflateSegment>>(
  'spore-deflate',
  true,
);

/** Warms up the worker threads while files are still being listed. */
export function startThreads(pool: WorkerPool): void {
  const nothing = { task: 'files', folder: '', files: [], out: new SharedArrayBuffer(0) } as const;
  for (let nth = 0; nth < availableParallelism(); nth++)
    // Any problem with a thread will surface in the first real task.
    pool.run(filesTask, nothing).catch(() => undefined);
}

/** Waits for a running task and writes its result. */
type Step = (out: FileHandle) => Promise<void>;

/** Writes results in order while later tasks run ahead, to keep all threads busy. */
function packOnThreads(
  pool: WorkerPool,
  options: FolderPackOptions,
  kind: 'program' | 'folder',
): Promise<PackedSpore> {
  const {
    folder,
    files,
    outPath,
    unpackTo,
    signal,
    parallel = availableParallelism() + 2,
  } = options;
  const isProgram = kind === 'program';
  const into = unpackTo && join(unpackTo, APP_FOLDER);
  const limits = signal ? { signal } : {};
  const total = sizeOf(files);
  const started: Promise<unknown>[] = [];
  const free: SharedArrayBuffer[] = [];
  const headers: Buffer[] = [];
  const facts: FileFacts[] = [];
  // Hashes and signatures have a fixed length, so file offsets are known before hashing.
  let position = MANIFEST_OFFSET + signed(options, kind, '0'.repeat(64)).text.length;
  let done = 0;
  let programHash: string | undefined;

  function start<Payload, Result>(task: WorkerTask<Payload, Result>, payload: Payload) {
    const result = pool.run(task, payload, limits);
    // A failure is handled by the step that awaits this task.
    started.push(result.catch(() => undefined));
    return result;
  }

  async function append(out: FileHandle, memory: SharedArrayBuffer, length: number, read: number) {
    await writeAll(out, Buffer.from(memory, 0, length), position);
    position += length;
    free.push(memory);
    options.onProgress?.((done += read), total);
  }

  function batchStep(batch: readonly ListedFile[]): Step {
    const memory = free.pop() ?? new SharedArrayBuffer(RESULT_BYTES);
    const packing = start(filesTask, { task: 'files', folder, files: batch, out: memory, into });
    return async (out) => {
      const packed = await packing;
      facts.push(packed);
      headers.push(movedHeaders(packed.directory, position));
      await append(out, memory, packed.length, sizeOf(batch));
    };
  }

  /** The header precedes the data but contains its size and CRC-32, so it is written last. */
  function* largeSteps(file: ListedFile): Generator<Step> {
    const [name, fullPath] = isProgram
      ? [BINARY_NAME, file.path]
      : [APP_PREFIX + file.path, join(folder, file.path)];
    const input = { place: fullPath, file, identity: identify(fullPath, isProgram).identity };
    const digest = start({ ...digestTask, idempotent: !into }, { task: 'digest', ...input, into });
    const crcs: number[] = [];
    let packedBytes = 0;
    for (let offset = 0; offset < file.bytes; offset += SEGMENT_BYTES) {
      const memory = free.pop() ?? new SharedArrayBuffer(RESULT_BYTES);
      const segment = start(deflateTask, { task: 'deflate', ...input, offset, out: memory });
      yield async (out) => {
        const { crc, deflatedBytes } = await segment;
        if (offset === 0) position += localLength(name);
        crcs.push(crc);
        packedBytes += deflatedBytes;
        await append(out, memory, deflatedBytes, Math.min(SEGMENT_BYTES, file.bytes - offset));
      };
    }
    yield async (out) => {
      const { sha256, crc, segmentCrcs, stamps } = await digest;
      if (
        crcs.join() !== segmentCrcs.join() ||
        identify(fullPath, isProgram).identity !== input.identity
      )
        throw changedError(fullPath);
      const offset = position - packedBytes - localLength(name);
      const entry = { ...file, name, crc, packedBytes, isDeflated: true, offset };
      await writeAll(out, bytesOf(localHeader(entry)), offset);
      headers.push(bytesOf(centralHeader(entry)));
      if (isProgram) programHash = sha256;
      else facts.push({ lines: hashedLine(entry, sha256), links: [], stamps });
    };
  }

  return writeSpore(outPath, async (out, temp) => {
    const ahead: Step[] = [];
    try {
      for (const batch of batchesOf(files)) {
        const large = batch.find(({ bytes }) => isProgram || bytes > FILE_BYTES);
        for (const step of large ? largeSteps(large) : [batchStep(batch)])
          if (ahead.push(step) >= parallel) await ahead.shift()?.(out);
      }
      for (const step of ahead) await step(out);
    } finally {
      // Wait for tasks that may still be writing unpacked copies.
      await Promise.all(started);
    }
    const { lines, links, stamps } = joinFacts(facts);
    const { manifest, text } = signed(options, kind, programHash ?? hash('sha256', lines));
    const sums = { bytes: text.length, packedBytes: text.length, crc: crc32(text) };
    const first = { name: MANIFEST_NAME, mode: MODES.file, isDeflated: false, offset: 0, ...sums };
    const directory = Buffer.concat([bytesOf(centralHeader(first)), ...headers]);
    const end = endBytes(files.length + 1, directory.length, position);
    await writeAll(out, Buffer.concat([bytesOf(localHeader(first)), text]), 0);
    await writeAll(out, Buffer.concat([directory, end]), position);
    const [{ digest, bytes }] = await Promise.all([
      pool.hashFile(temp, limits),
      unpackTo &&
        pool.run(finishTask, { task: 'finish', partial: unpackTo, links, stamps }, limits),
      // Sync in parallel, to shorten the final sync.
      out.sync(),
    ]);
    return { path: outPath, digest, bytes, manifest };
  });
}

/** A file larger than BATCH_BYTES gets its own batch. */
function* batchesOf(files: readonly ListedFile[]): Generator<readonly ListedFile[]> {
  let batch: ListedFile[] = [];
  let bytes = 0;
  for (const file of files) {
    if (batch.length === BATCH_FILES || (batch.length > 0 && bytes + file.bytes > BATCH_BYTES)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(file);
    bytes += file.bytes;
  }
  if (batch.length > 0) yield batch;
}

/** Returns the central headers with their offsets increased by `by`. */
function movedHeaders(directory: Uint8Array, by: number): Buffer {
  const headers = Buffer.from(directory);
  for (let at = 0; at < headers.length;) {
    const fullPath = at + CENTRAL.offset;
    headers.writeUInt32LE(headers.readUInt32LE(fullPath) + by, fullPath);
    at += CENTRAL.bytes + headers.readUInt16LE(at + CENTRAL.name);
  }
  return headers;
}

function identify(path: string, followLink: boolean) {
  const { fd, ...found } = openRegular(path, { followLink });
  closeSync(fd);
  return found;
}

async function writeAll(out: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let done = 0; done < bytes.length;) {
    const { bytesWritten } = await out.write(bytes, done, undefined, position + done);
    done += bytesWritten;
  }
}

const writeSpore: typeof writeAtomically = (path, write) =>
  writeAtomically(path, write, { code: 'MESH_ERR_SPORE_WRITE' });
