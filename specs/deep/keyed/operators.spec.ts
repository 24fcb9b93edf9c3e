/** What operators see and delete follows from the steps. `specs/simulation/README.md` has the rules. */
import { beforeAll, describe, expect, it } from 'vitest';
import { runOperatorSeed } from '../../simulation/operators/command.ts';
import { checkRepairedActor } from '../../simulation/operators/repaired-actor.ts';
import { FAILURES, checkFailure } from '../../simulation/operators/stuck-actors.ts';
import { usePostgres } from '../../simulation/xstate/postgres-storage.ts';
import { needs } from '../../support/needs.ts';
import { NIGHTLY, repetitions } from '../../support/repetitions.ts';
import { partsOf, seedsFrom } from '../../support/seed-ranges.ts';

/** The quick specs use lower seeds. */
const FIRST_SEED = 1201;
const SEEDS_PER_TEST = 25;

/** Resolves with the situations that the seeds have reached. */
async function runSeeds({ firstSeed = FIRST_SEED, seeds }, database) {
  const situations = new Set();
  for (const seed of seedsFrom(firstSeed, seeds)) {
    const { violation, trace, reached } = await runOperatorSeed(seed, database);
    expect(violation, [`seed ${seed}`, ...trace].join('\n')).toBeUndefined();
    for (const situation of reached) situations.add(situation);
  }
  return [...situations].sort();
}

it.each(partsOf(FIRST_SEED, repetitions(12, 2_000), SEEDS_PER_TEST))(
  'generated histories break no rule in SQLite: $seeds seeds from $firstSeed',
  (part) => runSeeds(part, 'sqlite'),
);

// This tests the generator.
it('generated histories reach every situation', NIGHTLY, async () => {
  expect(await runSeeds({ seeds: 100 }, 'sqlite')).toEqual([
    'a finished actor that is paused',
    'a key with special characters',
    'a neighbouring supervisor',
    'a repaired context',
    'a repeated request',
    'a replayed dead letter',
    'a second page',
    'a second value of a field',
    'a timer that is due in a downtime',
    'a timer that is due in a pause',
    'an expired id',
    'an id of a deleted actor',
    'an idle actor that expires',
    'an older parent state',
    'an older state of a child',
    'deleted by age',
    'queued in a pause',
    'renamed states',
    'spared for a substate',
    'waiting calls',
  ]);
});

describe('in PostgreSQL', needs('postgres'), () => {
  beforeAll(async () => {
    const server = await usePostgres();
    return () => server[Symbol.asyncDispose]();
  });

  it.each(partsOf(FIRST_SEED, repetitions(3, 200), SEEDS_PER_TEST))(
    'generated histories break no rule: $seeds seeds from $firstSeed',
    (part) => runSeeds(part, 'postgres'),
  );

  // This tests the generator.
  it('generated histories reach an older parent state', NIGHTLY, async () => {
    expect(await runSeeds({ seeds: 20 }, 'postgres')).toContain('an older parent state');
  });

  it('a repair keeps the promised retention of a finished actor', async () => {
    await expect(checkRepairedActor('postgres')).resolves.toBeUndefined();
  });

  it.each(Object.keys(FAILURES))('an actor is listed as failing while %s', async (failure) => {
    await expect(checkFailure(failure, 'postgres')).resolves.toBeUndefined();
  });
});
