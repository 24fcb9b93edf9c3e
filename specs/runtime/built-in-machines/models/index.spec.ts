import { describe, expect, it } from 'vitest';
import { MACHINES } from '../../../../runtime/built-in-machines/catalog.ts';
import { machines } from '../../../../runtime/built-in-machines/models/index.ts';
import { testMachine } from '../../../../runtime/library/testing/index.ts';
import { graphDifferences } from '../../../simulation/xstate/tools/graph-oracle.ts';

describe('mycelium-mesh/machines', () => {
  it('exports every machine of the catalog', async () => {
    expect(Object.keys(machines)).toEqual(Object.keys(MACHINES));
    for (const [name, { load }] of Object.entries(MACHINES))
      expect(machines[name].machine).toBe(await load());
  });

  it.each(Object.keys(machines))('takes every transition of %s with its models', (name) => {
    const { machine, models } = machines[name];
    expect(testMachine(machine, models)).toMatchObject({
      uncovered: [],
      failures: [],
      isComplete: true,
    });
  });

  it.each(Object.keys(machines))('finds the same graph of %s as @xstate/graph does', (name) => {
    const { machine, models } = machines[name];
    for (const model of models) expect(graphDifferences(machine, model)).toEqual([]);
  });
});
