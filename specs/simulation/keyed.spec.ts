/** A few seeds for `npm test`. `specs/deep/keyed/simulation.spec.ts` runs more. */
import { expect, it } from 'vitest';
import { runCallsSeed } from './keyed-calls.ts';
import { runContainmentSeed } from './keyed-containment.ts';
import { runPartsSeed } from './keyed-parts.ts';
import { runKeyedSeed } from './keyed.ts';

it.each([101, 102, 103])('keyed actors keep their guarantees with seed %i', async (seed) => {
  const { events, violations } = await runKeyedSeed(seed);
  expect(violations).toEqual([]);
  expect(events).toBeGreaterThan(50);
});

it.each([105, 110])('calls keep their keys and limits with seed %i', async (seed) => {
  const { events, violations } = await runCallsSeed(seed);
  expect(violations).toEqual([]);
  expect(events).toBeGreaterThan(30);
});

it.each([106, 930_007])('contexts in parts stay whole with seed %i', async (seed) => {
  const { events, violations } = await runPartsSeed(seed);
  expect(violations).toEqual([]);
  expect(events).toBeGreaterThan(10);
});

it.each(['damaged rows', 'an actor that kills its process'])(
  'healthy actors keep replying despite %s',
  async (fault) => {
    expect((await runContainmentSeed(104, fault)).violations).toEqual([]);
  },
);

it('does not suspend a healthy suspect whose slot moves during its last trial', async () => {
  expect((await runContainmentSeed(731_494)).violations).toEqual([]);
});
