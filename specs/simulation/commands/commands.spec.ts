/**
 * A few seeds for `npm test`. `specs/deep/commands/` runs more, also with three servers.
 * @module-tag slow
 */
import { expect, it } from 'vitest';
import { needs } from '../../support/needs.ts';
import { checkSeeds } from './command.ts';

it('overlapping commands break no rule', needs('git'), async () => {
  const { exitCode, all } = await checkSeeds({ firstSeed: 4, seeds: 3, modes: ['sqlite'] });
  expect(exitCode, all).toBe(0);
});
