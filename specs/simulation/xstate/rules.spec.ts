/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { repetitions } from '../../support/repetitions.ts';
import { seedsFrom } from '../../support/seed-ranges.ts';
import { FIRST_WIDE_SEED } from './grammar/later-features.ts';
import { RULE_NAMES, checkRule } from './rules.ts';

const GROUP_SEEDS = 12;

describe('a generated program in a stored actor', () => {
  const groups = seedsFrom(0, repetitions(1, 40));
  it.each(RULE_NAMES.flatMap((name) => groups.map((group) => [name, group])))(
    'keeps the rule "%s": seed group %i',
    async (name, group) => {
      let compared = 0;
      for (const seed of seedsFrom(FIRST_WIDE_SEED + group * GROUP_SEEDS, GROUP_SEEDS)) {
        const { steps, violation } = await checkRule(name, seed);
        expect(violation).toBeUndefined();
        compared += steps;
      }
      expect(compared).toBeGreaterThan(GROUP_SEEDS);
    },
  );
});
