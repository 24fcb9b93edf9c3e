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
const isExit = ({ kind, text }: LogRow): boolean =>
  kind === 'stop' || (kind === 'audit' && text === 'disconnected');
const above = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));
const stateIn = (row?: LogRow): string | undefined => row?.state?.replaceAll(',', ', ');

/** Undoes the log rows after `seq`. A state that the log does not tell is marked as unknown. */
export function rewound({ actors, ended, log }: TreeAndLog, seq: number): TreeAndLog {
  const earlier = log.filter((row) => row.seq <= seq);
  const later = log.slice(earlier.length);
  const isWhole = (later.at(-1)?.seq ?? seq) === seq + later.length && !later.some(isGap);
  const unbroken = isWhole ? earlier.slice(earlier.findLastIndex(isGap) + 1) : [];
  const latest = new Map(unbroken.filter(isChange).map((row) => [row.path, row]));
  const exits = new Map(unbroken.filter(isExit).map((row) => [row.path, row.seq]));
  // An actor ends with its ancestors, and then has no row of its own in the log.
  const isRunning = (path: string, since = latest.get(path)?.seq ?? 0): boolean =>
    since > (exits.get(path) ?? 0) && (!path.includes('/') || isRunning(above(path), since));
  const changes = Map.groupBy(later.filter(isChange), ({ path }) => path);

  const endedLater = ended.filter(({ endedSeq = 0 }) => endedSeq > seq);
  const rows = new Map(actors);
  // Of the actors that have had a path since then, the first is the one that had it then.
  for (const { endedFrom: path = '', ...row } of endedLater.toReversed())
    rows.set(path, { ...row, path, status: 'running' });

  for (const [path, { endedSeq = Infinity, ...row }] of rows) {
    const undone = changes.get(path)?.filter((one) => one.seq <= endedSeq) ?? [];
    if (isWhole && undone.length === 0) continue;
    const count = (wanted: string): number => undone.filter(({ kind }) => kind === wanted).length;
    const next = undone.find(({ kind }) => kind !== 'event')?.kind;
    if (next === 'start') rows.delete(path);
    else
      rows.set(path, {
        ...row,
        state: row.machine === null ? 'active' : (stateIn(latest.get(path)) ?? '(unknown)'),
        status: next === 'stop' ? 'running' : next === 'restart' ? 'stopped' : row.status,
        restarts: Math.max(0, row.restarts - count('restart')),
        events: isWhole ? Math.max(0, row.events - count('event')) : 0,
      });
  }
  for (const [path, line] of latest)
    if (!rows.has(path) && isRunning(path)) rows.set(path, rowFrom(line));
  return { actors: rows, ended: ended.filter((row) => !endedLater.includes(row)), log: earlier };
}

/** Only the log remembers an app, an effect that went well, and a keyed actor that fell asleep. */
function rowFrom(line: LogRow): ActorRow {
  const { path, label, atMs: sinceMs } = line;
  const [parent, id] = [above(path) || null, path.slice(path.lastIndexOf('/') + 1)];
  const state = stateIn(line) ?? (parent ? 'active' : 'connected');
  const rest = { machine: null, status: 'running', restarts: 0, events: 0, sinceMs };
  return {
    path,
    id,
    ...(label && { label }),
    parent,
    kind: parent ? 'own' : 'app',
    state,
    ...rest,
  };
}
