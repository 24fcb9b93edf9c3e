/** Keeps background work and crashing actors from taking the places in memory that requests need. */
import type { CrashCounts, LoadedActor } from './loaded-actor.ts';

/** Messages always have this share of `maxChildren`. If background work has taken it, they get it above the limit. */
const RESERVED_SHARE = 1 / 4;
/** About 20 MiB. An actor that is forgotten starts again with the shortest backoff. */
const CRASHED_MAX = 100_000;

/** The places of one kind that timers, waiting calls and restarts have taken. */
export class BackgroundPlaces {
  /** Whether this turn leaves the kind's timers and waiting calls in the store. */
  isBlocked = false;
  /** How many actors may be awake after a message has woken one. `review` updates it. */
  messageLimit: number;
  /** The kind's `maxChildren`, or fewer if memory is short. `review` updates it. */
  max: number;
  readonly #paths = new Set<string>();

  constructor(awakeMax: number) {
    this.max = awakeMax;
    this.messageLimit = awakeMax;
  }

  get isFull(): boolean {
    return this.#paths.size >= this.max;
  }

  /** Returns false if no place is left. */
  take(path: string): boolean {
    if (!this.isFull) this.#paths.add(path);
    return this.#paths.has(path);
  }

  release(path: string): void {
    this.#paths.delete(path);
  }

  /** Frees the places of the actors that have done their work, once places get scarce. */
  review(max: number, isBusy: (path: string) => boolean): void {
    this.max = max;
    if (this.#paths.size >= this.max / 2)
      for (const path of this.#paths) if (!isBusy(path)) this.#paths.delete(path);
    const reserve = Math.ceil(this.max * RESERVED_SHARE);
    this.messageLimit = Math.max(this.max, this.#paths.size + reserve);
  }
}

/** The actors that have left memory during their backoff, or their call's. All times are monotonic. */
export class SleepingCrashes {
  /** Those that have a message or a call waiting, which reads must skip until this time. */
  readonly excluded = new Map<string, number>();
  readonly #crashes = new Map<string, { readonly counts: CrashCounts; readonly untilMs: number }>();

  add({ path, crashCounts: counts }: LoadedActor, untilMs: number): void {
    this.#crashes.set(path, { counts, untilMs });
    if (this.#crashes.size > CRASHED_MAX) this.remove(this.#crashes.keys().next().value as string);
  }

  remove(path: string): CrashCounts | undefined {
    const crash = this.#crashes.get(path);
    this.#crashes.delete(path);
    this.excluded.delete(path);
    return crash?.counts;
  }

  /** Returns false during the actor's backoff, and excludes the actor for the rest of it. */
  mayWake(path: string, nowMs: number): boolean {
    const untilMs = this.#crashes.get(path)?.untilMs ?? -Infinity;
    if (untilMs > nowMs) this.excluded.set(path, untilMs);
    return untilMs <= nowMs;
  }

  /** Returns whether an exclusion has ended. */
  expire(nowMs: number): boolean {
    const { size } = this.excluded;
    for (const [path, untilMs] of this.excluded) if (untilMs <= nowMs) this.excluded.delete(path);
    return this.excluded.size < size;
  }
}
