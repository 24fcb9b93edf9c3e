/** A few seeds for `npm test`. `specs/deep/keyed/operators.spec.ts` runs more, also in PostgreSQL. */
import { expect, it } from 'vitest';
import { runOperatorSeed } from './command.ts';
import { checkRepairedActor } from './repaired-actor.ts';
import { FAILURES, checkFailure } from './stuck-actors.ts';

it.each([1, 2, 3, 6, 10, 11, 13, 50])(
  'operators see what the actors did: seed %i',
  async (seed) => {
    const { violation, trace } = await runOperatorSeed(seed, 'sqlite');
    expect(violation, trace.join('\n')).toBeUndefined();
  },
);

it.each(Object.keys(FAILURES))('an actor is listed as failing while %s', async (failure) => {
  await expect(checkFailure(failure, 'sqlite')).resolves.toBeUndefined();
});

it('a repair keeps the promised retention of a finished actor', async () => {
  await expect(checkRepairedActor('sqlite')).resolves.toBeUndefined();
});
