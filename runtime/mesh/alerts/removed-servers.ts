/** Closes the incidents of servers that were removed from the mesh, which will never recover. */
import type { NoticesView, TroubleView } from './alert-control.ts';
import type { Incident } from './incidents.ts';

/** The open incidents that each other server last reported about itself, by server name. */
export type Reported = Readonly<Record<string, readonly TroubleView[]>>;

export interface Members {
  readonly names: readonly string[];
  /** When a server of each name was last removed. A replacement may have the name by now. */
  readonly removedMs: ReadonlyMap<string, number>;
}

const wasRemoved = ({ names, removedMs }: Members, name: string, sinceMs: number): boolean =>
  removedMs.has(name) && (!names.includes(name) || sinceMs <= (removedMs.get(name) ?? 0));

/** Keeps the last report of a server that is unreachable, and drops those of former members. */
export const latestReports = (
  before: Reported,
  views: ReadonlyMap<string, NoticesView>,
  members: Members,
): Reported =>
  Object.fromEntries(
    members.names.flatMap((name) => {
      const open = (views.get(name)?.troubles ?? before[name] ?? []).filter(
        (one) => one.machine !== null && !wasRemoved(members, name, Date.parse(one.since)),
      );
      return open.length === 0 ? [] : [[name, open]];
    }),
  );

/**
 * Ends the incidents about removed servers, and adds the ends of the incidents that those servers
 * reported themselves to `channels`. Returns the same array if there are none.
 */
export function closeRemoved(
  incidents: readonly Incident[],
  reported: Reported,
  members: Members,
  { channels, nowMs }: { readonly channels: readonly string[]; readonly nowMs: number },
): readonly Incident[] {
  const ended = { goneMs: nowMs, endedMs: nowMs };
  const closed = incidents.map((incident) => {
    const { kind, key, sinceMs, endedMs } = incident;
    const servers = kind === 'machine' && endedMs === null ? key.split(' ').slice(1) : [];
    const name = servers.find((one) => wasRemoved(members, one, sinceMs));
    return name ? { ...incident, ...ended, end: `${name} was removed from the mesh` } : incident;
  });
  const notified = Object.fromEntries(channels.map((name) => [name, 'begun'] as const));
  for (const [name, open] of Object.entries(reported))
    for (const { kind, app, text, command, since, id = `${kind} ${name}@${since}` } of open) {
      const sinceMs = Date.parse(since);
      if (!wasRemoved(members, name, sinceMs)) continue;
      const end = `Closed because ${name} was removed from the mesh: ${text}`;
      const problem = { key: id, kind, app, text, command, isShared: true, graceMs: 0 };
      closed.push({ ...problem, id, sinceMs, ...ended, end, told: notified });
    }
  return closed.every((one, at) => one === incidents[at]) ? incidents : closed;
}
