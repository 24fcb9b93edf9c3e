// The committed table of how long the spec files take. It decides the order in which they start.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const TABLE = 'specs/durations.tsv';
/** The order of quicker files does not matter, so the table leaves them out. */
const LISTED_SECONDS_MIN = 5;

/** Seconds by the path of the spec file, relative to the clone. */
export type Durations = ReadonlyMap<string, number>;

export const slowestFirst = (durations: Durations): [string, number][] =>
  [...durations].toSorted(([, a], [, b]) => b - a);

export function readDurations(root: string): Durations {
  const rows = readFileSync(join(root, TABLE), 'utf8').matchAll(/^(\d+)\t(.+)$/gm);
  return new Map(rows.map(([, seconds, file = '']) => [file, Number(seconds)]));
}

/** Updates the rows of the measured files, and removes the rows of deleted files. */
export function saveDurations(root: string, measured: Durations): void {
  const rows = slowestFirst(new Map([...readDurations(root), ...measured]))
    .filter(([file, seconds]) => seconds >= LISTED_SECONDS_MIN && existsSync(join(root, file)))
    .map(([file, seconds]) => `${Math.round(seconds)}\t${file}\n`);
  writeFileSync(join(root, TABLE), `seconds\tfile\n${rows.join('')}`);
}
