/**
 * Records a log's length over time in `X.log.times`, so that lines without timestamps can be dated.
 * Apps write to their logs directly, so the mesh polls the length four times a second.
 *
 * Each line is `MS LENGTH`. The line `0 -COPIED EXCLUDED` marks a rotation: the log became a copy
 * of COPIED bytes, with its first EXCLUDED bytes dropped.
 */
import {
  appendFileSync,
  closeSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  statSync,
  writeFileSync,
  type Stats,
} from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { NOTE_BYTES_MAX, shiftOf } from './log-rotation.ts';

const SUFFIX = '.times';
/** Enough for about 20,000 entries. At this size, the older half is discarded. */
const BYTES_MAX = 512 * 1024;
/** The minimum time between entries, because a fast-growing log is polled more often. */
const PAUSE_MS = 200;

export interface LogCheckpoints {
  /** Records the log's current size and modification time. */
  note(found: Pick<Stats, 'size' | 'mtimeMs'>): void;
  /** Records that the log was just rotated and is now empty. */
  rotated(): void;
}

export function createLogCheckpoints(path: string): LogCheckpoints {
  const times = path + SUFFIX;
  let last = { size: 0, mtimeMs: 0 };
  const add = (line: string): void => {
    try {
      appendFileSync(times, `${line}\n`, { mode: 0o600 });
      if (statSync(times).size > BYTES_MAX) halve(times);
    } catch {
      // The disk may be full. Lines without a timestamp then get the time of a later entry.
    }
  };
  return {
    note({ size, mtimeMs }) {
      if (size === last.size || mtimeMs - last.mtimeMs < PAUSE_MS) return;
      last = { size, mtimeMs };
      add(`${Math.ceil(mtimeMs)} ${size}`);
    },
    rotated() {
      last = { size: 0, mtimeMs: 0 };
      const copy = `${path}.1`;
      add(`0 -${statSync(copy).size} ${shiftOf(headOf(copy))}`);
    },
  };
}

function halve(times: string): void {
  const text = readFileSync(times, 'latin1');
  writeFileSync(`${times}.tmp`, text.slice(text.indexOf('\n', text.length / 2) + 1), {
    mode: 0o600,
  });
  renameSync(`${times}.tmp`, times);
}

function headOf(path: string): Buffer {
  const fd = openSync(path, 'r');
  try {
    const head = Buffer.alloc(NOTE_BYTES_MAX);
    return head.subarray(0, readSync(fd, head));
  } finally {
    closeSync(fd);
  }
}

interface Checkpoint {
  readonly offset: number;
  readonly atMs: number;
}

/**
 * Returns the entries oldest first, with offsets counted from the oldest copy. The live file begins
 * at `start`. Returns none for a log that predates time recording.
 */
export function readCheckpoints(path: string, start: number): readonly Checkpoint[] {
  let text: string;
  try {
    text = readFileSync(path + SUFFIX, 'latin1');
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  }
  const checkpoints: Checkpoint[] = [];
  let [from, shift, before] = [start, 0, Infinity];
  for (const line of text.split('\n').toReversed()) {
    const [atMs = 0, length = 0, leftOut = 0] = line.split(' ').map(Number);
    if (length < 0) [from, shift] = [from + length, leftOut];
    // Skip entries from before the log was externally truncated.
    else if (length > shift && from + length - shift < before) {
      before = from + length - shift;
      checkpoints.push({ offset: before, atMs });
    }
    if (from < 0) break;
  }
  return checkpoints.toReversed();
}
