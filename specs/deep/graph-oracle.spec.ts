import { describe, expect, it } from 'vitest';
import { finiteMachine } from '../simulation/xstate/tools/finite-machines.ts';
import { graphDifferences } from '../simulation/xstate/tools/graph-oracle.ts';
import { repetitions } from '../support/repetitions.ts';
import { partsOf } from '../support/seed-ranges.ts';

describe('the search', () => {
  it.each(partsOf(1, repetitions(30, 1_000), 30))(
    'finds the states, edges and distances that @xstate/graph finds: seeds from $firstSeed',
    ({ firstSeed, seeds }) => {
      for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
        const { machine, model, options } = finiteMachine(seed);
        expect(graphDifferences(machine, model, options), `seed ${seed}`).toEqual([]);
      }
    },
  );
});
