/** Generated programs behave in a tree as under XState. `specs/simulation/xstate/README.md` explains how they are compared. */
import { describe, expect, it } from 'vitest';
import { checkSeed, findingText } from '../simulation/xstate/check.ts';
import { familyDifferences } from '../simulation/xstate/families.ts';
import { FIRST_WIDE_SEED } from '../simulation/xstate/grammar/later-features.ts';
import { allFeatures } from '../simulation/xstate/grammar/program.ts';
import { LOCAL_MODES, type ModeName } from '../simulation/xstate/modes.ts';
import { usePostgres } from '../simulation/xstate/postgres-storage.ts';
import { reachedInSeed } from '../simulation/xstate/reach.ts';
import { checkTools, violationsText } from '../simulation/xstate/tools/check.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { seedsFrom } from '../support/seed-ranges.ts';

/** The quick specs use lower seeds. */
const FIRST_SEED = 6;
const USUAL_SEEDS = seedsFrom(FIRST_SEED, 21);
/** Those of the usual seeds that may differ from XState in some mode. */
const DIFFERING_SEEDS = new Set([20, 22]);
/** The search for a feature gives up after this many seeds. */
const REACH_SEEDS_MAX = 1000;

async function expectKnownCauses(seed: number, modes: readonly ModeName[]): Promise<void> {
  const { findings } = await checkSeed(seed, modes);
  const mustBeEqual = USUAL_SEEDS.includes(seed) && !DIFFERING_SEEDS.has(seed);
  const unexpected = findings.filter(({ cause }) => mustBeEqual || !cause);
  expect(unexpected.map(findingText)).toEqual([]);
}

describe('a generated program', () => {
  it.each([
    ...seedsFrom(FIRST_SEED, repetitions(12, 150)),
    ...seedsFrom(FIRST_WIDE_SEED, repetitions(6, 1_850)),
  ])('differs from XState only by a known cause: seed %i', (seed) =>
    expectKnownCauses(seed, LOCAL_MODES),
  );

  it('differs from XState only by a known cause in PostgreSQL', needs('postgres'), async () => {
    await using _ = await usePostgres();
    for (const seed of seedsFrom(FIRST_SEED, repetitions(8, 36)))
      await expectKnownCauses(seed, ['postgres']);
  });

  it.each(seedsFrom(FIRST_SEED, repetitions(30, 500)))(
    'with a family of machines equals XState: seed %i',
    async (seed) => {
      const modes = ['supervised', 'durable', 'restored', 'keyed', 'sleeping'] as const;
      expect(await familyDifferences(seed, modes)).toEqual([]);
    },
  );
});

describe('the test tools', () => {
  it.each(seedsFrom(FIRST_SEED, repetitions(2, 200)))('agree with createActor: seed %i', (seed) => {
    expect(violationsText(checkTools(seed))).toEqual([]);
  });
});

describe('the grammar', () => {
  it('reaches each of its features', async () => {
    let missing = new Set(allFeatures());
    for (let seed = 1; missing.size > 0 && seed <= REACH_SEEDS_MAX; seed++) {
      // Enabling what is still missing saves hundreds of seeds.
      const reached = await reachedInSeed(seed, ['durable'], { with: [...missing] });
      missing = missing.difference(reached);
    }
    expect([...missing]).toEqual([]);
  });
});
