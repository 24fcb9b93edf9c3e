/**
 * What a node says in public of its apps, from what the fabric holds: deployments that ended, crash
 * loops, and their end; and of jobs and machines, from what notices have found. Only names, versions, numbers and error codes: messages and logs of programs
 * may hold anything, and a public message cannot be taken back.
 */
import type { AppView } from '../../../actors/workload/ports/fabric.ts';
import { BY_RENEWAL } from '../../../machines/workload/certificate-rules.ts';
import type { Deployment, SlotReport } from '../../../machines/workload/plan.ts';

/** Something to say, once. */
export interface Announcement {
  /** The same for the same event, also after a restart of the program. */
  readonly key: string;
  readonly text: string;
}

/** Deployments that ended longer ago are history and not news. Milliseconds. */
const NEWS_AGE_MAX_MS = 60 * 60_000;
/** A crash loop is news again after so long. Milliseconds. */
const LOOP_REPEAT_MS = 60 * 60_000;
const DIGEST_SHOWN = 12;

/** Apps in a crash loop, each on one node, by the key that `placeOf` makes. */
export type Looping = ReadonlySet<string>;

/** News of one app, and where it is in a crash loop now. */
export function announcementsOf(
  view: AppView,
  at: { readonly nowMs: number; readonly sinceMs: number; readonly looping: Looping },
): { readonly announcements: readonly Announcement[]; readonly looping: Looping } {
  const { nowMs, looping } = at;
  const fromMs = Math.max(at.sinceMs, nowMs - NEWS_AGE_MAX_MS);
  const ended = view.deployments
    .filter(({ endedAtMs }) => endedAtMs !== null && endedAtMs >= fromMs)
    .toReversed()
    .flatMap((deployment) => announcementOfDeployment(deployment, view));
  const places = Map.groupBy(view.reports, placeOf);
  const loops = [...places.values()].flatMap(
    (reports) => reports.find(({ state }) => state === 'crash_looping') ?? [],
  );
  const recovered = [...places].flatMap(([place, reports]) =>
    looping.has(place) && reports.every(({ state }) => state === 'serving')
      ? reports.slice(0, 1)
      : [],
  );
  const recoveredPlaces = new Set(recovered.map(placeOf));
  return {
    announcements: [
      ...ended,
      ...loops.map((report) => announcementOfLoop(report, nowMs)),
      ...recovered.map((report) => announcementOfRecovery(report, nowMs)),
    ],
    // Between two starts it is neither looping nor serving: it stays what it was.
    looping: new Set([
      ...[...looping].filter((place) => places.has(place) && !recoveredPlaces.has(place)),
      ...loops.map(placeOf),
    ]),
  };
}

/** What is wrong, as `mesh notify ls` has it. */
export interface NoticedTrouble {
  readonly kind: string;
  readonly app: string | null;
  readonly machine: string | null;
  readonly text: string;
  /** RFC 3339. */
  readonly since: string;
}

/** Of a failed job or a lost machine, and of its end. The text of a job's trouble has what it printed. */
export function announcementsOfTrouble({ kind, app, machine, text, since }: NoticedTrouble) {
  const key = `${kind} ${app} ${machine} ${since} ${kind === 'machine' ? text : ''}`;
  const job = `the job ${app}${machine === null ? '' : ` on ${machine}`}`;
  if (kind === 'job') return { key, text: `${job} has failed`, end: `${job} fails no more` };
  return kind === 'machine' ? { key, text, end: `over: ${text}` } : undefined;
}

/** Several slots of an app on one node share a cause, and are one piece of news. */
const placeOf = ({ app, node }: SlotReport): string => `${app}/${node}`;

function announcementOfDeployment(deployment: Deployment, view: AppView): Announcement[] {
  const { app, version, digest, generation, outcome, reason, endedAtMs } = deployment;
  if (outcome === 'succeeded' && deployment.origin?.by === BY_RENEWAL) return [];
  const what = `${app} ${version} (${digest.slice(0, DIGEST_SHOWN)}), generation ${generation}`;
  const why = reason === null ? '' : `: ${reason.code}`;
  const serving = view.reports.filter(({ state }) => state === 'serving').length;
  // A job has none.
  const slots = view.assignments.length;
  const texts: Partial<Record<Deployment['outcome'], string>> = {
    succeeded: `deployed ${what}${slots === 0 ? '' : `, ${serving} of ${slots} serve`}`,
    reverted: `reverted ${what}${why}; what served before still serves`,
    failed: `failed to deploy ${what}${why}; it does not run`,
  };
  const text = texts[outcome];
  // An app that is made anew counts its generations from 1 again.
  return text === undefined ? [] : [{ key: `deployment ${app} ${generation} ${endedAtMs}`, text }];
}

function announcementOfLoop(report: SlotReport, nowMs: number): Announcement {
  const { app, node, reason, restarts } = report;
  const hour = Math.floor(nowMs / LOOP_REPEAT_MS);
  const why = reason === null ? '' : `: ${reason.code}`;
  return {
    key: `loop ${placeOf(report)} ${hour}`,
    text: `${app} is in a crash loop on ${node}, restarted ${restarts} times${why}`,
  };
}

const announcementOfRecovery = (report: SlotReport, nowMs: number): Announcement => ({
  key: `recovery ${placeOf(report)} ${nowMs}`,
  text: `${report.app} serves again on ${report.node} after its crash loop`,
});
