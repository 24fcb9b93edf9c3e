/**
 * Pure state transitions for the incident ledger, which records each incident and which channels
 * know about it. The ledger is stored on disk. A channel is sent the difference between what has
 * happened and what it knows, so nothing is repeated after a restart and nothing is lost while
 * delivery is failing.
 */

/** The alert kinds that a channel can subscribe to. */
export const ALERT_KINDS = [
  'crash',
  'deployment',
  'job',
  'certificate',
  'disk',
  'machine',
  'notice',
  'backup',
  // Not a failure. Sent only to channels that subscribe to it explicitly.
  'deployed',
] as const;
export type TroubleKind = (typeof ALERT_KINDS)[number];

/** A problem found by a check. */
export interface Problem {
  /** Stable for as long as the problem lasts, even across runtime restarts. */
  readonly key: string;
  readonly kind: TroubleKind;
  readonly app: string | null;
  /**
   * A changed value marks a new occurrence, such as another failed deployment, and triggers a new
   * alert.
   */
  readonly occurrence?: string;
  /**
   * Why an app has no server. A new cause needs a different repair, so the alert is sent again once
   * that cause has lasted for the grace period.
   */
  readonly cause?: string;
  /** One sentence that includes the reason. */
  readonly text: string;
  /** The suggested next command. */
  readonly command: string;
  /** True if every server sees the problem, so that only one of them should send the alert. */
  readonly isShared: boolean;
  /**
   * How long the problem must last before an alert is sent. Default: the grace period of its kind.
   */
  readonly graceMs?: number;
}

/** The results of one poll. */
export interface Observation {
  readonly problems: readonly Problem[];
  /** Keys and kinds whose status is currently unknown. Their incidents stay unchanged. */
  readonly unsure: ReadonlySet<string>;
  /**
   * The recovery message for each key, or null to send none. Default: "Resolved:" followed by the
   * problem's text.
   */
  readonly ends: ReadonlyMap<string, string | null>;
}

/** The last alert that a channel received for an incident. */
type Notified = 'begun' | 'ended';

/** A problem tracked from its start to its resolution. */
export interface Incident extends Problem {
  readonly id: string;
  readonly sinceMs: number;
  /**
   * When the problem was first seen to be gone, though it may still return. Null while it is
   * present.
   */
  readonly goneMs: number | null;
  /** When a cause other than `cause` appeared. Present until the grace period has passed. */
  readonly changedMs?: number;
  /** Null while the incident is open. */
  readonly endedMs: number | null;
  /** The recovery message, or null to send none. */
  readonly end: string | null;
  /** The last alert sent, by channel name. */
  readonly told: Readonly<Record<string, Notified>>;
  /** For a mesh-wide incident, the server that sent the first alert. */
  readonly by?: string;
}

/** A channel's subscription. */
export interface Subscription {
  readonly name: string;
  /** Limits alerts to these apps and to incidents that concern no app. Default: all apps. */
  readonly apps?: readonly string[];
  /** The subscribed kinds. Default: all except `deployed`. */
  readonly only?: readonly TroubleKind[];
  /** When the channel was added. Incidents resolved before then are not sent. */
  readonly addedMs: number;
}

/** A pending alert: the start of an incident, its resolution, or both. */
export interface Alert {
  readonly incident: Incident;
  readonly what: 'begun' | 'ended' | 'both';
}

const SECOND_MS = 1_000;

/** How long a problem must last before an alert is sent, because some resolve by themselves. */
const GRACE_MS: Readonly<Record<TroubleKind, number>> = {
  deployed: 0,
  backup: 0,
  crash: 0,
  deployment: 0,
  job: 0,
  // A host's first certificate request may fail because of work that a previous runtime left
  // unfinished.
  certificate: 60 * SECOND_MS,
  disk: 0,
  // Allows for a reboot.
  machine: 30 * SECOND_MS,
  // A brief network outage affects all channels at once.
  notice: 600 * SECOND_MS,
};

/**
 * How long a problem must stay away before it counts as resolved. If it returns sooner, it is the
 * same incident.
 */
const RESOLVE_AFTER_MS: Readonly<Record<TroubleKind, number>> = {
  deployed: 0,
  backup: 0,
  crash: 30 * SECOND_MS,
  deployment: 0,
  job: 0,
  certificate: 0,
  disk: 120 * SECOND_MS,
  machine: 60 * SECOND_MS,
  notice: 0,
};

/** The first words of incident keys, worst first. Any other incident comes after these. */
const WORST = ['machine', 'majority', 'down', 'crash', 'link', 'disk', 'backup'];
/** The rank of the last incident that means an outage. */
const OUTAGE = WORST.indexOf('link');

/** Lower is worse. */
export function rankOf({ key, kind }: Pick<Problem, 'key' | 'kind'>): number {
  const ranks = [key.split(' ')[0] ?? '', kind].map((word) => WORST.indexOf(word));
  return ranks.find((rank) => rank >= 0) ?? WORST.length;
}

const hasNewCause = (problem: Problem, before: Problem): problem is Problem & { cause: string } =>
  problem.cause !== undefined && problem.cause !== before.cause;

/**
 * Whether the alerts include an outage that the channel does not know about. If the end of the
 * same outage is still unsent, the channel knows, so that flapping cannot flood it.
 */
export const hasOutage = (alerts: readonly Alert[]): boolean =>
  alerts.some(
    ({ what, incident }) =>
      what === 'begun' &&
      incident.endedMs === null &&
      rankOf(incident) <= OUTAGE &&
      !alerts.some(
        (other) =>
          other.what === 'ended' &&
          other.incident.key === incident.key &&
          !hasNewCause(incident, other.incident),
      ),
  );

/**
 * More simultaneous incidents almost certainly share one cause, so only the worst ones are tracked.
 */
export const INCIDENTS_MAX = 500;

/** Updates the incident of an app that is down for a new reason, such as another lost server. */
function withNewReason(before: Incident, problem: Problem, nowMs: number): Incident {
  const { changedMs, ...rest } = before;
  const incident = { ...rest, text: problem.text, goneMs: null };
  if (!hasNewCause(problem, before)) return incident;
  const { cause, graceMs = 0 } = problem;
  const isSameText = problem.text === before.text;
  // No channel has an outdated alert: none was sent, or a release before 0.4.0 stored only its text.
  if (Object.keys(before.told).length === 0 || (isSameText && changedMs === undefined))
    return { ...incident, cause };
  const isLasting = isSameText && before.goneMs === null;
  const sinceMs = isLasting ? Math.min(changedMs ?? nowMs, nowMs) : nowMs;
  return nowMs - sinceMs < graceMs
    ? { ...incident, changedMs: sinceMs }
    : { ...incident, cause, told: {} };
}

/** Applies an observation to the ledger. Returns the same array if nothing changed. */
export function applyObservation(
  incidents: readonly Incident[],
  { problems, unsure, ends }: Observation,
  nowMs: number,
): readonly Incident[] {
  const found = new Map(problems.map((problem) => [problem.key, problem]));
  const next = incidents.flatMap((before): readonly Incident[] => {
    if (before.endedMs !== null) return [before];
    // The wall clock may have been set back.
    const incident = before.sinceMs <= nowMs ? before : { ...before, sinceMs: nowMs };
    const { key, kind, occurrence, goneMs } = incident;
    const problem = found.get(key);
    if (problem !== undefined && problem.occurrence !== occurrence)
      return [{ ...incident, endedMs: nowMs, end: null }];
    found.delete(key);
    const isDown = problem !== undefined && key.startsWith('down ');
    if (isDown && (problem.text !== incident.text || hasNewCause(problem, incident)))
      return [withNewReason(incident, problem, nowMs)];
    if (problem !== undefined || unsure.has(key) || unsure.has(kind))
      return [goneMs === null ? incident : { ...incident, goneMs: null }];
    const sinceMs = Math.min(goneMs ?? nowMs, nowMs);
    const gone = sinceMs === goneMs ? incident : { ...incident, goneMs: sinceMs };
    if (nowMs - sinceMs < RESOLVE_AFTER_MS[kind]) return [gone];
    const end = ends.get(key);
    const ended = {
      ...gone,
      endedMs: sinceMs,
      end: end === undefined ? `Resolved: ${incident.text}` : end,
    };
    return isDue(ended, nowMs) ? [ended] : [];
  });
  for (const problem of [...found.values()].toSorted((a, b) => rankOf(a) - rankOf(b))) {
    // There are few servers, so their incidents always fit.
    if (next.length >= INCIDENTS_MAX && problem.kind !== 'machine') break;
    const id = `${problem.key}@${nowMs}`;
    const times = { sinceMs: nowMs, goneMs: null, endedMs: null };
    next.push({ ...problem, id, ...times, end: null, told: {} });
  }
  const isSame = next.length === incidents.length && next.every((one, at) => one === incidents[at]);
  return isSame ? incidents : next;
}

const isDue = ({ kind, sinceMs, endedMs, graceMs }: Incident, nowMs: number): boolean =>
  (endedMs ?? nowMs) - sinceMs >= (graceMs ?? GRACE_MS[kind]);

/** Whether the incident is currently active and past its grace period. */
export const isFiring = (incident: Incident, nowMs: number): boolean =>
  incident.kind !== 'deployed' &&
  incident.endedMs === null &&
  incident.goneMs === null &&
  isDue(incident, nowMs);

/**
 * Whether a channel subscribes to a problem. A channel is never alerted about its own delivery
 * failures.
 */
const subscribesTo = (
  { apps, only, name }: Subscription,
  { app, kind, key }: Pick<Problem, 'app' | 'kind' | 'key'>,
): boolean =>
  (apps === undefined || app === null || apps.includes(app)) &&
  (only?.includes(kind) ?? kind !== 'deployed') &&
  key !== deliveryKey(name);

/** The incident key for a channel's delivery failures. */
export const deliveryKey = (channel: string): string => `notice ${channel}`;

/** The pending alerts for a channel, in the order in which the incidents began. */
export const pendingAlerts = (
  subscription: Subscription,
  incidents: readonly Incident[],
  nowMs: number,
): readonly Alert[] =>
  incidents.flatMap((incident): readonly Alert[] => {
    const { goneMs, endedMs, end, told: notified } = incident;
    if (!subscribesTo(subscription, incident) || !isDue(incident, nowMs)) return [];
    if (endedMs !== null && endedMs < subscription.addedMs) return [];
    if (incident.kind === 'deployed' && incident.sinceMs < subscription.addedMs) return [];
    const known = notified[subscription.name];
    if (known === undefined) {
      // The incident may be over. Wait for the next polls to decide.
      if (endedMs === null && goneMs !== null) return [];
      if (endedMs === null || end === null) return [{ incident, what: 'begun' }];
      // Skip these once resolved: delayed alerts have since arrived, and a server may have been
      // unreachable only briefly or only from a server that was cut off.
      if (incident.kind === 'notice' || incident.kind === 'machine') return [];
      return [{ incident, what: 'both' }];
    }
    return known === 'begun' && endedMs !== null && end !== null
      ? [{ incident, what: 'ended' }]
      : [];
  });

/** Records that the server `by` has sent these alerts to the named channels. */
export function markNotified(
  incidents: readonly Incident[],
  alerts: readonly Alert[],
  channels: readonly string[],
  sender?: string,
): readonly Incident[] {
  const whatOf = new Map(alerts.map(({ incident, what }) => [incident.id, what]));
  return incidents.map((incident) => {
    const what = whatOf.get(incident.id);
    if (what === undefined) return incident;
    const known: Notified = what === 'begun' ? 'begun' : 'ended';
    return {
      ...incident,
      ...(sender !== undefined && what === 'begun' && { by: sender }),
      told: { ...incident.told, ...Object.fromEntries(channels.map((name) => [name, known])) },
    };
  });
}

/**
 * Drops resolved incidents that have no pending alerts. Returns the same array if there are none to
 * drop.
 */
export function withoutFinished(
  incidents: readonly Incident[],
  subscriptions: readonly Subscription[],
  nowMs: number,
): readonly Incident[] {
  const isKept = (incident: Incident): boolean =>
    incident.endedMs === null ||
    subscriptions.some((subscription) => pendingAlerts(subscription, [incident], nowMs).length > 0);
  return incidents.every(isKept) ? incidents : incidents.filter(isKept);
}

/** Forgets what a removed channel was sent, because a new channel may reuse its name. */
export const withoutChannel = (incidents: readonly Incident[], name: string): readonly Incident[] =>
  incidents.map((incident) => {
    const { [name]: _, ...notified } = incident.told;
    return { ...incident, told: notified };
  });
