/** Posts a mesh's announcements, each at most once and subject to a rate limit. */
import { hash } from 'node:crypto';
import { periodic } from '../../../actors/background/periodic.actor.ts';
import type { AppView, Fabric, Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import type { PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import { TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { ChildSpec } from '../../../supervisor/index.ts';
import type { PostRequest } from '../peer/peer-control.ts';
import {
  announcementsOf,
  announcementsOfIncident,
  type Announcement,
  type Looping,
  type OpenIncident,
} from './announcements.ts';

export interface AnnouncerParts {
  readonly fabric: Pick<Fabric, 'watchPlans' | 'watchApp'>;
  readonly api: { post(request: PostRequest): Promise<unknown> };
  /** Records posted announcements across restarts. */
  readonly store: Pick<PeerStore, 'markSeen'>;
  readonly clock: Clock;
  /** Events before this time are not announced. Default: now. */
  readonly sinceMs?: number;
  readonly incidents?: () => Promise<readonly OpenIncident[]>;
  /** Reports announcements that could not be posted. */
  readonly warn: (what: string, error: unknown) => void;
}

/** The rate limit's burst size. */
export const BURST_MAX = 10;
/** After a burst, one post is allowed per period: sixty an hour. */
export const POST_PERIOD_MS = 60_000;

/** Matches how often alerts check for incidents. */
export const INCIDENTS_EVERY_MS = 5_000;
/** The number of announced keys cached in memory. */
const ANNOUNCED_MAX = 10_000;

/**
 * Watches every app in the fabric. Announcements are derived from the current state, so a slow
 * announcer misses only transient states. Each event is marked as announced before it is posted, so
 * a crash can lose an announcement but never repeats one.
 */
class Announcer {
  readonly #parts: AnnouncerParts;
  readonly #looping = new Map<string, Looping>();
  /** The latest unprocessed view of each app. */
  readonly #waiting = new Map<string, AppView>();
  readonly #announced = new Set<string>();
  /** The announcement to post when each open incident is resolved, by key. */
  #resolutions = new Map<string, string>();
  readonly #sinceMs: number;
  #incidentsDueAtMs: number;
  #tokens = BURST_MAX;
  #filledAtMs: number;
  /** Announcements dropped by the rate limit since the last post. */
  #dropped = 0;

  constructor(parts: AnnouncerParts) {
    this.#parts = parts;
    this.#filledAtMs = parts.clock.monotonicNow();
    this.#incidentsDueAtMs = this.#filledAtMs + INCIDENTS_EVERY_MS;
    this.#sinceMs = parts.sinceMs ?? parts.clock.now();
  }

  /** Calls `onChange` for each app now, and whenever an app changes. */
  watch(onChange: () => void): Unsubscribe {
    const { fabric } = this.#parts;
    const apps = new Map<string, Unsubscribe>();
    const follow = (app: string): void => {
      // Add a placeholder, because the listener is called before `watchApp` returns.
      apps.set(app, () => undefined);
      const unsubscribe = fabric.watchApp(app, (view) => {
        if (view === null) return;
        this.#waiting.set(app, view);
        onChange();
      });
      apps.set(app, unsubscribe);
    };
    const stopPlans = fabric.watchPlans((plans) => {
      const planned = new Set(plans.map(({ app }) => app));
      for (const [app, unsubscribe] of apps)
        if (!planned.has(app)) {
          unsubscribe();
          apps.delete(app);
          this.#looping.delete(app);
        }
      for (const app of planned) if (!apps.has(app)) follow(app);
    });
    return () => {
      stopPlans();
      for (const unsubscribe of apps.values()) unsubscribe();
    };
  }

  /** Posts new announcements. Resolves to the delay until incidents should be read again. */
  async run(signal: AbortSignal): Promise<number> {
    const { clock, incidents, warn } = this.#parts;
    for (const [app, view] of this.#waiting) {
      if (signal.aborted) break;
      this.#waiting.delete(app);
      await this.#publish(app, view, signal).catch((error: unknown) =>
        warn(`posting announcements for ${app}`, error),
      );
    }
    if (clock.monotonicNow() >= this.#incidentsDueAtMs) {
      await this.#announceIncidents((await incidents?.()) ?? [], signal);
      this.#incidentsDueAtMs = clock.monotonicNow() + INCIDENTS_EVERY_MS;
    }
    return Math.max(0, this.#incidentsDueAtMs - clock.monotonicNow());
  }

  async #publish(app: string, view: AppView, signal: AbortSignal): Promise<void> {
    const { clock } = this.#parts;
    const before = this.#looping.get(app) ?? new Set();
    const { announcements, looping } = announcementsOf(view, {
      nowMs: clock.now(),
      sinceMs: this.#sinceMs,
      looping: before,
    });
    this.#looping.set(app, looping);
    await this.#announce(announcements, signal);
  }

  async #announceIncidents(incidents: readonly OpenIncident[], signal: AbortSignal): Promise<void> {
    const open = incidents.flatMap((incident) => {
      const texts = announcementsOfIncident(incident);
      return texts ? [{ ...texts, isNew: Date.parse(incident.since) >= this.#sinceMs }] : [];
    });
    const before = this.#resolutions;
    this.#resolutions = new Map(open.map(({ key, end }) => [key, end]));
    const ended = [...before].filter(([key]) => !this.#resolutions.has(key));
    await this.#announce(
      [
        ...ended.map(([key, text]) => ({ key: `end of ${key}`, text })),
        ...open.filter(({ isNew }) => isNew),
      ],
      signal,
    );
  }

  async #announce(announcements: readonly Announcement[], signal: AbortSignal): Promise<void> {
    const { store, clock, api } = this.#parts;
    const expiresAtMs = clock.now() + TTL_SECONDS_MAX * 1_000;
    for (const { key, text } of announcements) {
      if (signal.aborted) return;
      if (this.#announced.has(key)) continue;
      const mark = { messageId: hash('sha256', `announcement ${key}`), expiresAtMs };
      const isNew = (await store.markSeen([mark])).length > 0;
      this.#announced.add(key);
      if (this.#announced.size > ANNOUNCED_MAX)
        this.#announced.delete(this.#announced.values().next().value ?? '');
      if (!isNew) continue;
      if (!this.#takeToken()) {
        this.#dropped++;
        continue;
      }
      const rest = this.#dropped === 0 ? '' : `\n(${this.#dropped} further events were not posted)`;
      this.#dropped = 0;
      await api.post({ text: text + rest });
    }
  }

  #takeToken(): boolean {
    const nowMs = this.#parts.clock.monotonicNow();
    const filled = Math.floor((nowMs - this.#filledAtMs) / POST_PERIOD_MS);
    if (filled > 0) {
      this.#tokens = Math.min(BURST_MAX, this.#tokens + filled);
      this.#filledAtMs += filled * POST_PERIOD_MS;
    }
    if (this.#tokens === 0) return false;
    this.#tokens--;
    return true;
  }
}

/** The announcer's child spec. The rate limit and the open incidents survive its restarts. */
export function announcerSpec(parts: AnnouncerParts): ChildSpec {
  const announcer = new Announcer(parts);
  return periodic(parts.clock, {
    id: 'announcer',
    everyMs: INCIDENTS_EVERY_MS,
    run: (signal) => announcer.run(signal),
    watch: (trigger) => announcer.watch(trigger),
  });
}
