/**
 * Records a log's length over time in `X.log.times`, so that lines without timestamps can be dated.
 *
 * Each line is `MS LENGTH`. The line `0 -COPIED` marks a rotation: the log became a copy of COPIED
 * bytes. Up to 0.6.0, a third number says how many bytes were dropped from the start of the copy.
 */
import {
  appendFileSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
  type Stats,
} from 'node:fs';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

const SUFFIX = '.times';
/** Enough for about 20,000 entries. At this size, the older half is discarded. */
const BYTES_MAX = 512 * 1024;

type Length = Pick<Stats, 'size' | 'mtimeMs'>;

/** Records a log's size at its modification time. */
export const noteLength = (path: string, { size, mtimeMs }: Length): void =>
  add(path + SUFFIX, `${Math.ceil(mtimeMs)} ${size}`);

/** Records that the log has just become `copy`, and is now empty. */
export function noteRotation(path: string, copy: Length): void {
  noteLength(path, copy);
  add(path + SUFFIX, `0 -${copy.size}`);
}

function add(times: string, line: string): void {
  try {
    appendFileSync(times, `${line}\n`, { mode: 0o600 });
    if (statSync(times).size > BYTES_MAX) halve(times);
  } catch {
    // The disk may be full. Lines without a timestamp then get the time of a later entry.
  }
}

function halve(times: string): void {
  const text = readFileSync(times, 'latin1');
  writeFileSync(`${times}.tmp`, text.slice(text.indexOf('\n', text.length / 2) + 1), {
    mode: 0o600,
  });
  renameSync(`${times}.tmp`, times);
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
    else if (length > shift && from + length - shift <= before) {
      before = from + length - shift;
      checkpoints.push({ offset: before, atMs });
    }
    if (from < 0) break;
  }
  return checkpoints.toReversed();
}
