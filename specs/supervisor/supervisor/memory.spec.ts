/** @module-tag slow */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, it } from 'vitest';
import { SupervisedWorld, child } from '../../support/supervised.ts';
import { until } from '../../support/until.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

/** Starts a child with an input of its own, and lets go of that. */
async function startWithInput(world: SupervisedWorld, id: string, isSimple: boolean) {
  const input = { large: Array.from({ length: 1000 }, () => 0) };
  const spec = child(id, { input, restart: 'temporary' });
  await world.tree.startChild('root', isSimple ? { id, input } : spec);
  return new WeakRef(input);
}

describe('a supervisor', () => {
  it.each(['one_for_one', 'one_for_all', 'rest_for_one', 'simple_one_for_one'] as const)(
    'with %s releases the spec and input of a temporary child that has exited',
    async (strategy) => {
      const first = child('first', { restart: 'temporary' });
      await using world = await SupervisedWorld.up([first], { strategy });
      const inputs: WeakRef<object>[] = [];
      for (const [id, how] of [
        ['a', 'crash'],
        ['b', 'finish'],
      ] as const) {
        inputs.push(await startWithInput(world, id, strategy === 'simple_one_for_one'));
        await world.notify(id, how);
      }
      inputs.push(await startWithInput(world, 'c', strategy === 'simple_one_for_one'));
      await world.tree.terminateChild('root', 'c');
      world.reports.length = 0;
      await world.clock.advance(1);
      // One collection may leave what optimised code or an open job still holds.
      await until(() => {
        collect();
        return inputs.every((input) => input.deref() === undefined);
      }, 'all inputs to be collected');
    },
  );
});
