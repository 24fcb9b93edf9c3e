import * as fc from 'fast-check';
import { describe, it } from 'vitest';
import { repetitions } from '../support/repetitions.ts';
import { RUN_SEED } from '../support/run-seed.ts';
import { commands, expectReference, trees } from '../support/trees/random-trees.ts';

const RUNS = repetitions(1000, 3000);

describe('random trees', () => {
  it(`behave and report like the reference supervisor in ${RUNS} cases`, async () => {
    const compared = { commands: 0, reports: 0 };
    try {
      await fc.assert(
        fc.property(trees, commands, (tree, list) => expectReference(tree, list, compared)),
        { numRuns: RUNS, seed: RUN_SEED },
      );
    } finally {
      console.log(
        `seed ${RUN_SEED}: ${RUNS} trees, ${compared.commands} commands, ${compared.reports} reports alike`,
      );
    }
  });
});
