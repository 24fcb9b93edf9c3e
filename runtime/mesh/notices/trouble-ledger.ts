/**
 * Pure state transitions for the incident ledger, which records each incident and which channels
 * know about it. The ledger is stored on disk. A channel is sent the difference between what has
 * happened and what it knows, so nothing is repeated after a restart and nothing is lost while
 * delivery is failing.
 */

/** The alert kinds that a channel can subscribe to. */
export const TROUBLE_KINDS = [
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
export type TroubleKind = (typeof TROUBLE_KINDS)[number];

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
  readonly troubles: readonly Problem[];
  /** Keys and kinds whose status is currently unknown. Their incidents stay unchanged. */
  readonly unsure: ReadonlySet<string>;
  /**
   * The recovery message for each key, or null to send none. Default: "Resolved:" followed by the
   * problem's text.
   */
  readonly ends: ReadonlyMap<string, string | null>;
}

/** The last alert that a channel received for an incident. */
type Told = 'begun' | 'ended';

/** A problem tracked from its start to its resolution. */
export interface Incident extends Problem {
  readonly id: string;
  readonly sinceMs: number;
  /**
   * When the problem was first seen to be gone, though it may still return. Null while it is
   * present.
   */
  readonly goneMs: number | null;
  /** Null while the incident is open. */
  readonly endedMs: number | null;
  /** The recovery message, or null to send none. */
  readonly end: string | null;
  /** The last alert sent, by channel name. */
  readonly told: Readonly<Record<string, Told>>;
  /** For a mesh-wide incident, the server that sent the first alert. */
  readonly by?: string;
}

/** A channel's subscription. */
export interface Interest {
  readonly name: string;
  /** Limits alerts to these apps and to incidents that concern no app. Default: all apps. */
  readonly apps?: readonly string[];
  /** The subscribed kinds. Default: all except `deployed`. */
  readonly only?: readonly TroubleKind[];
  /** When the channel was added. Incidents resolved before then are not sent. */
  readonly addedMs: number;
}

/** A pending alert: the start of an incident, its resolution, or both. */
export interface News {
  readonly episode: Incident;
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
const CALM_MS: Readonly<Record<TroubleKind, number>> = {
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

/**
 * Whether the alerts include an outage that the channel does not know about. If the end of the
 * previous outage is still unsent, the channel knows, so that flapping cannot flood it.
 */
export const hasOutage = (news: readonly News[]): boolean =>
  news.some(
    ({ what, episode }) =>
      what === 'begun' &&
      episode.endedMs === null &&
      rankOf(episode) <= OUTAGE &&
      !news.some((other) => other.what === 'ended' && other.episode.key === episode.key),
  );

/**
 * More simultaneous incidents almost certainly share one cause, so only the worst ones are tracked.
 */
export const EPISODES_MAX = 500;

/** Applies an observation to the ledger. Returns the same array if nothing changed. */
export function noteTroubles(
  episodes: readonly Incident[],
  { troubles, unsure, ends }: Observation,
  nowMs: number,
): readonly Incident[] {
  const found = new Map(troubles.map((trouble) => [trouble.key, trouble]));
  const next = episodes.flatMap((before): readonly Incident[] => {
    if (before.endedMs !== null) return [before];
    // The wall clock may have been set back.
    const episode = before.sinceMs <= nowMs ? before : { ...before, sinceMs: nowMs };
    const { key, kind, occurrence, goneMs } = episode;
    const trouble = found.get(key);
    if (trouble !== undefined && trouble.occurrence !== occurrence)
      return [{ ...episode, endedMs: nowMs, end: null }];
    found.delete(key);
    // An app can stay down for a new reason, such as the removal of its server.
    if (trouble !== undefined && key.startsWith('down ') && trouble.text !== episode.text)
      return [{ ...episode, text: trouble.text, goneMs: null }];
    if (trouble !== undefined || unsure.has(key) || unsure.has(kind))
      return [goneMs === null ? episode : { ...episode, goneMs: null }];
    const sinceMs = Math.min(goneMs ?? nowMs, nowMs);
    const gone = sinceMs === goneMs ? episode : { ...episode, goneMs: sinceMs };
    if (nowMs - sinceMs < CALM_MS[kind]) return [gone];
    const end = ends.get(key);
    const ended = {
      ...gone,
      endedMs: sinceMs,
      end: end === undefined ? `Resolved: ${episode.text}` : end,
    };
    return isDue(ended, nowMs) ? [ended] : [];
  });
  for (const trouble of [...found.values()].toSorted((a, b) => rankOf(a) - rankOf(b))) {
    // There are few servers, so their incidents always fit.
    if (next.length >= EPISODES_MAX && trouble.kind !== 'machine') break;
    const id = `${trouble.key}@${nowMs}`;
    const times = { sinceMs: nowMs, goneMs: null, endedMs: null };
    next.push({ ...trouble, id, ...times, end: null, told: {} });
  }
  const isSame = next.length === episodes.length && next.every((one, at) => one === episodes[at]);
  return isSame ? episodes : next;
}

const isDue = ({ kind, sinceMs, endedMs, graceMs }: Incident, nowMs: number): boolean =>
  (endedMs ?? nowMs) - sinceMs >= (graceMs ?? GRACE_MS[kind]);

/** Whether the incident is currently active and past its grace period. */
export const isThere = (episode: Incident, nowMs: number): boolean =>
  episode.kind !== 'deployed' &&
  episode.endedMs === null &&
  episode.goneMs === null &&
  isDue(episode, nowMs);

/**
 * Whether a channel subscribes to a problem. A channel is never alerted about its own delivery
 * failures.
 */
const concerns = (
  { apps, only, name }: Interest,
  { app, kind, key }: Pick<Problem, 'app' | 'kind' | 'key'>,
): boolean =>
  (apps === undefined || app === null || apps.includes(app)) &&
  (only?.includes(kind) ?? kind !== 'deployed') &&
  key !== noticeKey(name);

/** The incident key for a channel's delivery failures. */
export const noticeKey = (receiver: string): string => `notice ${receiver}`;

/** The pending alerts for a channel, in the order in which the incidents began. */
export const newsFor = (
  interest: Interest,
  episodes: readonly Incident[],
  nowMs: number,
): readonly News[] =>
  episodes.flatMap((episode): readonly News[] => {
    const { goneMs, endedMs, end, told } = episode;
    if (!concerns(interest, episode) || !isDue(episode, nowMs)) return [];
    if (endedMs !== null && endedMs < interest.addedMs) return [];
    if (episode.kind === 'deployed' && episode.sinceMs < interest.addedMs) return [];
    const known = told[interest.name];
    if (known === undefined) {
      // The incident may be over. Wait for the next polls to decide.
      if (endedMs === null && goneMs !== null) return [];
      if (endedMs === null || end === null) return [{ episode, what: 'begun' }];
      // Skip these once resolved: delayed alerts have since arrived, and a server may have been
      // unreachable only briefly or only from a server that was cut off.
      if (episode.kind === 'notice' || episode.kind === 'machine') return [];
      return [{ episode, what: 'both' }];
    }
    return known === 'begun' && endedMs !== null && end !== null
      ? [{ episode, what: 'ended' }]
      : [];
  });

/** Records that the server `by` has sent these alerts to the named channels. */
export function noteTold(
  episodes: readonly Incident[],
  news: readonly News[],
  names: readonly string[],
  by?: string,
): readonly Incident[] {
  const whatOf = new Map(news.map(({ episode, what }) => [episode.id, what]));
  return episodes.map((episode) => {
    const what = whatOf.get(episode.id);
    if (what === undefined) return episode;
    const known: Told = what === 'begun' ? 'begun' : 'ended';
    return {
      ...episode,
      ...(by !== undefined && what === 'begun' && { by }),
      told: { ...episode.told, ...Object.fromEntries(names.map((name) => [name, known])) },
    };
  });
}

/**
 * Drops resolved incidents that have no pending alerts. Returns the same array if there are none to
 * drop.
 */
export function withoutKnown(
  episodes: readonly Incident[],
  interests: readonly Interest[],
  nowMs: number,
): readonly Incident[] {
  const isKept = (episode: Incident): boolean =>
    episode.endedMs === null ||
    interests.some((interest) => newsFor(interest, [episode], nowMs).length > 0);
  return episodes.every(isKept) ? episodes : episodes.filter(isKept);
}

/** Forgets what a removed channel was sent, because a new channel may reuse its name. */
export const withoutReceiver = (episodes: readonly Incident[], name: string): readonly Incident[] =>
  episodes.map((episode) => {
    const { [name]: _, ...told } = episode.told;
    return { ...episode, told };
  });
