import { expect, it } from 'vitest';
import { createMachine, fromPromise } from 'xstate';
import { childSpec, startTree } from '../../../../../runtime/actors.ts';
import { until } from '../../../../support/until.ts';

it('names the actor whose action or effect called tree.send, and no sender for a call from outside', async () => {
  const caller = createMachine({
    initial: 'idle',
    states: {
      idle: {
        on: { go: { target: 'working', actions: () => tree.send('root/b', { type: 'action' }) } },
      },
      working: {
        invoke: {
          src: fromPromise(async () => {
            await Promise.resolve();
            tree.send('root/b', { type: 'effect' });
          }),
        },
      },
    },
  });
  const children = [
    childSpec({ id: 'a', logic: caller }),
    childSpec({ id: 'b', logic: createMachine({}) }),
  ];
  const tree = await startTree({ id: 'root', type: 'supervisor', children });
  const senders = new Map();
  tree.inspect(
    (seen) => seen.type === 'event.delivered' && senders.set(seen.event.type, seen.source),
  );
  tree.send('root/a', { type: 'go' });
  await until(() => senders.has('effect'));
  await tree.stop();
  expect(['go', 'action', 'effect'].map((type) => senders.get(type))).toEqual([
    undefined,
    'root/a',
    'root/a',
  ]);
});
