/** Turns log rows into the lanes and arrows of a sequence diagram. */
import type { LogRow } from './wire.types.ts';

/** The lane shared by all actors that have no lane of their own. */
export const OTHERS = 'others';

/** A diagram shows at most this many of the newest messages. */
export const MESSAGES_MAX = 200;

export interface Message {
  readonly row: LogRow;
  /** `from` and `to` are lane indexes. */
  readonly from: number;
  readonly to: number;
}

export interface SequenceRows {
  /** Actor paths, preceded by `others` if any other actor takes part. */
  readonly lanes: readonly string[];
  readonly messages: readonly Message[];
}

const WANTED: readonly string[] = ['event', 'crash', 'restart', 'start', 'stop'];

/** Lanes for the actors that exchange the most messages with the selected ones. */
const PARTNERS_MAX = 4;

/** Returns the newest messages of these actors, oldest first. */
export function sequenceOf(rows: readonly LogRow[], paths: readonly string[]): SequenceRows {
  const own = new Set(paths);
  const found: LogRow[] = [];
  for (let index = rows.length - 1; index >= 0 && found.length < MESSAGES_MAX; index--) {
    const row = rows[index];
    if (row && WANTED.includes(row.kind) && (own.has(row.path) || own.has(row.source ?? '')))
      found.push(row);
  }
  found.reverse();
  const talkers = new Set(found.flatMap((row) => [row.path, isResult(row) ? '' : row.source]));
  const withLane = talkers.union(own);
  const ends = found.map((row) => ({ row, from: senderOf(row, withLane), to: row.path }));
  const counts = Map.groupBy(
    ends.flatMap(({ from, to }) => [from, to]),
    (path) => path,
  );
  const partners = [...counts]
    .filter(([path]) => path !== OTHERS && !own.has(path))
    .toSorted(([, a], [, b]) => b.length - a.length)
    .slice(0, PARTNERS_MAX)
    .map(([path]) => path)
    .toSorted();
  const named = [...paths, ...partners];
  const lanes = [...counts.keys()].every((path) => named.includes(path))
    ? named
    : [OTHERS, ...named];
  const laneOf = (path: string): number => Math.max(0, lanes.indexOf(path));
  return {
    lanes,
    messages: ends.map(({ row, from, to }) => ({ row, from: laneOf(from), to: laneOf(to) })),
  };
}

const isResult = ({ text }: LogRow): boolean => /^xstate\.(done|error)\./.test(text);

/** A child that only returns a result, such as a promise, shares its parent's lane. */
function senderOf({ kind, path, source }: LogRow, withLane: ReadonlySet<unknown>): string {
  if (kind !== 'event') return path;
  if (source === undefined) return OTHERS;
  return source.startsWith(`${path}/`) && !withLane.has(source) ? path : source;
}
