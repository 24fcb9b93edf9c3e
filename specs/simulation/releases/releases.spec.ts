/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { ACCEPTED } from './accepted.ts';
import { check, checkSeed, failureText, failuresOf } from './check.ts';
import { LOCAL_MODES } from './deployment.ts';
import { ALL_CHANGES, changesIn, planOf, programOf } from './grammar/plan.ts';
import type { Program } from './program.ts';

/** This number may be lowered, but never raised. */
const ACCEPTED_MAX = 4;
const REACH_SEEDS = 2000;
/** Its release adds a field to the items of a list, which only a schema can show. */
const NEEDS_SCHEMA_SEED = 129;
/** They rename a field of an input, a delayed event and a spawned machine while these are in use. */
const IN_FLIGHT_SEEDS = [1001, 1039, 1881];
/** A finished durable actor gets a new field from its input. */
const FINISHED_SEED = 61_678;

describe('a generated release', () => {
  it.each([1, 2, 3, ...IN_FLIGHT_SEEDS, FINISHED_SEED])('breaks no rule: seed %i', async (seed) => {
    expect(await failuresOf(seed, LOCAL_MODES)).toEqual([]);
  });
});

describe('the generator', () => {
  it('makes the same program from the same seed', () => {
    expect(programOf(planOf(1), true)).toEqual(programOf(planOf(1), true));
  });

  it('reaches each of its edits and bugs', () => {
    const plans = Array.from({ length: REACH_SEEDS }, (_, seed) => planOf(seed));
    const reached = new Set(plans.flatMap(changesIn));
    expect(ALL_CHANGES.filter((change) => !reached.has(change))).toEqual([]);
  });

  it('accepts no more differences than before', () => {
    expect(Object.keys(ACCEPTED).length).toBeLessThanOrEqual(ACCEPTED_MAX);
  });

  it('finds a silent difference, and prints a smaller program that shows it', async () => {
    const [result] = await checkSeed(NEEDS_SCHEMA_SEED, ['durable'], false);
    const [violation] = result.verdict.violations;
    expect(violation.symptom).toBe('a silent difference: context');

    const [, source] = /const program = (.*);\nexpect/s.exec(await failureText(result, violation));
    const module = await import(
      `data:text/javascript,export default ${encodeURIComponent(source)}`
    );
    const program: Program = module.default;

    expect(program.script).toHaveLength(1);
    expect((await check(program, 'durable')).violations).toMatchObject([{ rule: 'UPGRADE' }]);
  });
});
