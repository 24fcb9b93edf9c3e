import { createMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { WARNINGS_MAX } from '../../../supervisor/delivery/warnings.ts';
import { child } from '../../support/supervised.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

const order = createMachine({});

async function shop(options = {}) {
  const warnings: string[] = [];
  const clock = new VirtualClock();
  const back = {
    id: 'back',
    type: 'supervisor',
    children: [child('stock', { systemId: 'seats' })],
  };
  const tree = await startTree(
    { id: 'shop', type: 'supervisor', children: [back, { id: 'order', logic: order }] },
    { clock, logger: ({ message }) => warnings.push(message), ...options },
  );
  return { tree, clock, warnings, [Symbol.asyncDispose]: () => tree.stop() };
}

describe('an undeliverable event', () => {
  it.each([
    ['shop/ordre', 'no actor has that path. Did you mean shop/order?'],
    ['shop/stock', 'no actor has that path. Did you mean shop/back/stock?'],
    ['order', 'no actor has that path. Did you mean shop/order?'],
    ['shop/warehouse', 'no actor has that path.'],
    ['shop/back', 'a supervisor does not accept events.'],
  ])('logs one warning for the path %s', async (path, why) => {
    await using world = await shop();
    for (const type of ['pay', 'ship']) world.tree.send(path, { type });
    expect(world.warnings).toEqual([`The event pay for ${path} was not delivered: ${why}`]);
  });

  it('logs a limited number of warnings per minute', async () => {
    await using world = await shop();
    for (const minutes of [1, 2]) {
      for (let at = 0; at < 100; at++) world.tree.send(`shop/${at}`, { type: 'pay' });
      expect(world.warnings).toHaveLength(minutes * WARNINGS_MAX);
      await world.clock.advance(60_000);
    }
  });

  it('is counted without a warning if warnsOfDeadLetters is false', async () => {
    await using world = await shop({ warnsOfDeadLetters: false });
    world.tree.send('shop/ordre', { type: 'pay' });
    expect([world.warnings, world.tree.deadLetters.count]).toEqual([[], 1]);
  });
});
