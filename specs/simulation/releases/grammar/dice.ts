/** The random choices behind one seed. */
import { Dice } from '../../xstate/grammar/dice.ts';

export class WeightedDice extends Dice {
  constructor(seed: number) {
    super(seed, {});
  }

  between(min: number, max: number): number {
    return this.pick(Array.from({ length: max - min + 1 }, (_, at) => min + at));
  }

  /** Picks a name. Weights are whole numbers. */
  weighted<Name extends string>(weights: Readonly<Partial<Record<Name, number>>>): Name {
    const entries = Object.entries(weights) as [Name, number][];
    return this.pick(entries.flatMap(([name, weight]) => Array<Name>(weight).fill(name)));
  }
}
