/**
 * Copy-and-truncate log rotation. The app holds its log open for appending, so the file must stay
 * in place. `X.log` is copied to `X.log.1` and truncated, and older copies move to `.2` and `.3`.
 * If a log grew too much between checks, only its end is copied, after a line that says so.
 *
 * Anything written between the last read and the truncation is lost, which can tear a line. The two
 * calls are consecutive and microseconds apart, unless the thread is preempted. A crash before the
 * truncation duplicates lines but loses none. Lossless rotation would require the app to reopen its
 * log or be paused, which cannot be expected of arbitrary programs. Each start gets a new log, so
 * restarts lose nothing.
 */
import { ftruncateSync, readSync, renameSync, writeSync } from 'node:fs';
import { open, rm, stat, type FileHandle } from 'node:fs/promises';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

/** The number of rotated copies to keep. */
export const LOG_COPIES = 3;

const CHUNK_BYTES = 256 * 1024;
/** How far to search for a line boundary at which a copy can start. */
const LINE_WINDOW_BYTES = 64 * 1024;
const NOTE = /^\[mesh\] (\d+) bytes were left out here: [^\n]*\n/;
/** The maximum length of the note about dropped bytes. */
export const NOTE_BYTES_MAX = 200;
const NO_SPACE: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT']);

/** Returns the paths of a log's parts, oldest first and the live file last. */
export const partsOf = (path: string): string[] => [
  ...Array.from({ length: LOG_COPIES }, (_, index) => `${path}.${LOG_COPIES - index}`),
  path,
];

/**
 * Rotates the file if it has reached `bytesMax`, and resolves to whether it did. A copy is at most
 * 1.5 × `bytesMax`. A missing file counts as empty. If there is no space for a copy, the log is
 * still truncated and the error is thrown.
 */
export async function rotateLog(path: string, bytesMax: number): Promise<boolean> {
  const size = await sizeOf(path);
  if (size < bytesMax) return false;
  const copyPath = `${path}.tmp`;
  await using source = await open(path, 'r+');
  try {
    // The oldest copy is deleted anyway, and its space may be needed.
    await rm(`${path}.${LOG_COPIES}`, { force: true });
    await using copy = await open(copyPath, 'w', 0o600);
    const margin = bytesMax / 4;
    const shift = size > bytesMax + margin ? await writeGapNote(source, copy, size - bytesMax) : 0;
    const copied = await copyBulk(source, copy, shift, size);
    finish(path, copyPath, { ...copied, end: size + margin });
    return true;
  } catch (error) {
    await rm(copyPath, { force: true });
    if (NO_SPACE.has(codeOf(error))) await source.truncate(0);
    throw error;
  }
}

async function sizeOf(path: string): Promise<number> {
  try {
    return (await stat(path)).size;
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return 0;
    throw error;
  }
}

/**
 * Returns how far a copy's offsets are shifted from the log's. This is 0 unless the beginning was
 * dropped.
 */
export function shiftOf(head: Buffer): number {
  const note = NOTE.exec(head.toString('latin1'));
  return note === null ? 0 : Number(note[1]) - note[0].length;
}

/** Starts the copy with a note that replaces the first `bytes`, rounded up to the end of a line. */
async function writeGapNote(source: FileHandle, copy: FileHandle, bytes: number): Promise<number> {
  const window = Buffer.alloc(LINE_WINDOW_BYTES);
  const { bytesRead } = await source.read(window, 0, window.length, bytes);
  const skipped = bytes + window.subarray(0, bytesRead).indexOf('\n') + 1;
  const note = `[mesh] ${skipped} bytes were left out here: the app wrote them faster than the log could be rotated.\n`;
  await copy.write(note, 0);
  return skipped - note.length;
}

interface Copying {
  readonly source: number;
  readonly copy: number;
  readonly shift: number;
  /** The offset in the source at which copying continues. */
  readonly offset: number;
  /** Copying stops here, because the app may write faster than the copy proceeds. */
  readonly end: number;
}

/** Copies the content that existed at the start. The final, synchronous step copies the rest. */
async function copyBulk(source: FileHandle, copy: FileHandle, shift: number, size: number) {
  const chunk = Buffer.alloc(CHUNK_BYTES);
  let offset = shift + (await copy.stat()).size;
  while (offset < size) {
    const { bytesRead } = await source.read(chunk, 0, Math.min(CHUNK_BYTES, size - offset), offset);
    if (bytesRead === 0) break;
    offset += (await copy.write(chunk, 0, bytesRead, offset - shift)).bytesWritten;
  }
  return { source: source.fd, copy: copy.fd, shift, offset };
}

function finish(path: string, copyPath: string, copying: Copying): void {
  const offset = copyRest(copying);
  const [oldest = '', ...others] = partsOf(path).slice(0, LOG_COPIES);
  let free = oldest;
  for (const name of others) {
    moveIfExists(name, free);
    free = name;
  }
  renameSync(copyPath, free);
  copyRest({ ...copying, offset });
  ftruncateSync(copying.source, 0);
}

function copyRest({ source, copy, shift, offset: start, end }: Copying): number {
  const chunk = Buffer.alloc(CHUNK_BYTES);
  let offset = start;
  while (offset < end) {
    const size = readSync(source, chunk, 0, CHUNK_BYTES, offset);
    if (size === 0) break;
    offset += writeSync(copy, chunk, 0, size, offset - shift);
  }
  return offset;
}

function moveIfExists(from: string, to: string): void {
  try {
    renameSync(from, to);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
  }
}
