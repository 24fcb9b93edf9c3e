/** Flattens the supervision tree into rows in display order. */
import type { ActorRow, LogRow } from './wire.types.ts';

export interface TreeRow {
  readonly row: ActorRow;
  readonly depth: number;
  readonly isOpen: boolean;
  readonly isLeaf: boolean;
  /**
   * The 1-based position among its siblings and their number, for ARIA, because not every row is
   * rendered.
   */
  readonly position: number;
  readonly siblings: number;
}

export type Children = ReadonlyMap<string | null, readonly ActorRow[]>;

/** Groups actors by parent. An actor whose parent is missing becomes a root. */
export function childrenOf(actors: ReadonlyMap<string, ActorRow>): Children {
  const children = new Map<string | null, ActorRow[]>();
  for (const row of actors.values()) {
    const parent = row.parent !== null && actors.has(row.parent) ? row.parent : null;
    const siblings = children.get(parent);
    if (siblings) siblings.push(row);
    else children.set(parent, [row]);
  }
  return children;
}

/** Returns the path of the closest ancestor that is among `actors`. */
export function nearestAbove(path: string, actors: ReadonlyMap<string, unknown>): string | null {
  const above = path.slice(0, Math.max(0, path.lastIndexOf('/')));
  return above === '' ? null : actors.has(above) ? above : nearestAbove(above, actors);
}

/** Adds the rows of a keyed actor that is not running in this process. */
export function withSaved(
  actors: ReadonlyMap<string, ActorRow>,
  saved: readonly ActorRow[],
): ReadonlyMap<string, ActorRow> {
  if (!saved[0] || actors.get(saved[0].path)?.status === 'running') return actors;
  const all = new Map(actors);
  for (const row of saved) if (!all.has(row.path)) all.set(row.path, row);
  return all;
}

export const isEndedGroup = (path: string): boolean => path.endsWith('/#ended');

/** Adds the ended actors, newest first, under a row "Ended (n)" in their closest running ancestor. */
export function withEnded(
  actors: ReadonlyMap<string, ActorRow>,
  ended: readonly ActorRow[],
): ReadonlyMap<string, ActorRow> {
  if (ended.length === 0) return actors;
  const all = new Map(actors);
  const groups = Map.groupBy(ended.toReversed(), ({ path }) => nearestAbove(path, actors));
  for (const [parent, rows] of groups) {
    const path = `${parent ?? ''}/#ended`;
    const crashes = rows.filter(({ status }) => status === 'crashed').length;
    const [id, state] = [`Ended (${rows.length})`, crashes > 0 ? `${crashes} crashed` : ''];
    const counts = { restarts: 0, events: 0, sinceMs: 0 };
    all.set(path, { path, id, parent, kind: 'own', machine: null, state, status: '', ...counts });
    for (const row of rows) all.set(row.path, { ...row, parent: path });
  }
  return all;
}

/**
 * Returns the rows whose parents are expanded. With a filter, it returns the matches and their
 * ancestors. `closed` holds the toggled rows, and a group of ended actors starts collapsed.
 */
export function treeRows(
  children: Children,
  closed: ReadonlySet<string>,
  passes: ((row: ActorRow) => boolean) | undefined,
): TreeRow[] {
  const rows: TreeRow[] = [];
  const visit = (row: ActorRow, depth: number, position: number, siblings: number): boolean => {
    const start = rows.length;
    const below = children.get(row.path) ?? [];
    const isOpen = passes !== undefined || closed.has(row.path) === isEndedGroup(row.path);
    rows.push({ row, depth, isOpen, isLeaf: below.length === 0, position, siblings });
    let isWanted = passes === undefined || passes(row);
    if (isOpen)
      for (const [index, child] of below.entries())
        isWanted = visit(child, depth + 1, index + 1, below.length) || isWanted;
    if (!isWanted) rows.length = start;
    return isWanted;
  };
  const roots = children.get(null) ?? [];
  for (const [index, root] of roots.entries()) visit(root, 0, index + 1, roots.length);
  return rows;
}

/** The root's built-in children. Any other child was added by the user. */
const OWN =
  /^mesh(?:~\d+)?\/(?:worker-pool|coordinator|edge|agents|rollouts|deployment-controller|gossip)(?:\/|$)/;
/** The agents, apps, instances and rollouts, without their child actors. */
const OF_APPS =
  /^mesh(?:~\d+)?\/(?:agents(?:\/[^/]+(?:\/(?:@instances(?:\/[^/]+)?|[^/@][^/]*))?)?|rollouts(?:\/[^/]+)?)$/;

/** Returns whether the actor at `path` is one of the mesh's internal actors. */
export const isInternal = (path: string): boolean => OWN.test(path) && !OF_APPS.test(path);

/** Matches the event that a healthy instance produces every second. */
export const isHealthCheck = ({ text }: { readonly text: string }): boolean =>
  text === 'health.passed';

/**
 * Whether a row only says that a timer was set, cancelled or fired, or is part of a routine run of
 * a periodic task. Backoffs and failures are not noise.
 */
export function isTimerNoise(
  { kind, text, path }: Pick<LogRow, 'kind' | 'text' | 'path'>,
  actorOf: (path: string) => Pick<ActorRow, 'machine'> | undefined,
): boolean {
  if (kind === 'timer') return text.startsWith('timer.');
  if (!['event', 'start', 'stop'].includes(kind) || /error|reject|: /.test(text)) return false;
  // A Coordinator checks at intervals whether it needs to recover.
  if (/^coordinator.*\.recovery\.(checking|waiting)\b/.test(`${path} ${text}`)) return true;
  const parent = path.slice(0, path.lastIndexOf('/'));
  const task = kind === 'event' ? [path, parent] : [parent];
  return task.some((one) => actorOf(one)?.machine === 'periodic');
}

/** The length of each overview list. */
const LISTED_MAX = 6;

interface OverviewRows {
  readonly supervisors: number;
  /** The number of actors that are state machines. */
  readonly machines: number;
  readonly restarts: number;
  readonly crashed: number;
  /** The state machines that have handled the most events. */
  readonly busiest: readonly ActorRow[];
  /** The actors with the most restarts. */
  readonly restarted: readonly ActorRow[];
}

/** Computes the overview in a single pass, because it runs ten times a second. */
export function overviewOf(
  actors: Iterable<ActorRow>,
  ended: readonly ActorRow[] = [],
): OverviewRows {
  let [supervisors, machines, restarts] = [0, 0, 0];
  let crashed = ended.filter(({ status }) => status === 'crashed').length;
  const busiest: ActorRow[] = [];
  const restarted: ActorRow[] = [];
  for (const row of actors) {
    if (row.kind === 'supervisor') supervisors++;
    if (row.status === 'crashed') crashed++;
    restarts += row.restarts;
    if (row.restarts > 0) insertRanked(restarted, row, (one) => one.restarts);
    if (row.machine === null) continue;
    machines++;
    if (row.events > 0) insertRanked(busiest, row, (one) => one.events);
  }
  return { supervisors, machines, restarts, crashed, busiest, restarted };
}

/** Inserts a row into a top-N list. Earlier rows win ties. */
function insertRanked(list: ActorRow[], row: ActorRow, of: (row: ActorRow) => number): void {
  const found = list.findIndex((other) => of(other) < of(row));
  const position = found < 0 ? list.length : found;
  if (position >= LISTED_MAX) return;
  list.splice(position, 0, row);
  list.length = Math.min(list.length, LISTED_MAX);
}
