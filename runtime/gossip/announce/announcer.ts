/** Posts what is news of a node's apps, each once, and no more than anybody wants to read. */
import { hash } from 'node:crypto';
import type { AppView, Fabric, Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import type { PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import { TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import type { PeerApi } from '../peer/peer-control.ts';
import {
  announcementsOf,
  announcementsOfTrouble,
  type Announcement,
  type Looping,
  type NoticedTrouble,
} from './announcements.ts';

/** What an announcer works with. */
export interface AnnouncerParts {
  readonly fabric: Pick<Fabric, 'watchPlans' | 'watchApp'>;
  readonly api: Pick<PeerApi, 'post'>;
  /** Remembers what was said, also over a restart. */
  readonly store: Pick<PeerStore, 'markSeen'>;
  readonly clock: Clock;
  /** What ended before is history. Default: now. */
  readonly sinceMs?: number;
  readonly troubles?: () => Promise<readonly NoticedTrouble[]>;
  /** Told what could not be posted. */
  readonly warn: (what: string, error: unknown) => void;
}

/** Posts that may follow each other at once. */
export const BURST_MAX = 10;
/** And then one in so long: sixty an hour. Milliseconds. */
export const POST_PERIOD_MS = 60_000;

/** As often as notices look for troubles. */
export const TROUBLES_EVERY_MS = 5_000;
/** Events that are known as said without asking the store. */
const SAID_MAX = 10_000;

/** What was posted and what was not, since the start. */
export interface AnnouncerCounts {
  readonly posted: number;
  /** Over the rate: said in one sentence with the next post. */
  readonly withheld: number;
}

/**
 * Follows every app of the fabric. What is to be said is read from the state of the moment, so an
 * announcer that is slow misses nothing but what came and went in between. Each event is noted as
 * said before it is posted: a crash in between loses one announcement and never repeats one.
 */
export class Announcer {
  readonly #parts: AnnouncerParts;
  readonly #unsubscribe: Unsubscribe;
  readonly #apps = new Map<string, Unsubscribe>();
  readonly #looping = new Map<string, Looping>();
  /** The newest view of each app that is to be looked at; one per app at most. */
  readonly #waiting = new Map<string, AppView>();
  readonly #said = new Set<string>();
  /** What to say of each trouble when it is over, by its key. */
  #ends = new Map<string, string>();
  readonly #sinceMs: number;
  #timer: TimerId;
  #work: Promise<void> = Promise.resolve();
  #isStopped = false;
  #tokens = BURST_MAX;
  #filledAtMs: number;
  #posted = 0;
  #withheld = 0;
  /** Withheld since the last post. */
  #untold = 0;

  constructor(parts: AnnouncerParts) {
    this.#parts = parts;
    this.#filledAtMs = parts.clock.monotonicNow();
    this.#sinceMs = parts.sinceMs ?? parts.clock.now();
    this.#lookLater();
    this.#unsubscribe = parts.fabric.watchPlans((plans) => {
      this.#follow(new Set(plans.map(({ app }) => app)));
    });
  }

  counts(): AnnouncerCounts {
    return { posted: this.#posted, withheld: this.#withheld };
  }

  /** Resolves when what was seen so far has been said or withheld. */
  settled(): Promise<void> {
    return this.#work;
  }

  /** Hears nothing more; resolves when the post under way has ended. Idempotent. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#parts.clock.clearTimeout(this.#timer);
    this.#unsubscribe();
    for (const unsubscribe of this.#apps.values()) unsubscribe();
    this.#apps.clear();
    this.#waiting.clear();
    await this.#work;
  }

  #follow(apps: ReadonlySet<string>): void {
    for (const [app, unsubscribe] of this.#apps)
      if (!apps.has(app)) {
        unsubscribe();
        this.#apps.delete(app);
        this.#looping.delete(app);
      }
    for (const app of apps)
      if (!this.#apps.has(app)) {
        // The listener is called before the subscription is there to be kept.
        this.#apps.set(app, () => undefined);
        const watch = this.#parts.fabric.watchApp(app, (view) => {
          if (view !== null) this.#poll(app, view);
        });
        this.#apps.set(app, watch);
      }
  }

  #poll(app: string, view: AppView): void {
    if (this.#isStopped) return;
    const isAwaited = this.#waiting.size > 0;
    this.#waiting.set(app, view);
    if (isAwaited) return;
    this.#work = this.#work.then(() => this.#sayAll());
  }

  async #sayAll(): Promise<void> {
    for (let next = this.#takeNext(); next !== undefined; next = this.#takeNext())
      try {
        await this.#publish(next.app, next.view);
      } catch (error) {
        this.#parts.warn(`announcing what ${next.app} does`, error);
      }
  }

  #takeNext(): { readonly app: string; readonly view: AppView } | undefined {
    const first = this.#waiting.entries().next();
    if (first.done === true) return undefined;
    const [app, view] = first.value;
    this.#waiting.delete(app);
    return { app, view };
  }

  async #publish(app: string, view: AppView): Promise<void> {
    const { clock } = this.#parts;
    const before = this.#looping.get(app) ?? new Set();
    const { announcements, looping } = announcementsOf(view, {
      nowMs: clock.now(),
      sinceMs: this.#sinceMs,
      looping: before,
    });
    this.#looping.set(app, looping);
    await this.#say(announcements);
  }

  #lookLater(): void {
    const { clock, troubles, warn } = this.#parts;
    if (troubles === undefined || this.#isStopped) return;
    this.#timer = clock.setTimeout(() => {
      this.#work = this.#work
        .then(async () => this.#sayTroubles(await troubles()))
        .catch((error: unknown) => warn('announcing failed jobs and lost machines', error))
        .finally(() => this.#lookLater());
    }, TROUBLES_EVERY_MS);
  }

  async #sayTroubles(troubles: readonly NoticedTrouble[]): Promise<void> {
    const open = troubles.flatMap((trouble) => {
      const news = announcementsOfTrouble(trouble);
      return news ? [{ ...news, isNew: Date.parse(trouble.since) >= this.#sinceMs }] : [];
    });
    const before = this.#ends;
    this.#ends = new Map(open.map(({ key, end }) => [key, end]));
    const ended = [...before].filter(([key]) => !this.#ends.has(key));
    await this.#say([
      ...ended.map(([key, text]) => ({ key: `end of ${key}`, text })),
      ...open.filter(({ isNew }) => isNew),
    ]);
  }

  async #say(announcements: readonly Announcement[]): Promise<void> {
    const { store, clock, api } = this.#parts;
    const expiresAtMs = clock.now() + TTL_SECONDS_MAX * 1_000;
    for (const { key, text } of announcements) {
      if (this.#said.has(key)) continue;
      const mark = { messageId: hash('sha256', `announcement ${key}`), expiresAtMs };
      const isNew = (await store.markSeen([mark])).length > 0;
      this.#said.add(key);
      if (this.#said.size > SAID_MAX) this.#said.delete(this.#said.values().next().value ?? '');
      if (!isNew) continue;
      if (this.#isStopped || !this.#takeToken()) {
        this.#withheld++;
        this.#untold++;
        continue;
      }
      const rest = this.#untold === 0 ? '' : `\n(${this.#untold} further events were not posted)`;
      this.#untold = 0;
      await api.post({ text: text + rest });
      this.#posted++;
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
