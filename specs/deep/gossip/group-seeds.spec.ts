/** Generated histories of a group: see `specs/simulation/groups/README.md`. */
import { describe, expect, it } from 'vitest';
import { checkSeed } from '../../simulation/groups/command.ts';
import { openReleases } from '../../simulation/groups/releases.ts';
import { needs } from '../../support/needs.ts';
import { repetitions } from '../../support/repetitions.ts';
import { partsOf, seedsFrom } from '../../support/seed-ranges.ts';

const SEEDS_PER_TEST = 20;

function checkRange(mode: string, first: number, count: number): void {
  for (const { firstSeed, seeds } of partsOf(first, count, SEEDS_PER_TEST))
    it(`${seeds} seeds from ${firstSeed}`, async () => {
      using code = openReleases();
      const found = [];
      for (const seed of seedsFrom(firstSeed, seeds))
        for (const [rule, what] of (await checkSeed(code, seed, mode)).faults)
          found.push({ seed, rule, what });
      expect(found).toEqual([]);
    });
}

describe('members break no rule', () => {
  checkRange('current', 800_000, repetitions(4, 2_000));
});

describe('members break no rule in everyday situations', () => {
  checkRange('current', 1_000_000, repetitions(2, 12));
});

describe('a group with members on 0.6.0 breaks no rule', needs('an earlier release'), () => {
  checkRange('mixed', 61, repetitions(2, 12));
});
