/**
 * What is wrong, since when, and who has been told of it: pure functions from one state to the next, which
 * is kept on disk. Whoever is to be told gets the difference between what has happened and what he knows, so nothing is
 * repeated after a restart, and nothing is lost while a message cannot be delivered.
 */

/** What people can choose to be told of. */
export const TROUBLE_KINDS = [
  'crash',
  'deployment',
  'job',
  'certificate',
  'disk',
  'machine',
  'notice',
  'backup',
  // No trouble, and told only to who names it.
  'deployed',
] as const;
export type TroubleKind = (typeof TROUBLE_KINDS)[number];

/** Something that is wrong now. */
export interface Problem {
  /** The same for as long as it goes on, also after a restart of the runtime. */
  readonly key: string;
  readonly kind: TroubleKind;
  readonly app: string | null;
  /** Another one says that it has happened anew, such as by another deployment, and is told again. */
  readonly occurrence?: string;
  /** One sentence with the reason. */
  readonly text: string;
  /** What to type next. */
  readonly command: string;
  /** Whether all machines of the mesh see it, so that one of them has to tell. */
  readonly isShared: boolean;
  /** How long it has to go on before it is told. Default: that of its kind. */
  readonly graceMs?: number;
}

/** What was found at one look. */
export interface Observation {
  readonly troubles: readonly Problem[];
  /** Keys, and kinds, of which nothing can be said now: they stay as they were. */
  readonly unsure: ReadonlySet<string>;
  /** What to say of a trouble that is over, by key; null: nothing. Default: that it is over, and what it was. */
  readonly ends: ReadonlyMap<string, string | null>;
}

/** What a receiver knows of an episode. */
type Told = 'begun' | 'ended';

/** A trouble from its beginning to its end. */
export interface Incident extends Problem {
  readonly id: string;
  readonly sinceMs: number;
  /** When it was seen to be gone; it may come back. Null: it is there. */
  readonly goneMs: number | null;
  /** Null: it goes on. */
  readonly endedMs: number | null;
  /** What is said at its end; null: nothing. */
  readonly end: string | null;
  /** By the name of the receiver. */
  readonly told: Readonly<Record<string, Told>>;
  /** The machine that has told its beginning, where all see it. */
  readonly by?: string;
}

/** Who is told, and of what. */
export interface Interest {
  readonly name: string;
  /** Only of these apps, and of what concerns no app. Default: all. */
  readonly apps?: readonly string[];
  /** Default: all but `deployed`. */
  readonly only?: readonly TroubleKind[];
  /** What was over before is no news. */
  readonly addedMs: number;
}

/** An episode of which a receiver does not know that it has begun, or ended, or both. */
export interface News {
  readonly episode: Incident;
  readonly what: 'begun' | 'ended' | 'both';
}

const SECOND_MS = 1_000;

/** How long a trouble is there before it is told: some go away by themselves. */
const GRACE_MS: Readonly<Record<TroubleKind, number>> = {
  deployed: 0,
  backup: 0,
  crash: 0,
  deployment: 0,
  job: 0,
  // The first order of a host may fail for what an earlier runtime left unfinished.
  certificate: 60 * SECOND_MS,
  disk: 0,
  // Machines are restarted.
  machine: 30 * SECOND_MS,
  // The network of all of them may be away for a moment.
  notice: 600 * SECOND_MS,
};

/** How long it has to stay away before its end is told: until then it is the same trouble. */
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

/** More at once are one trouble with another cause; the first ones are told. */
export const EPISODES_MAX = 500;

/** Takes in what was found; the same array where nothing has changed. */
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
    if (trouble !== undefined || unsure.has(key) || unsure.has(kind))
      return [goneMs === null ? episode : { ...episode, goneMs: null }];
    const sinceMs = Math.min(goneMs ?? nowMs, nowMs);
    const gone = sinceMs === goneMs ? episode : { ...episode, goneMs: sinceMs };
    if (nowMs - sinceMs < CALM_MS[kind]) return [gone];
    const end = ends.get(key);
    const ended = {
      ...gone,
      endedMs: sinceMs,
      end: end === undefined ? `Over: ${episode.text}` : end,
    };
    return isDue(ended, nowMs) ? [ended] : [];
  });
  for (const trouble of found.values()) {
    if (next.length >= EPISODES_MAX) break;
    const id = `${trouble.key}@${nowMs}`;
    const times = { sinceMs: nowMs, goneMs: null, endedMs: null };
    next.push({ ...trouble, id, ...times, end: null, told: {} });
  }
  const isSame = next.length === episodes.length && next.every((one, at) => one === episodes[at]);
  return isSame ? episodes : next;
}

const isDue = ({ kind, sinceMs, endedMs, graceMs }: Incident, nowMs: number): boolean =>
  (endedMs ?? nowMs) - sinceMs >= (graceMs ?? GRACE_MS[kind]);

/** Whether it is there now, and has been for long enough to be told. */
export const isThere = (episode: Incident, nowMs: number): boolean =>
  episode.kind !== 'deployed' &&
  episode.endedMs === null &&
  episode.goneMs === null &&
  isDue(episode, nowMs);

/** Whether a receiver wants to be told of it. Nobody is told by himself that he cannot be told. */
const concerns = (
  { apps, only, name }: Interest,
  { app, kind, key }: Pick<Problem, 'app' | 'kind' | 'key'>,
): boolean =>
  (apps === undefined || app === null || apps.includes(app)) &&
  (only?.includes(kind) ?? kind !== 'deployed') &&
  key !== noticeKey(name);

/** The trouble that a receiver cannot be told. */
export const noticeKey = (receiver: string): string => `notice ${receiver}`;

/** What a receiver does not know yet, in the order in which it has begun. */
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
      // It may be over: the next looks tell.
      if (endedMs === null && goneMs !== null) return [];
      if (endedMs === null || end === null) return [{ episode, what: 'begun' }];
      // What was late has arrived since; and who was silent for a moment, or only for a machine that was cut off, is no news.
      if (episode.kind === 'notice' || episode.kind === 'machine') return [];
      return [{ episode, what: 'both' }];
    }
    return known === 'begun' && endedMs !== null && end !== null
      ? [{ episode, what: 'ended' }]
      : [];
  });

/** The receivers know it now, from the machine `by`. */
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

/** Without what has ended and is no news to any of them; the same array where there is none. */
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

/** Forgets what one has been told who is gone: another one may take his name. */
export const withoutReceiver = (episodes: readonly Incident[], name: string): readonly Incident[] =>
  episodes.map((episode) => {
    const { [name]: _, ...told } = episode.told;
    return { ...episode, told };
  });
