/**
 * Rotation by copying: the process holds its log open for appending, so the file itself must stay.
 * `X.log` is copied to `X.log.1` and truncated; older copies move on to `.2` and `.3`. Of a log that
 * grew faster than it was looked at only the end is copied, after a line that says so.
 *
 * What the process writes between the last read and the truncation is lost: those two calls follow
 * each other in one turn, within microseconds unless the scheduler stops this thread in between. A
 * line may then be torn. A crash before the truncation leaves lines twice, never none. Without loss
 * it would take a writer that opens its log anew on request, or one that is stopped meanwhile, and
 * neither can be asked of any program. Each start writes to a log of its own, so nothing is lost there.
 */
import { ftruncateSync, readSync, renameSync, writeSync } from 'node:fs';
import { open, rm, stat, type FileHandle } from 'node:fs/promises';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

/** Rotated copies that are kept. */
export const LOG_COPIES = 3;

const CHUNK_BYTES = 256 * 1024;
/** Where a line is looked for that can be the first of a copy. */
const LINE_WINDOW_BYTES = 64 * 1024;
const NOTE = /^\[mesh\] (\d+) bytes were left out here: [^\n]*\n/;
/** A note is not longer. */
export const NOTE_BYTES_MAX = 200;
const NO_SPACE: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT']);

/** Paths of one log, oldest first, the one that is written last. */
export const partsOf = (path: string): string[] => [
  ...Array.from({ length: LOG_COPIES }, (_, index) => `${path}.${LOG_COPIES - index}`),
  path,
];

/**
 * Rotates when the file has `bytesMax` or more; a copy has at most half as much again. A missing
 * file is none. Resolves to whether it was due. Where there is no space for a copy the log is emptied all the
 * same, and the error thrown.
 */
export async function rotateLog(path: string, bytesMax: number): Promise<boolean> {
  const size = await sizeOf(path);
  if (size < bytesMax) return false;
  const copyPath = `${path}.tmp`;
  await using source = await open(path, 'r+');
  try {
    // It goes in any case, and its space may be needed.
    await rm(`${path}.${LOG_COPIES}`, { force: true });
    await using copy = await open(copyPath, 'w', 0o600);
    const margin = bytesMax / 4;
    const shift = size > bytesMax + margin ? await leaveOut(source, copy, size - bytesMax) : 0;
    const copied = await copyMost(source, copy, shift, size);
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

/** How far what a copy holds has moved to its front: 0 unless the beginning was left out. */
export function shiftOf(head: Buffer): number {
  const note = NOTE.exec(head.toString('latin1'));
  return note === null ? 0 : Number(note[1]) - note[0].length;
}

/** Begins the copy with a note in place of the first `bytes`, up to the end of a line. */
async function leaveOut(source: FileHandle, copy: FileHandle, bytes: number): Promise<number> {
  const window = Buffer.alloc(LINE_WINDOW_BYTES);
  const { bytesRead } = await source.read(window, 0, window.length, bytes);
  const skipped = bytes + window.subarray(0, bytesRead).indexOf('\n') + 1;
  const note = `[mesh] ${skipped} bytes were left out here: they came faster than logs are kept.\n`;
  await copy.write(note, 0);
  return skipped - note.length;
}

interface Copying {
  readonly source: number;
  readonly copy: number;
  readonly shift: number;
  /** In the source, where it goes on. */
  readonly offset: number;
  /** Not to be passed: a writer may be faster than this. */
  readonly end: number;
}

/** Copies what was there at the start; what came meanwhile is for the last, synchronous step. */
async function copyMost(source: FileHandle, copy: FileHandle, shift: number, size: number) {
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
    moveIfThere(name, free);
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

function moveIfThere(from: string, to: string): void {
  try {
    renameSync(from, to);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
  }
}
