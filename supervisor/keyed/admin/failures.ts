/**
 * Stores which actors are failing: from a crash that a restart can repeat, until the actor has recovered.
 * A restart does not repeat an action, so that takes a second crash before the actor has recovered.
 * An operator's command or a new owner gives the actor a new chance, and so also ends its failure.
 */
import type { Clock } from '../../../machines/kernel/clock.ts';
import { withoutCredentials } from '../../../machines/kernel/secrets.ts';
import type { FailureSource } from '../../durable/failure.ts';
import type { Commits } from '../commits.ts';
import type { LoadedActor } from '../loaded-actor.ts';
import { storedText } from '../messages.ts';

/** Beyond this many in one process, the oldest failure is listed again only at its next crash. */
const FAILING_MAX = 100_000;

interface Failure {
  readonly slot: number;
  readonly isListed: boolean;
  readonly isOfAction: boolean;
  /** The timer that the actor waits for after an action has crashed it. It may run that action again. */
  timerMs?: number;
}

export class Failures {
  /** The crashed actors that have started again. */
  readonly restarted = new Set<LoadedActor>();
  readonly #commits: Commits;
  readonly #clock: Clock;
  readonly #all = new Map<string, Failure>();

  constructor(commits: Commits, clock: Clock) {
    this.#commits = commits;
    this.#clock = clock;
  }

  crashed(actor: LoadedActor, source: FailureSource | undefined, error: string): void {
    const { path, slot } = actor;
    const before = this.#all.get(path);
    const isOfAction = source === 'action';
    const isRepeated = before && (before.isListed || (before.timerMs ?? 0) <= this.#clock.now());
    const isListed = !isOfAction || isRepeated === true;
    this.restarted.delete(actor);
    this.#all.set(path, { slot, isListed, isOfAction });
    if (isListed) {
      const reason = storedText(withoutCredentials(error));
      this.#commits.next(reason.length).failures.set(path, { path, slot, reason });
    }
    if (this.#all.size > FAILING_MAX) this.clear(this.#all.keys().next().value as string);
  }

  started(actor: LoadedActor): void {
    if (this.#all.has(actor.path)) this.restarted.add(actor);
  }

  /** Ends the failures of the actors that have recovered. Their records must be up to date. */
  review(): void {
    for (const actor of this.restarted)
      if (this.#hasRecovered(actor) && this.restarted.delete(actor)) this.clear(actor.path);
  }

  #hasRecovered(actor: LoadedActor): boolean {
    const failure = this.#all.get(actor.path);
    if (failure === undefined) return true;
    if (!actor.hasRecovered(failure.isOfAction)) return false;
    const { wakeAtMs, isFinished } = actor.wakeState;
    if (!failure.isOfAction || isFinished || (wakeAtMs ?? 0) <= this.#clock.now()) return true;
    return (failure.timerMs ??= wakeAtMs as number) !== wakeAtMs;
  }

  clear(path: string): void {
    const { slot = 0, isListed } = this.#all.get(path) ?? {};
    this.#all.delete(path);
    if (isListed) this.#commits.next(path.length).failures.set(path, { path, slot, reason: null });
  }
}
