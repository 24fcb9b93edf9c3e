/** Follows all logs in a folder as they are written. */
import { readdir, stat } from 'node:fs/promises';
import type { Stats } from 'node:fs';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { LogCursor } from './log-cursor.ts';
import { LineSplitter } from './log-lines.ts';
import { withTimes, type TimedLine } from './line-time.ts';
import { readTail, type Tail } from './log-tail.ts';
import { readCheckpoints } from './log-times.ts';

/** How often the folder is polled. */
const FOLLOW_POLL_MS = 100;
const SUFFIX = '.log';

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
}

interface Followed {
  readonly splitter: LineSplitter;
  readonly cursor: LogCursor;
}

/**
 * Yields one time-ordered batch per poll, possibly empty, until `signal` aborts. Logs that appear
 * later are followed from their start.
 */
export async function* followLogs(
  options: FollowOptions,
): AsyncGenerator<readonly LogLine[], void, void> {
  const { folder, clock, signal } = options;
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
      const known = followed.get(name);
      const { log, lines } = known
        ? {
            log: known,
            lines: seenNow(known.splitter.push(await known.cursor.read()), clock.now()),
          }
        : await startOf(path, isFirst ? options.lines : null, options);
      followed.set(name, log);
      isBusy ||= lines.length > 0 || known === undefined;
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
  const splitter = new LineSplitter(charsMax);
  if (lines === null) return { log: { splitter, cursor: new LogCursor(path) }, lines: [] };
  const tail = await readTail(path, lines, charsMax);
  // A follower gets an unfinished line once it is complete. Most of it may already be in a rotated
  // copy.
  const offset = Math.max(0, tail.size - tail.unfinished);
  const log = { splitter, cursor: new LogCursor(path, tail.newestCopy, offset) };
  const seen = await timedLinesOf(path, tail);
  return { log, lines: tail.unfinished > 0 && signal !== undefined ? seen.slice(0, -1) : seen };
}

const seenNow = (lines: readonly string[], seenMs: number): TimedLine[] =>
  withTimes(
    lines.map((line) => ({ line, seenMs })),
    seenMs,
  );

/** Lines written since the last checkpoint get the file's modification time. */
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
