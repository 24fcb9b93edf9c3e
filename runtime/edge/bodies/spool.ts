/**
 * Buffers the bodies of slow clients, first in memory and then in a file, so that no instance waits
 * for them. A spool is written and read sequentially through callbacks, and can be rewound.
 */
import { randomUUID } from 'node:crypto';
import { close, open, read, statfsSync, unlink, writev } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import type { EdgeLimits } from '../limits.ts';
import { BareSocket } from '../sockets/bare-socket.ts';
import type { WritableSocket, SpanSink } from '../wire/body.ts';

/** The share of free disk space that spools may use. */
const FREE_SHARE = 0.25;
/**
 * The share of the total limit that one message may use, so that a few slow clients cannot take it
 * all.
 */
const MESSAGE_SHARE = 0.25;
const FILES_MAX = 256;
const BLOCK_BYTES = 64 * 1024;
/** How much of one message is held in memory before it spills to disk. */
const MESSAGE_MEMORY_BYTES = 1024 * 1024;
/** The lower threshold that applies while all spools together hold more than `CROWDED_BYTES`. */
const CROWDED_MESSAGE_BYTES = 64 * 1024;
const CROWDED_BYTES = 3 * 1024 * 1024;
/**
 * The size of a file read. Only one block is read while more than `CROWDED_FILES` files are open.
 */
const READ_BYTES = 256 * 1024;
const CROWDED_FILES = 8;
/** The maximum number of blocks kept for reuse. */
const SPARE_BLOCKS_MAX = 48;

/**
 * Frees a buffer now instead of at the next garbage collection. Nothing may still use it, including
 * the kernel.
 */
const free = (bytes: Buffer): void => void (bytes.buffer as ArrayBuffer).transfer(0);

/** Tracks the memory and disk space that all spools of one edge use. */
export class SpoolRoom {
  memoryBytes = 0;
  diskBytes = 0;
  files = 0;
  readonly limits: EdgeLimits;
  readonly #folder: string;
  readonly #spare: Buffer[] = [];

  constructor(folder: string, limits: EdgeLimits) {
    this.#folder = folder;
    this.limits = limits;
  }

  get messageBytesMax(): number {
    const { spoolMemoryBytesMax, spoolDiskBytesMax } = this.limits;
    return MESSAGE_SHARE * Math.max(spoolMemoryBytesMax, spoolDiskBytesMax);
  }

  get isFull(): boolean {
    const { spoolMemoryBytesMax, spoolDiskBytesMax } = this.limits;
    return this.memoryBytes > spoolMemoryBytesMax || this.diskBytes > spoolDiskBytesMax;
  }

  takeBlock(length: number): Buffer {
    this.memoryBytes += length;
    return (length === BLOCK_BYTES ? this.#spare.pop() : null) ?? Buffer.allocUnsafeSlow(length);
  }

  /** Returns a block. Set `isInUse` if a write from it may still be pending. */
  releaseBlock(bytes: Buffer, isInUse: boolean): void {
    this.memoryBytes -= bytes.length;
    if (isInUse || bytes.length < BLOCK_BYTES) return;
    if (this.#spare.length < SPARE_BLOCKS_MAX) this.#spare.push(bytes);
    else free(bytes);
  }

  /** Opens a temporary file and unlinks it, so that it disappears when it is closed. */
  openFile(callback: (error: Error | null, file: number) => void): void {
    const path = join(this.#folder, `mesh-spool-${randomUUID()}`);
    if (this.files >= FILES_MAX || this.diskBytes > this.#freeBytes() * FREE_SHARE)
      return void setImmediate(callback, new Error('There is no room for another spool file.'), -1);
    this.files++;
    return open(path, 'wx+', 0o600, (error, file) => {
      if (error) {
        this.files--;
        return callback(error, -1);
      }
      return unlink(path, () => callback(null, file));
    });
  }

  #freeBytes(): number {
    try {
      const { bavail, bsize } = statfsSync(this.#folder);
      return bavail * bsize;
    } catch {
      // If the directory is missing, only memory is used.
      return 0;
    }
  }
}

interface Block {
  readonly bytes: Buffer;
  used: number;
  /** Whether a reader received part of the block and may still hold it. */
  isLent: boolean;
}

class Spool implements SpanSink {
  /** Bytes written so far. */
  size = 0;
  readonly #room: SpoolRoom;
  /** Called when a disk read or write completes. */
  readonly #onReady: () => void;
  /** The blocks that are not on disk yet, in order. */
  readonly #blocks: Block[] = [];
  #file = -1;
  #onDisk = 0;
  #at = 0;
  /** Bytes that were read from the file and not yet returned. */
  #ready: Buffer | null = null;
  /** The buffer of the last file read. */
  #readInto: Buffer | null = null;
  #isWriting = false;
  #isReading = false;
  #cannotWrite: boolean;
  #isClosed = false;
  /** Whether reading the file back failed. */
  hasFailed = false;

  constructor(room: SpoolRoom, onReady: () => void) {
    this.#room = room;
    this.#onReady = onReady;
    this.#cannotWrite = room.limits.spoolDiskBytesMax === 0;
  }

  /**
   * Whether the writer should pause. Writes are still accepted. An empty spool is never full, or it
   * could wait for others forever.
   */
  get isFull(): boolean {
    if (this.size === 0) return false;
    if (this.size >= this.#room.messageBytesMax) return true;
    return this.#room.isFull || (this.#cannotWrite && this.#inMemory >= MESSAGE_MEMORY_BYTES);
  }

  /** Whether the disk is slower than the writer, which should then pause until `onReady`. */
  get isBehind(): boolean {
    return this.#isWriting && this.#inMemory > 2 * this.#memoryBytesMax;
  }

  get #memoryBytesMax(): number {
    return this.#room.memoryBytes > CROWDED_BYTES ? CROWDED_MESSAGE_BYTES : MESSAGE_MEMORY_BYTES;
  }

  get #inMemory(): number {
    return this.size - this.#onDisk;
  }

  /** Appends a copy of the bytes. */
  span(bytes: Buffer, start: number, end: number): void {
    let at = start;
    while (at < end) {
      let block = this.#blocks.at(-1);
      if (block === undefined || block.used === block.bytes.length) {
        const length = this.size === 0 ? Math.max(1024, end - at) : BLOCK_BYTES;
        block = {
          bytes: this.#room.takeBlock(Math.min(length, BLOCK_BYTES)),
          used: 0,
          isLent: false,
        };
        this.#blocks.push(block);
      }
      const copied = bytes.copy(block.bytes, block.used, at, end);
      block.used += copied;
      this.size += copied;
      at += copied;
    }
    this.#spill();
  }

  #spill(): void {
    if (this.#inMemory > this.#memoryBytesMax) this.#write();
  }

  /**
   * Returns the next bytes, or `null` at the end. Returns `undefined` if they must first be read
   * from disk, and calls `onReady` later. Set `isTaken` if the reader has finished with all earlier
   * results.
   */
  next(isTaken = false): Buffer | null | undefined {
    if (this.#ready !== null) {
      const ready = this.#ready;
      this.#ready = null;
      return ready;
    }
    if (this.#isReading) return undefined;
    if (this.#at >= this.size) return null;
    if (this.#at < this.#onDisk) {
      this.#read(isTaken);
      return undefined;
    }
    let offset = this.#at - this.#onDisk;
    for (const block of this.#blocks) {
      const { bytes, used } = block;
      if (offset < used) {
        block.isLent = true;
        this.#at += used - offset;
        return bytes.subarray(offset, used);
      }
      offset -= used;
    }
    return null;
  }

  /** Restarts reading from the beginning. */
  rewind(): void {
    this.#at = 0;
    this.#ready = null;
  }

  /**
   * Discards the contents if they have all been read. They cannot be rewound afterwards. See `next`
   * for `isTaken`.
   */
  forget(isTaken: boolean): boolean {
    if (this.#at < this.size || this.#isWriting || this.#isReading || this.#ready) return false;
    this.#free(isTaken);
    this.size = 0;
    this.#at = 0;
    this.#onDisk = 0;
    return true;
  }

  /** See `next` for `isTaken`. */
  close(isTaken = false): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#free(isTaken);
    if (isTaken && this.#readInto !== null && !this.#isReading) free(this.#readInto);
    this.#closeFile();
  }

  #free(isTaken: boolean): void {
    for (const { bytes, isLent } of this.#blocks)
      this.#room.releaseBlock(bytes, this.#isWriting || (isLent && !isTaken));
    this.#blocks.length = 0;
    this.#room.diskBytes -= this.#onDisk;
  }

  #closeFile(): void {
    if (this.#file === -1 || this.#isWriting || this.#isReading) return;
    const file = this.#file;
    this.#file = -1;
    this.#room.files--;
    // Errors do not matter, because the file is already unlinked.
    close(file, () => {});
  }

  #write(): void {
    if (this.#isWriting || this.#cannotWrite || this.#isClosed) return;
    this.#isWriting = true;
    if (this.#file !== -1) return this.#writeBlocks();
    return this.#room.openFile((error, file) => {
      this.#file = file;
      if (error || this.#isClosed) return this.#written(error, 0);
      return this.#writeBlocks();
    });
  }

  /** Writes all blocks except the last, which may still grow. */
  #writeBlocks(): void {
    const blocks = this.#blocks.slice(0, -1).map(({ bytes, used }) => bytes.subarray(0, used));
    writev(this.#file, blocks, this.#onDisk, (error, written) => {
      const total = blocks.reduce((sum, { length }) => sum + length, 0);
      // A partial write means that the disk is full. The blocks are still in memory.
      this.#written(
        error ?? (written < total ? new Error('The disk is full.') : null),
        blocks.length,
      );
    });
  }

  #written(error: Error | null, count: number): void {
    this.#isWriting = false;
    if (this.#isClosed) return this.#closeFile();
    if (error) this.#cannotWrite = true;
    else
      for (const { bytes, used, isLent } of this.#blocks.splice(0, count)) {
        this.#onDisk += used;
        this.#room.diskBytes += used;
        this.#room.releaseBlock(bytes, isLent);
      }
    this.#spill();
    return this.#onReady();
  }

  #read(isTaken: boolean): void {
    this.#isReading = true;
    const from = this.#at;
    const bytesMax = this.#room.files > CROWDED_FILES ? BLOCK_BYTES : READ_BYTES;
    const wanted = Math.min(bytesMax, this.#onDisk - from);
    const last = isTaken ? this.#readInto : null;
    const bytes = last !== null && last.length >= wanted ? last : Buffer.allocUnsafeSlow(wanted);
    this.#readInto = bytes;
    read(this.#file, bytes, 0, wanted, from, (error, length) => {
      this.#isReading = false;
      if (this.#isClosed) return this.#closeFile();
      // Discard the result if the spool was rewound during the read.
      if (this.#at === from && !error && length > 0) {
        this.#at += length;
        this.#ready = bytes.subarray(0, length);
      } else if (error || length === 0) this.hasFailed = true;
      return this.#onReady();
    });
  }
}

interface SpooledBodyEvents {
  /** The socket has received everything buffered so far. */
  caughtUp(): void;
  /** A disk operation completed, so a paused writer may resume. */
  ready(): void;
  /** The spooled data could not be read back from disk. */
  failed(): void;
}

/**
 * Only a real socket knows when its buffers are free. HTTP/2 streams pass them on to other queues.
 */
const hasTakenAll = (socket: WritableSocket | null): boolean =>
  (socket instanceof BareSocket || socket instanceof Socket) && socket.writableLength === 0;

/** A spool that is drained into a socket at the socket's speed. */
export class SpooledBody {
  readonly spool: Spool;
  readonly #events: SpooledBodyEvents;
  #socket: WritableSocket | null = null;
  /** The most recent socket, kept even after everything was sent. Earlier sockets are closed. */
  #lastSocket: WritableSocket | null = null;
  #isFramed = false;

  constructor(room: SpoolRoom, events: SpooledBodyEvents) {
    this.#events = events;
    this.spool = new Spool(room, () => {
      if (this.spool.hasFailed) return events.failed();
      this.pump();
      return events.ready();
    });
  }

  /**
   * Sends the body from the beginning, again if this is a retry. `isFramed` adds chunked encoding
   * (RFC 9112 §7.1).
   */
  sendTo(socket: WritableSocket, isFramed = false): void {
    this.#socket = socket;
    this.#lastSocket = socket;
    this.#isFramed = isFramed;
    this.spool.rewind();
    this.pump();
  }

  /** Sends as much as the socket accepts. */
  pump(): void {
    const socket = this.#socket;
    while (socket !== null && this.#socket === socket && !socket.writableNeedDrain) {
      const piece = this.spool.next(hasTakenAll(socket));
      if (piece === undefined) return;
      if (piece === null) return this.#events.caughtUp();
      if (this.#isFramed) socket.write(`${piece.length.toString(16)}\r\n`, 'latin1');
      socket.write(piece);
      if (this.#isFramed) socket.write('\r\n', 'latin1');
    }
  }

  /** Discards the contents if they have all been sent. */
  forget(): boolean {
    return this.spool.forget(hasTakenAll(this.#lastSocket));
  }

  /** Finishes the body after everything was sent. */
  finish(): void {
    if (this.#isFramed) this.#socket?.write('0\r\n\r\n', 'latin1');
    this.#socket = null;
  }

  close(): void {
    this.#socket = null;
    this.spool.close(hasTakenAll(this.#lastSocket));
  }
}
