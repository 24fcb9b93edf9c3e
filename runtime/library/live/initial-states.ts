/**
 * The states in which an actor may begin. Its first event computes the initial snapshot again, so a
 * random value or a time in an earlier one is a value that the actor will not have.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { AnyMachineSnapshot } from 'xstate';
import type { KeyedActor } from '../../../supervisor/keyed/keyed-actor.ts';
import type { Viewed } from './view.ts';

/** A coin toss has the same result this many times in a row in one case of 32,768. */
const DRAWS = 16;
/** Long enough for `Date.now()` to change. */
const TICK_MS = 2;
/** A timestamp in seconds, or a date, differs only in a later draw. Each one updates all pages. */
const REDRAW_MS = 1000;

const viewedOf = ({ value, tags, context }: AnyMachineSnapshot): Viewed => ({
  value,
  tags,
  context,
});

export class InitialStates {
  readonly first: AnyMachineSnapshot;
  /** Those that differ from the first, and from each other. */
  others: readonly Viewed[] = [];
  readonly #actor: KeyedActor;
  readonly #tick: Promise<void>;
  #drawnMs = -Infinity;

  constructor(actor: KeyedActor) {
    this.#actor = actor;
    this.first = actor.initial as AnyMachineSnapshot;
    this.#tick = sleep(TICK_MS);
  }

  /** Resolves with whether it has found another state. */
  async draw(): Promise<boolean> {
    await this.#tick;
    if (performance.now() - this.#drawnMs < REDRAW_MS) return false;

    const before = this.others;
    for (let left = this.#drawnMs === -Infinity ? DRAWS - 1 : 1; left > 0; left--) {
      const drawn = viewedOf(this.#actor.initial as AnyMachineSnapshot);
      const known = [viewedOf(this.first), ...this.others];
      if (!known.some((state) => isDeepStrictEqual(state, drawn)))
        this.others = [...this.others.slice(0, DRAWS - 1), drawn];
    }
    this.#drawnMs = performance.now();
    return this.others !== before;
  }
}
