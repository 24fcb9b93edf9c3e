import { describe, expect, it } from 'vitest';
import { checkSeeds } from '../../simulation/commands/command.ts';
import { needs } from '../../support/needs.ts';
import { partsOf } from '../../support/seed-ranges.ts';

const SEEDS_PER_TEST = 20;

/** Each mode needs its own range, because a seed has the same commands in all of them. */
export function describeRanges(ranges): void {
  describe('overlapping commands', needs('git', 'an earlier release'), () => {
    for (const { mode, first, count } of ranges)
      for (const { firstSeed, seeds } of partsOf(first, count, SEEDS_PER_TEST))
        it(`break no rule in ${mode}: ${seeds} seeds from ${firstSeed}`, async () => {
          const { exitCode, all } = await checkSeeds({ firstSeed, seeds, modes: [mode] });
          expect(exitCode, all).toBe(0);
        });
  });
}
