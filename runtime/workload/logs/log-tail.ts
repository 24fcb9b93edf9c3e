/** Reads the last lines of a log and its rotated copies. */
import { open, type FileHandle } from 'node:fs/promises';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { LINE_CHARS_MAX, TAIL_LINES_MAX, lineBytes, lineText } from './log-lines.ts';
import { copiesOf, wasRotated, type Copy } from './log-rotation.ts';

/** How far back to search for lines. */
const TAIL_BYTES_MAX = 64 * 1024 * 1024;
const WINDOW_BYTES = 64 * 1024;
const NEWLINE = 0x0a;
/** Only an app that prints hundreds of megabytes a second can disturb this many attempts. */
const OPEN_TRIES = 10;

interface Part {
  readonly handle: FileHandle;
  readonly isLive: boolean;
  readonly from: number;
  readonly size: number;
}

/** Presents a log and its copies as one byte sequence, with the sizes they had when opened. */
class LogReader {
  readonly size: number;
  /** The size of the live file. */
  readonly liveSize: number;
  readonly newestCopy: Copy | undefined;
  readonly #parts: readonly Part[];
  #window: Buffer = Buffer.alloc(0);
  #windowAt = 0;

  constructor(parts: readonly Part[], newestCopy: Copy | undefined) {
    this.newestCopy = newestCopy;
    this.#parts = parts;
    this.size = parts.reduce((sum, { size }) => sum + size, 0);
    this.liveSize = parts.findLast(({ isLive }) => isLive)?.size ?? 0;
  }

  /** Reads a range of at most WINDOW_BYTES. Returns fewer bytes if the log was truncated. */
  async read(from: number, to: number): Promise<Buffer> {
    const windowEnd = this.#windowAt + this.#window.length;
    if (from < this.#windowAt || to > windowEnd) await this.#load(from);
    return this.#window.subarray(from - this.#windowAt, to - this.#windowAt);
  }

  async #load(at: number): Promise<void> {
    const window = Buffer.alloc(Math.min(WINDOW_BYTES, this.size - at));
    let filled = 0;
    for (const { handle, from, size } of this.#parts) {
      const start = at + filled - from;
      if (start < 0 || start >= size || filled === window.length) continue;
      const length = Math.min(size - start, window.length - filled);
      filled += (await handle.read(window, filled, length, start)).bytesRead;
    }
    this.#window = window.subarray(0, filled);
    this.#windowAt = at;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { handle } of this.#parts) await handle.close();
  }
}

async function openLog(path: string): Promise<LogReader> {
  for (let tries = 1; ; tries++) {
    const copies = copiesOf(path);
    const reader = await openParts(path, copies);
    if (tries === OPEN_TRIES || !wasRotated(path, copies)) return reader;
    await reader[Symbol.asyncDispose]();
  }
}

async function openParts(path: string, copies: readonly Copy[]): Promise<LogReader> {
  const parts: Part[] = [];
  let from = 0;
  for (const name of [...copies.map((copy) => copy.path), path]) {
    const handle = await openIfExists(name);
    if (handle === null) continue;
    const { size } = await handle.stat();
    parts.push({ handle, isLive: name === path, from, size });
    from += size;
  }
  return new LogReader(parts, copies.at(-1));
}

async function openIfExists(path: string): Promise<FileHandle | null> {
  try {
    return await open(path, 'r');
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return null;
    throw error;
  }
}

/**
 * Returns the last lines, oldest first, including an unfinished last line. A missing log has no
 * lines.
 */
export async function tailLog(
  path: string,
  lines: number,
  charsMax?: number,
): Promise<readonly string[]> {
  return (await readTail(path, lines, charsMax)).lines;
}

export interface Tail {
  readonly lines: readonly string[];
  /** The end offset of each line, counted from the start of the oldest copy. */
  readonly ends: readonly number[];
  /** The total size of the copies, which is the offset of the live file. */
  readonly copied: number;
  /** The size of the live file when it was read. */
  readonly size: number;
  /** The length in bytes of an unfinished last line, or 0. */
  readonly unfinished: number;
  readonly newestCopy: Copy | undefined;
}

/** Like `tailLog`, but also returns the offsets needed to continue reading. */
export async function readTail(
  path: string,
  lines: number,
  charsMax = LINE_CHARS_MAX,
): Promise<Tail> {
  await using reader = await openLog(path);
  // Find at least one line, to check whether the last line is finished.
  const found = await lineStarts(reader, Math.min(Math.max(1, lines), TAIL_LINES_MAX));
  const starts = lines > 0 ? found : [];
  const texts: string[] = [];
  const ends: number[] = [];
  for (const [index, start] of starts.entries()) {
    const end = (starts[index + 1] ?? reader.size + 1) - 1;
    const bytes = await reader.read(start, Math.min(end, start + lineBytes(charsMax)));
    ends.push(end);
    texts.push(lineText(bytes.at(-1) === NEWLINE ? bytes.subarray(0, -1) : bytes, charsMax));
  }
  const last = await reader.read(Math.max(0, reader.size - 1), reader.size);
  const isFinished = reader.size === 0 || last[0] === NEWLINE;
  const unfinished = isFinished ? 0 : reader.size - (found.at(-1) ?? 0);
  const copied = reader.size - reader.liveSize;
  const { liveSize: size, newestCopy } = reader;
  return { lines: texts, ends, copied, size, unfinished, newestCopy };
}

/** Returns the start offsets of the last `count` lines, in ascending order. */
async function lineStarts(reader: LogReader, count: number): Promise<number[]> {
  const starts: number[] = [];
  const oldest = Math.max(0, reader.size - TAIL_BYTES_MAX);
  for (let to = reader.size; to > oldest && starts.length < count;) {
    const from = Math.max(oldest, to - WINDOW_BYTES);
    const bytes = await reader.read(from, to);
    for (let at = bytes.length - 1; at >= 0 && starts.length < count; at--) {
      const next = from + at + 1;
      if (bytes[at] === NEWLINE && next < reader.size) starts.push(next);
    }
    to = from;
  }
  if (starts.length < count && reader.size > 0) starts.push(oldest);
  return starts.toReversed();
}
