import { describe, expect, it } from 'vitest';
import { runDurableFamilySeed, runKeyedFamilySeed } from './families.ts';

describe.each([
  ['durable', runDurableFamilySeed],
  ['keyed', runKeyedFamilySeed],
])('families of %s machines', (_, run) => {
  it.each([1, 2, 3])('do each job once with seed %i', async (seed) => {
    const { events, violations } = await run(seed);
    expect(violations).toEqual([]);
    expect(events).toBeGreaterThan(5);
  });
});
