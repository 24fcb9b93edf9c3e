/**
 * A few seeds for `npm test`. `specs/deep/live-pages.spec.ts` runs more, also beside the previous release.
 * @module-tag slow
 */
import { expect, it } from 'vitest';
import { checkLiveSeeds } from './command.ts';

it('live pages break no rule', async () => {
  const { exitCode, all } = await checkLiveSeeds({ seeds: 3, modes: ['current'] });
  expect(exitCode, all).toBe(0);
});
