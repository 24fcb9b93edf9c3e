/**
 * A few seeds for `npm test`. `specs/deep/gossip/group-seeds.spec.ts` runs more, also with 0.6.0.
 * @module-tag slow
 */
import { expect, it } from 'vitest';
import { checkSeed } from './command.ts';
import { openReleases } from './releases.ts';

it.each([2, 14])('a group breaks no rule: seed %i', async (seed) => {
  using code = openReleases();
  expect((await checkSeed(code, seed, 'current')).faults).toEqual([]);
});
