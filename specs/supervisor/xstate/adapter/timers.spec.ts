import { expect, it } from 'vitest';
import { setup } from 'xstate';
import { SupervisedWorld, child } from '../../../support/supervised.ts';

it('a timer with a negative delay fires immediately', async () => {
  const logic = setup({ delays: { past: -5 } }).createMachine({
    initial: 'waiting',
    states: { waiting: { after: { past: 'expired' } }, expired: {} },
  });
  await using world = await SupervisedWorld.up([child('a', { logic })]);
  await world.clock.advance(0);
  expect(world.tree.snapshotOf('root/a').value).toBe('expired');
});
