/**
 * Finds an actor that kills its process. After a process has died, the actors with unfinished work
 * in its slots are suspects. Each start of a suspect is counted in the database first, and the count
 * is cleared once the actor has done its work. Fewer suspects run together after each death, so the
 * one that is finally suspended was the only running suspect, twice.
 */
import type { Clock } from '../../machines/kernel/clock.ts';
import type { Commits } from './commits.ts';
import { RELEASED, type Attempt, type Target } from './operations-store.ts';
import type { Slot } from './store.ts';

/** How many suspects may run together, by the number of starts that they did not survive. */
const TOGETHER_MAX = [Infinity, 64, 1, 1];
export const ATTEMPTS_MAX = TOGETHER_MAX.length;
/** A suspect that is still working after this long is cleared too. */
const TRIAL_MS = 30_000;

export class Probation<Actor extends Target> {
  readonly #clock: Clock;
  readonly #commits: Commits;
  #attempts = new Map<string, number>();
  /** The slots of a dead process, until their backlog is handled or `#inheritedUntilMs` passes. */
  readonly #inherited = new Set<number>();
  #inheritedUntilMs = 0;
  readonly #waiting = new Set<Actor>();
  /** The running suspects, and when each is cleared at the latest. */
  readonly #running = new Map<Actor, number>();

  constructor(clock: Clock, commits: Commits) {
    this.#clock = clock;
    this.#commits = commits;
  }

  get hasSuspects(): boolean {
    return this.#running.size + this.#waiting.size > 0;
  }

  /** The monotonic time at which the oldest trial ends. */
  get nextMs(): number {
    return this.#running.values().next().value ?? Infinity;
  }

  /** `taken` shows the slots as they were before this process acquired them. */
  inherit(taken: readonly Slot[], stored: readonly Attempt[]): void {
    this.#attempts = new Map(stored.map(({ path, attempts }) => [path, attempts]));
    for (const { slot, owner } of taken)
      if (owner !== null && owner !== RELEASED) this.#inherited.add(slot);
    this.#inheritedUntilMs = this.#clock.monotonicNow() + TRIAL_MS;
  }

  /** Called when no message or timer is left to handle. */
  caughtUp(): void {
    if (this.#inherited.size > 0) this.#inherited.clear();
  }

  /** Judges an actor that was just loaded. One that `waits` must not start until `admit` returns it. */
  judge(actor: Actor): 'runs' | 'waits' | 'guilty' {
    const attempts = this.#attempts.get(actor.path) ?? 0;
    if (attempts >= ATTEMPTS_MAX) return 'guilty';
    const isInherited =
      this.#inherited.has(actor.slot) && this.#clock.monotonicNow() < this.#inheritedUntilMs;
    if (attempts === 0 && !isInherited) return 'runs';
    this.#waiting.add(actor);
    return 'waits';
  }

  /** Returns the suspects that may start once the next commit has counted them. */
  admit(): Actor[] {
    const attemptsOf = ({ path }: Actor): number => this.#attempts.get(path) ?? 0;
    // The count of a running suspect includes its current start.
    let room = Infinity;
    for (const actor of this.#running.keys())
      room = Math.min(room, TOGETHER_MAX[attemptsOf(actor) - 1] ?? 1);
    const admitted: Actor[] = [];
    for (const actor of [...this.#waiting].sort((a, b) => attemptsOf(b) - attemptsOf(a))) {
      const attempts = attemptsOf(actor);
      room = Math.min(room, TOGETHER_MAX[attempts] ?? 1);
      if (this.#running.size >= room) break;
      this.#waiting.delete(actor);
      this.#running.set(actor, this.#clock.monotonicNow() + TRIAL_MS);
      this.#count(actor, attempts + 1);
      admitted.push(actor);
    }
    return admitted;
  }

  /** Clears the suspects that have done their work or have run long enough. */
  review(isIdle: (actor: Actor) => boolean): void {
    const nowMs = this.#clock.monotonicNow();
    for (const [actor, untilMs] of this.#running)
      if (untilMs <= nowMs || isIdle(actor)) this.release(actor);
  }

  /** Called when an actor leaves memory. A suspect that has not run keeps its count. */
  release(actor: Actor): void {
    this.#waiting.delete(actor);
    if (this.#running.delete(actor)) this.pardon(actor);
  }

  pardon(actor: Target): void {
    if (this.#attempts.has(actor.path)) this.#count(actor, 0);
  }

  #count({ path, slot }: Target, attempts: number): void {
    if (attempts > 0) this.#attempts.set(path, attempts);
    else this.#attempts.delete(path);
    this.#commits.next(path.length).attempts.set(path, { path, slot, attempts });
  }
}
