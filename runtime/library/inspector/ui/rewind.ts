/** Works out from the log what the tree was like at an earlier step. */
import type { ActorRow, LogRow } from './wire.types.ts';

export interface TreeAndLog {
  readonly actors: ReadonlyMap<string, ActorRow>;
  readonly ended: readonly ActorRow[];
  readonly log: readonly LogRow[];
}

const isGap = ({ kind, path }: LogRow): boolean => kind === 'lost' && path === '';
const isChange = ({ kind }: LogRow): boolean =>
  ['event', 'start', 'restart', 'stop'].includes(kind);

/** Undoes the log rows after `seq`. A state that the log does not tell is marked as unknown. */
export function rewound({ actors, ended, log }: TreeAndLog, seq: number): TreeAndLog {
  const earlier = log.filter((row) => row.seq <= seq);
  const later = log.slice(earlier.length);
  const isWhole = (later.at(-1)?.seq ?? seq) === seq + later.length && !later.some(isGap);
  const unbroken = isWhole ? earlier.slice(earlier.findLastIndex(isGap) + 1) : [];
  const states = new Map(unbroken.filter(isChange).map(({ path, state }) => [path, state]));
  const changes = Map.groupBy(later.filter(isChange), ({ path }) => path);

  const endedLater = ended.filter(({ endedFrom = '', sinceMs }) =>
    changes.get(endedFrom)?.some(({ kind, atMs }) => kind === 'stop' && atMs <= sinceMs),
  );
  const rows = new Map(actors);
  for (const { endedFrom: path = '', ...row } of endedLater)
    if (!rows.has(path)) rows.set(path, { ...row, path });

  for (const [path, row] of rows) {
    const undone = changes.get(path) ?? [];
    if (isWhole && undone.length === 0) continue;
    const count = (wanted: string): number => undone.filter(({ kind }) => kind === wanted).length;
    const next = undone.find(({ kind }) => kind !== 'event')?.kind;
    if (next === 'start') rows.delete(path);
    else
      rows.set(path, {
        ...row,
        state:
          row.machine === null
            ? 'active'
            : (states.get(path)?.replaceAll(',', ', ') ?? '(unknown)'),
        status: next === 'stop' ? 'running' : next === 'restart' ? 'stopped' : row.status,
        restarts: Math.max(0, row.restarts - count('restart')),
        events: isWhole ? Math.max(0, row.events - count('event')) : 0,
      });
  }
  return { actors: rows, ended: ended.filter((row) => !endedLater.includes(row)), log: earlier };
}
