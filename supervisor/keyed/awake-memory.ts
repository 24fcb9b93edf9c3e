/** Charges the awake actors of one kind to the process's memory budget. */
import { recordBytes, valueBytes } from './heap-size.ts';
import type { LoadedActor } from './loaded-actor.ts';
import type { Account, MemoryBudget } from './memory-budget.ts';

/** A running machine with a timer and an empty context, with all that the tree keeps for it. */
const ACTOR_BYTES = 6000;
/** An actor is weighed again once the length of its record has changed by this share. */
const CHANGE_SHARE = 1 / 8;

export class AwakeMemory {
  readonly #budget: MemoryBudget;
  readonly #account: Account;
  readonly #weights = new Map<LoadedActor, { readonly chars: number; readonly bytes: number }>();
  #typicalBytes = ACTOR_BYTES;
  /** The size to which the budget has asked the actors to shrink. */
  #targetBytes = Infinity;

  /** `onShortage` must lead to a call of `surplus`. */
  constructor(budget: MemoryBudget, onShortage: () => void) {
    this.#budget = budget;
    this.#account = budget.open((bytes) => {
      this.#targetBytes = bytes;
      onShortage();
    });
  }

  /** How many actors of the usual size fit. */
  get places(): number {
    return Math.ceil(this.#budget.roomFor(this.#account) / this.#typicalBytes);
  }

  get hasSurplus(): boolean {
    return this.#targetBytes < Infinity;
  }

  /** Called when an actor has been loaded, or has a new record. */
  weigh(actor: LoadedActor): void {
    const chars = actor.record?.length ?? 0;
    const last = this.#weights.get(actor);
    if (last && Math.abs(chars - last.chars) <= CHANGE_SHARE * last.chars) return;

    const bytes = ACTOR_BYTES + recordBytes(actor) + valueBytes(actor);
    this.#weights.set(actor, { chars, bytes });
    this.#account.charge(bytes - (last?.bytes ?? 0));
    this.#typicalBytes = Math.max(ACTOR_BYTES, this.#account.bytes / this.#weights.size);
  }

  release(actor: LoadedActor): void {
    this.#account.charge(-(this.#weights.get(actor)?.bytes ?? 0));
    this.#weights.delete(actor);
  }

  /** Returns as many of these actors as must sleep to end the shortage. */
  surplus(idle: Iterable<LoadedActor>): LoadedActor[] {
    const actors: LoadedActor[] = [];
    let excessBytes = this.#account.bytes - this.#targetBytes;
    this.#targetBytes = Infinity;
    for (const actor of idle) {
      if (excessBytes <= 0) break;
      excessBytes -= this.#weights.get(actor)?.bytes ?? 0;
      actors.push(actor);
    }
    return actors;
  }

  close(): void {
    this.#account.close();
  }
}
