/**
 * Finds an actor that kills its process. After a process has died, the actors with unfinished work
 * in its slots are suspects. Each start of a suspect is counted in the database first. The count is
 * cleared when the actor has done its work, or has clearly outlasted the run in which its process
 * died. Suspects with the same count start in groups, so each death leaves fewer of them, and the
 * one that is finally suspended was running alone.
 */
import { DEATHS_MAX, decide } from '../durable/failure.ts';
import type { Commits } from './commits.ts';
import { REMIND_MS, type ClusterScope } from './loop.ts';
import { RELEASED, type Attempt, type Target } from './admin/operations-store.ts';
import type { Slot } from './store.ts';

/**
 * The longest that a suspect waits, by the number of starts that it did not survive. With a lease of
 * ten seconds, every actor runs within a minute. There is one entry for each of `DEATHS_MAX`.
 */
const WAIT_MS = [0, 3000, 8000, 48_000];
const LAST_LEVEL = DEATHS_MAX - 1;
/** A trial lasts this many times as long as the suspect was last seen running, within the limits. */
const TRIAL_FACTOR = 3;
const TRIAL_MS_MIN = 1000;
const TRIAL_MS_MAX = 30_000;
/**
 * The last suspects first wait for two trials, or this long. If the process dies for another reason,
 * it dies in this time, and none of them is blamed.
 */
const CONTROL_MS_MAX = 15_000;

/** `level` is the suspect's count when it was loaded. All times are monotonic. */
interface Suspect {
  readonly level: number;
  readonly sinceMs: number;
}

interface SuspectRun extends Suspect {
  readonly untilMs: number;
  /** When to store that it is still running. The intervals double. */
  saveAtMs: number;
}

export class CrashIsolation<Actor extends Target> {
  readonly #scope: ClusterScope;
  readonly #commits: Commits;
  readonly #processNumber: number;
  readonly #attempts = new Map<string, Attempt>();
  /** The slots of a dead process, until their backlog is handled or `#inheritedUntilMs` passes. */
  readonly #inherited = new Set<number>();
  #inheritedUntilMs = 0;
  readonly #waiting = new Map<Actor, Suspect>();
  readonly #running = new Map<Actor, SuspectRun>();
  /** The smallest size of the next group, by level. */
  readonly #widths = WAIT_MS.map(() => 1);
  #admitMs = Infinity;
  #loggedMs = -Infinity;
  #unwatchExit: (() => void) | undefined;

  constructor(scope: ClusterScope, commits: Commits, processNumber: number) {
    this.#scope = scope;
    this.#commits = commits;
    this.#processNumber = processNumber;
  }

  get hasSuspects(): boolean {
    return this.#running.size + this.#waiting.size > 0;
  }

  /** The monotonic time at which to call `review` and `admit` again. */
  get nextMs(): number {
    let nextMs = this.#waiting.size > 0 ? this.#admitMs : Infinity;
    for (const { untilMs, saveAtMs } of this.#running.values())
      nextMs = Math.min(nextMs, untilMs, saveAtMs);
    return nextMs;
  }

  /** `taken` shows the slots as they were before this process acquired them. */
  inherit(taken: readonly Slot[], stored: readonly Attempt[]): void {
    // The counts of the other slots may have changed since the last commit.
    const slots = new Set(taken.map(({ slot }) => slot));
    for (const [path, { slot }] of this.#attempts) if (slots.has(slot)) this.#attempts.delete(path);
    for (const attempt of stored)
      if (slots.has(attempt.slot)) this.#attempts.set(attempt.path, attempt);
    for (const { slot, owner } of taken)
      if (owner !== null && owner !== RELEASED) this.#inherited.add(slot);
    this.#inheritedUntilMs = this.#scope.clock.monotonicNow() + TRIAL_MS_MAX;
  }

  /** Called when no message or timer is left to handle. */
  caughtUp(): void {
    if (this.#inherited.size > 0) this.#inherited.clear();
  }

  /** Classifies an actor that was just loaded. One that `waits` must not start until `admit` returns it. */
  classify(actor: Actor): 'runs' | 'waits' | 'crashes' {
    const { clock, store, watchExit } = this.#scope;
    const level = this.#attempts.get(actor.path)?.attempts ?? 0;
    const { action } = decide({ source: 'process', isKeyed: true, options: {}, repeats: level });
    if (action === 'suspend') return 'crashes';
    const isInherited =
      this.#inherited.has(actor.slot) && clock.monotonicNow() < this.#inheritedUntilMs;
    if (level === 0 && !isInherited) return 'runs';
    this.#waiting.set(actor, { level, sinceMs: clock.monotonicNow() });
    this.#admitMs = 0;
    this.#unwatchExit ??= watchExit?.(() => store.clearAttempts(this.#processNumber));
    return 'waits';
  }

  /** Returns the suspects that may start once the next commit has counted them. */
  admit(): Actor[] {
    const { clock, logger } = this.#scope;
    const nowMs = clock.monotonicNow();
    const levels = Map.groupBy(this.#waiting.keys(), (actor) => this.#waiting.get(actor)?.level);
    this.#admitMs = Infinity;
    const admitted = WAIT_MS.flatMap((_, level) =>
      this.#nextGroup(level, levels.get(level) ?? [], nowMs),
    );
    for (const actor of this.#waiting.keys())
      if (this.#attempts.get(actor.path)?.isWaiting === false)
        this.#store(actor, { isWaiting: true });
    const [first] = this.#waiting.keys();
    if (first && nowMs - this.#loggedMs >= REMIND_MS) {
      this.#loggedMs = nowMs;
      const { size } = this.#waiting;
      const message = `${size} keyed actors, such as ${first.path}, wait to start, because their process died repeatedly while they had work in progress. They start in groups within ${(WAIT_MS[LAST_LEVEL] as number) / 1000} s. List them with \`mesh cluster ls\`.`;
      logger?.({ level: 'warn', message, details: { waiting: size } });
    }
    return admitted;
  }

  #nextGroup(level: number, waiting: readonly Actor[], nowMs: number): readonly Actor[] {
    const { sinceMs } = this.#waiting.get(waiting[0] as Actor) ?? {};
    if (sinceMs === undefined) {
      this.#widths[level] = 1;
      return [];
    }
    const trialMs = waiting.reduce(
      (ms, { path }) => Math.max(ms, this.#attempts.get(path)?.trialMs ?? 0),
      level === 0 ? TRIAL_MS_MAX : TRIAL_MS_MIN,
    );
    const fromMs = sinceMs + (level === LAST_LEVEL ? Math.min(2 * trialMs, CONTROL_MS_MAX) : 0);
    const deadlineMs = sinceMs + (WAIT_MS[level] as number);
    this.#admitMs = Math.min(this.#admitMs, nowMs < fromMs ? fromMs : deadlineMs);
    const isBusy = this.#running
      .values()
      .some((trial) => (level === LAST_LEVEL ? trial.level > 0 : trial.level === level));
    if (nowMs < fromMs || (isBusy && nowMs < deadlineMs)) return [];

    const groupsLeft = Math.floor(Math.max(0, deadlineMs - nowMs) / trialMs) + 1;
    const size = Math.max(this.#widths[level] ?? 1, Math.ceil(waiting.length / groupsLeft));
    // The last groups are as small as the deadline allows, to single out the actor that crashes.
    if (level < LAST_LEVEL) this.#widths[level] = 2 * size;
    const group = waiting.slice(0, size);
    const attempts = level < LAST_LEVEL || (group.length === 1 && !isBusy) ? level + 1 : LAST_LEVEL;
    // A suspect on its last trial no longer runs alone, so a death could not be attributed to it.
    for (const [actor, trial] of this.#running)
      if (trial.level === LAST_LEVEL) this.#store(actor, { attempts: LAST_LEVEL });
    for (const actor of group) {
      const saveAtMs = nowMs + TRIAL_MS_MIN / 2;
      this.#waiting.delete(actor);
      this.#running.set(actor, { level, sinceMs: nowMs, untilMs: nowMs + trialMs, saveAtMs });
      this.#store(actor, { attempts, trialMs: TRIAL_MS_MIN, isWaiting: false });
    }
    // If the process dies now, only this group remains at the last level, where it is split again.
    if (attempts === level)
      for (const actor of waiting.slice(size)) this.#store(actor, { attempts: LAST_LEVEL - 1 });
    return group;
  }

  /** Clears the suspects that have done their work or have run long enough. */
  review(isIdle: (actor: Actor) => boolean): void {
    const nowMs = this.#scope.clock.monotonicNow();
    for (const [actor, trial] of this.#running)
      if (trial.untilMs <= nowMs || isIdle(actor)) this.release(actor);
      else if (trial.saveAtMs <= nowMs) {
        const ranMs = nowMs - trial.sinceMs;
        trial.saveAtMs = nowMs + ranMs;
        this.#store(actor, { trialMs: Math.min(TRIAL_FACTOR * ranMs, TRIAL_MS_MAX) });
      }
  }

  /** Called when an actor leaves memory. A suspect that has not run keeps its count. */
  release(actor: Actor): void {
    this.#waiting.delete(actor);
    if (this.#running.delete(actor)) this.clear(actor);
    if (!this.hasSuspects) this.stop();
  }

  clear(actor: Target): void {
    if (this.#attempts.has(actor.path)) this.#store(actor, { attempts: 0 });
  }

  stop(): void {
    this.#unwatchExit?.();
    this.#unwatchExit = undefined;
  }

  #store({ path, slot }: Target, fields: Partial<Attempt>): void {
    const attempt = {
      attempts: 0,
      trialMs: 0,
      isWaiting: false,
      ...this.#attempts.get(path),
      ...fields,
      path,
      slot,
    };
    if (attempt.attempts > 0) this.#attempts.set(path, attempt);
    else this.#attempts.delete(path);
    this.#commits.next(path.length).attempts.set(path, attempt);
  }
}
