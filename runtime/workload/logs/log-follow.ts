/** Follows all logs in a folder as they are written. */
import { open, readdir, stat } from 'node:fs/promises';
import type { Stats } from 'node:fs';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { LineSplitter } from './log-lines.ts';
import { LOG_COPIES, NOTE_BYTES_MAX, shiftOf } from './log-rotation.ts';
import { withTimes, type TimedLine } from './line-time.ts';
import { readTail, type Tail } from './log-tail.ts';
import { readCheckpoints } from './log-times.ts';

/** How often the folder is polled. */
const FOLLOW_POLL_MS = 100;
/**
 * The most that is read from one log at a time, so that a chatty instance does not starve the
 * others.
 */
const CHUNK_BYTES = 64 * 1024;
const SUFFIX = '.log';
const NO_COPY = '';

export interface LogLine {
  readonly instance: string;
  readonly line: string;
  /** When the line was written: its own timestamp, or the observed time to within 250 ms. */
  readonly atMs: number;
}

export interface FollowOptions {
  readonly folder: string;
  readonly clock: Clock;
  /** The number of existing lines to yield first from each log. */
  readonly lines: number;
  /** Existing lines written before this time are skipped. */
  readonly sinceMs: number;
  /** Without a signal, only the existing lines are yielded. */
  readonly signal: AbortSignal | undefined;
  /** The length at which lines are truncated. Default LINE_CHARS_MAX. */
  readonly charsMax?: number | undefined;
  /** Runs `work` while rotation of that log is blocked. */
  readonly locked: <T>(path: string, work: () => Promise<T>) => Promise<T>;
}

interface Followed {
  readonly splitter: LineSplitter;
  offset: number;
  /** Identifies the newest rotated copy, so it changes with each rotation. */
  copy: string;
}

/**
 * Yields one time-ordered batch per poll, possibly empty, until `signal` aborts. Logs that appear
 * later are followed from their start.
 */
export async function* followLogs(
  options: FollowOptions,
): AsyncGenerator<readonly LogLine[], void, void> {
  const { folder, clock, signal, locked } = options;
  const followed = new Map<string, Followed>();
  const isOver = (): boolean => signal?.aborted === true;
  for (let isFirst = true; !isOver(); isFirst = false) {
    const found: LogLine[] = [];
    const names = await logNames(folder);
    for (const name of followed.keys()) if (!names.includes(name)) followed.delete(name);
    let isBusy = false;
    for (const name of names) {
      const path = `${folder}/${name}`;
      const instance = name.slice(0, -SUFFIX.length);
      const log = followed.get(name);
      const lines = await locked(path, async () => {
        if (log !== undefined) return seenNow(await readNewLines(path, log), clock.now());
        const start = await startOf(path, isFirst ? options.lines : null, options);
        followed.set(name, start.log);
        return start.lines;
      });
      isBusy ||= lines.length > 0 || log === undefined;
      for (const line of lines) found.push({ instance, ...line });
    }
    const due = found.filter(({ atMs }) => !isFirst || atMs >= options.sinceMs);
    yield due.toSorted((a, b) => a.atMs - b.atMs);
    if (signal === undefined) return;
    if (!isBusy) await pause(clock, FOLLOW_POLL_MS, signal);
  }
}

/** A log rotated by renaming may briefly exist only as its newest copy. */
async function logNames(folder: string): Promise<string[]> {
  try {
    const names = (await readdir(folder)).map((name) => name.replace(/\.1$/, ''));
    return [...new Set(names)].filter((name) => name.endsWith(SUFFIX)).toSorted();
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  }
}

/** `lines` is the number of existing lines to return, or null to read a new log from its start. */
async function startOf(
  path: string,
  lines: number | null,
  { charsMax, signal }: FollowOptions,
): Promise<{ readonly log: Followed; readonly lines: readonly TimedLine[] }> {
  const copy = await nameOf(`${path}.1`);
  const log: Followed = { splitter: new LineSplitter(charsMax), offset: 0, copy };
  if (lines === null) return { log, lines: [] };
  const tail = await readTail(path, lines, charsMax);
  // A follower gets an unfinished line once it is complete. Most of it may already be in a rotated
  // copy.
  log.offset = Math.max(0, tail.size - tail.unfinished);
  const seen = await timedLinesOf(path, tail);
  return { log, lines: tail.unfinished > 0 && signal !== undefined ? seen.slice(0, -1) : seen };
}

const seenNow = (lines: readonly string[], seenMs: number): TimedLine[] =>
  withTimes(
    lines.map((line) => ({ line, seenMs })),
    seenMs,
  );

/** Lines written since the last size check get the file's modification time. */
async function timedLinesOf(path: string, { lines, ends, copied }: Tail): Promise<TimedLine[]> {
  const checkpoints = readCheckpoints(path, copied);
  const changedMs = (await factsOf(path))?.mtimeMs ?? 0;
  let next = 0;
  const seen = lines.map((line, index) => {
    while ((checkpoints[next]?.offset ?? Infinity) < (ends[index] ?? 0)) next++;
    return { line, seenMs: checkpoints[next]?.atMs ?? (next > 0 ? changedMs : undefined) };
  });
  return withTimes(seen, changedMs);
}

async function factsOf(path: string): Promise<Stats | null> {
  try {
    return await stat(path);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return null;
    throw error;
  }
}

/**
 * Returns an identity that survives renames. The inode number alone is not enough, because it is
 * reused.
 */
async function nameOf(path: string): Promise<string> {
  const facts = await factsOf(path);
  return facts === null ? NO_COPY : `${facts.ino}/${facts.birthtimeMs}`;
}

async function readNewLines(path: string, log: Followed): Promise<string[]> {
  const copy = await copyOf(path, log);
  if (copy !== null) {
    // A copy keeps the log's offsets, moved by `shift`, so reading resumes where it stopped.
    const shift = shiftOf(await readChunk(copy.path, 0, NOTE_BYTES_MAX));
    // Skip the bytes that were dropped from the copy.
    log.offset = Math.max(log.offset, shift);
    const chunk = await readChunk(copy.path, log.offset - shift);
    if (chunk.length > 0) return take(log, chunk);
    log.copy = copy.name;
    log.offset = 0;
    return readNewLines(path, log);
  }
  if (((await factsOf(path))?.size ?? 0) < log.offset) {
    if ((await copyOf(path, log)) !== null) return readNewLines(path, log);
    // Something else truncated the log, so its content is gone.
    log.offset = 0;
  }
  return take(log, await readChunk(path, log.offset));
}

/**
 * Returns the copy that the followed log was rotated to since the last read, or null if it was not
 * rotated.
 */
async function copyOf(
  path: string,
  log: Followed,
): Promise<{ readonly path: string; readonly name: string } | null> {
  let next: { readonly path: string; readonly name: string } | null = null;
  for (let number = 1; number <= LOG_COPIES; number++) {
    const name = await nameOf(`${path}.${number}`);
    if (name === log.copy) return next;
    if (name !== NO_COPY) next = { path: `${path}.${number}`, name };
  }
  if (log.copy === NO_COPY) return next;
  // The log was rotated more often than copies are kept, so read everything that remains.
  log.copy = NO_COPY;
  log.offset = 0;
  return next;
}

function take(log: Followed, chunk: Buffer): string[] {
  log.offset += chunk.length;
  return log.splitter.push(chunk);
}

async function readChunk(path: string, offset: number, size = CHUNK_BYTES): Promise<Buffer> {
  try {
    await using handle = await open(path, 'r');
    const chunk = Buffer.alloc(size);
    const { bytesRead } = await handle.read(chunk, 0, size, offset);
    return chunk.subarray(0, bytesRead);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return Buffer.alloc(0);
    throw error;
  }
}
