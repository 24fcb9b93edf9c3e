/** Overlapping deployment commands. `specs/simulation/README.md` has the rules. */
import { describe, expect, it } from 'vitest';
import { checkSeeds } from '../simulation/commands/command.ts';
import { RULES } from '../simulation/commands/rules.ts';
import { needs } from '../support/needs.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';

/** A run without a finished test for too long is taken for a hang. */
const SEEDS_PER_TEST = 20;

/** Each mode has its own range, because a seed has the same commands in all of them. */
const RANGES = [
  { mode: 'sqlite', first: 1, count: repetitions(40, 1_000) },
  { mode: 'etcd', first: 1_001, count: repetitions(20, 300) },
  { mode: 'servers', first: 2_001, count: repetitions(10, 200) },
  { mode: 'mixed', first: 3_001, count: repetitions(10, 200) },
];

describe('overlapping commands', needs('git', 'an earlier release'), () => {
  for (const { mode, first, count } of RANGES)
    for (let firstSeed = first; firstSeed < first + count; firstSeed += SEEDS_PER_TEST) {
      const seeds = Math.min(SEEDS_PER_TEST, count);
      it(`break no rule in ${mode}: ${seeds} seeds from ${firstSeed}`, async () => {
        const { exitCode, all } = await checkSeeds({ firstSeed, seeds, modes: [mode] });
        expect(exitCode, all).toBe(0);
      });
    }

  // This tests the generator of the specs above.
  it('break every rule in 0.5.0', NIGHTLY, async () => {
    const { all } = await checkSeeds({ seeds: 40, modes: ['previous'] });
    const broken = Array.from(all.matchAll(/^([\w-]+): .* \(seeds /gm), ([, rule]) => rule);
    expect(new Set(broken), all).toEqual(new Set(Object.keys(RULES)));
  });
});
