import { getShortestPaths } from '@xstate/graph';
import { describe, expect, it } from 'vitest';
import { MACHINES } from '../../../../runtime/built-in-machines/catalog.ts';
import { graphOptions, machines } from '../../../../runtime/built-in-machines/models/index.ts';
import { exploreMachine } from '../../../../runtime/library/testing/index.ts';

describe('mycelium-mesh/machines', () => {
  it('exports every machine of the catalog', async () => {
    expect(Object.keys(machines)).toEqual(Object.keys(MACHINES));
    for (const [name, { load }] of Object.entries(MACHINES))
      expect(machines[name].machine).toBe(await load());
  });

  it.each(Object.keys(machines))('lets @xstate/graph reach every state of %s', (name) => {
    const { machine, model } = machines[name];
    const paths = getShortestPaths(machine, graphOptions(model));
    expect(paths).toHaveLength(exploreMachine(machine, model).states.length);
  });
});
