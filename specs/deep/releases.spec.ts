/** A changed machine is right for its stored actors. `specs/simulation/releases/README.md` has the rules. */
import { describe, expect, it } from 'vitest';
import { check, failuresOf } from '../simulation/releases/check.ts';
import { LOCAL_MODES } from '../simulation/releases/deployment.ts';
import { FIRST_WIDE_SEED, planOf, programOf } from '../simulation/releases/grammar/plan.ts';
import { usePostgres } from '../simulation/xstate/postgres-storage.ts';
import { needs } from '../support/needs.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';
import { seedsFrom } from '../support/seed-ranges.ts';

/** The quick specs use lower seeds. */
const FIRST_SEED = 4;
const FALSE_ALARMS_PER_100_MAX = 2;

describe('a generated release', () => {
  it.each([
    ...seedsFrom(FIRST_SEED, repetitions(15, 600)),
    ...seedsFrom(FIRST_WIDE_SEED, repetitions(10, 1_400)),
  ])('breaks no rule: seed %i', async (seed) => {
    expect(await failuresOf(seed, LOCAL_MODES)).toEqual([]);
  });

  it('is rarely refused if it is harmless', NIGHTLY, async () => {
    const alarms = [];
    for (let seed = FIRST_WIDE_SEED, harmless = 0; harmless < 100; seed++) {
      const plan = { ...planOf(seed), rollsBack: false };
      if (plan.rule !== 'upgrade') continue;
      const { isHarmless, falseAlarm } = await check(programOf(plan, true), 'durable');
      if (isHarmless) harmless++;
      if (falseAlarm) alarms.push(`Seed ${seed}: ${falseAlarm}`);
    }
    expect(alarms.length, alarms.join('\n')).toBeLessThanOrEqual(FALSE_ALARMS_PER_100_MAX);
  });

  it('breaks no rule in PostgreSQL', needs('postgres'), async () => {
    await using _ = await usePostgres();
    for (const seed of seedsFrom(FIRST_SEED, repetitions(2, 24)))
      expect(await failuresOf(seed, ['postgres'])).toEqual([]);
  });
});
