/**
 * Stores which actors are failing: from a crash that a restart can repeat, until the actor has recovered.
 * An operator's command or a new owner gives the actor a new chance, and so also ends its failure.
 */
import { withoutCredentials } from '../../../machines/kernel/secrets.ts';
import type { Commits } from '../commits.ts';
import type { LoadedActor } from '../loaded-actor.ts';
import { storedText } from '../messages.ts';

/** Beyond this many in one process, the oldest failure is listed again only at its next crash. */
const FAILING_MAX = 100_000;

export class Failures {
  /** The failing actors that have started again. */
  readonly restarted = new Set<LoadedActor>();
  readonly #commits: Commits;
  /** The slot of each failing actor. */
  readonly #slots = new Map<string, number>();

  constructor(commits: Commits) {
    this.#commits = commits;
  }

  crashed(actor: LoadedActor, error: string): void {
    const { path, slot } = actor;
    const reason = storedText(withoutCredentials(error));
    this.restarted.delete(actor);
    this.#slots.set(path, slot);
    this.#commits.next(reason.length).failures.set(path, { path, slot, reason });
    if (this.#slots.size > FAILING_MAX) this.clear(this.#slots.keys().next().value as string);
  }

  started(actor: LoadedActor): void {
    if (this.#slots.has(actor.path)) this.restarted.add(actor);
  }

  /** Ends the failures of the actors that have recovered. Their records must be up to date. */
  review(): void {
    for (const actor of this.restarted)
      if (actor.hasRecovered && this.restarted.delete(actor)) this.clear(actor.path);
  }

  clear(path: string): void {
    const slot = this.#slots.get(path);
    if (slot === undefined) return;
    this.#slots.delete(path);
    this.#commits.next(path.length).failures.set(path, { path, slot, reason: null });
  }
}
