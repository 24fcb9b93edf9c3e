/**
 * Builds a mesh's announcements: finished deployments, crash loops and recoveries from the
 * fabric, and job and server incidents from the alerts. They contain only names, versions, numbers
 * and error codes, because an app's output may contain anything and a message cannot be
 * retracted.
 */
import type { AppView } from '../../../actors/workload/ports/fabric.ts';
import { BY_RENEWAL } from '../../../machines/workload/certificate-rules.ts';
import type { Deployment, SlotReport } from '../../../machines/workload/plan.ts';

export interface Announcement {
  /** Identifies the event, even across restarts, so that it is announced only once. */
  readonly key: string;
  readonly text: string;
}

/** Deployments that finished longer ago than this are not announced. */
const EVENT_AGE_MAX_MS = 60 * 60_000;
/** A continuing crash loop is announced again after this long. */
const LOOP_REPEAT_MS = 60 * 60_000;
const DIGEST_SHOWN = 12;

/** The crash-looping app and node pairs, keyed by `slotGroupOf`. */
export type Looping = ReadonlySet<string>;

/** Returns an app's announcements and the nodes on which it is now crash-looping. */
export function announcementsOf(
  view: AppView,
  at: { readonly nowMs: number; readonly sinceMs: number; readonly looping: Looping },
): { readonly announcements: readonly Announcement[]; readonly looping: Looping } {
  const { nowMs, looping } = at;
  const fromMs = Math.max(at.sinceMs, nowMs - EVENT_AGE_MAX_MS);
  const ended = view.deployments
    .filter(({ endedAtMs }) => endedAtMs !== null && endedAtMs >= fromMs)
    .toReversed()
    .flatMap((deployment) => announcementOfDeployment(deployment, view));
  const groups = Map.groupBy(view.reports, slotGroupOf);
  const loops = [...groups.values()].flatMap(
    (reports) => reports.find(({ state }) => state === 'crash_looping') ?? [],
  );
  const recovered = [...groups].flatMap(([group, reports]) =>
    looping.has(group) && reports.every(({ state }) => state === 'serving')
      ? reports.slice(0, 1)
      : [],
  );
  const recoveredGroups = new Set(recovered.map(slotGroupOf));
  return {
    announcements: [
      ...ended,
      ...loops.map((report) => announcementOfLoop(report, nowMs)),
      ...recovered.map((report) => announcementOfRecovery(report, nowMs)),
    ],
    // Between restarts an app is neither looping nor serving, so keep its previous status.
    looping: new Set([
      ...[...looping].filter((group) => groups.has(group) && !recoveredGroups.has(group)),
      ...loops.map(slotGroupOf),
    ]),
  };
}

/** An open incident, as listed by `mesh alerts ls`. */
export interface OpenIncident {
  readonly kind: string;
  readonly app: string | null;
  readonly machine: string | null;
  readonly text: string;
  /** RFC 3339. */
  readonly since: string;
}

/**
 * Announcements for the start and end of a failed job or lost server. A job incident's own text is
 * not used, because it contains the job's output.
 */
export function announcementsOfIncident({ kind, app, machine: server, text, since }: OpenIncident) {
  const key = `${kind} ${app} ${server} ${since} ${kind === 'machine' ? text : ''}`;
  const job = `the job ${app}${server === null ? '' : ` on ${server}`}`;
  if (kind === 'job') return { key, text: `${job} has failed`, end: `${job} is no longer failing` };
  return kind === 'machine' ? { key, text, end: `resolved: ${text}` } : undefined;
}

/** Slots of one app on one node usually fail for the same reason, so they share an announcement. */
const slotGroupOf = ({ app, node: agent }: SlotReport): string => `${app}/${agent}`;

function announcementOfDeployment(deployment: Deployment, view: AppView): Announcement[] {
  const { app, version, digest, generation, outcome, reason, endedAtMs } = deployment;
  if (outcome === 'succeeded' && deployment.origin?.by === BY_RENEWAL) return [];
  const what = `${app} ${version} (${digest.slice(0, DIGEST_SHOWN)}), generation ${generation}`;
  const why = reason === null ? '' : `: ${reason.code}`;
  const serving = view.reports.filter(({ state }) => state === 'serving').length;
  // A cron job has no slots.
  const slots = view.assignments.length;
  const texts: Partial<Record<Deployment['outcome'], string>> = {
    succeeded: `deployed ${what}${slots === 0 ? '' : `, ${serving} of ${slots} healthy`}`,
    reverted: `reverted ${what}${why}; the previous version is still serving`,
    failed: `failed to deploy ${what}${why}; the app is not running`,
  };
  const text = texts[outcome];
  // The key includes the time, because a recreated app starts again at generation 1.
  return text === undefined ? [] : [{ key: `deployment ${app} ${generation} ${endedAtMs}`, text }];
}

function announcementOfLoop(report: SlotReport, nowMs: number): Announcement {
  const { app, node: agent, reason, restarts } = report;
  const hour = Math.floor(nowMs / LOOP_REPEAT_MS);
  const why = reason === null ? '' : `: ${reason.code}`;
  return {
    key: `loop ${slotGroupOf(report)} ${hour}`,
    text: `${app} is in a crash loop on ${agent}, restarted ${restarts} times${why}`,
  };
}

const announcementOfRecovery = (report: SlotReport, nowMs: number): Announcement => ({
  key: `recovery ${slotGroupOf(report)} ${nowMs}`,
  text: `${report.app} has recovered from its crash loop on ${report.node}`,
});
