import { exploreTree } from 'mycelium-actors/testing';
import { fromPromise, setup } from 'xstate';

const orderMachine = setup({
  actors: { charge: fromPromise<void, { key: string }>(async () => {}) },
}).createMachine({
  id: 'order',
  initial: 'open',
  states: {
    open: { on: { place: 'charging' } },
    charging: {
      invoke: {
        src: 'charge',
        input: ({ self }) => ({ key: self.id }),
        onDone: 'paid',
        onError: 'cancelled',
      },
      // The bug: the bank may still complete a charge that has timed out.
      after: { 60_000: 'cancelled' },
    },
    paid: { type: 'final' },
    cancelled: { type: 'final' },
  },
});

const { violation, mermaid } = await exploreTree(
  {
    id: 'shop',
    type: 'supervisor',
    children: [{ id: 'order', logic: orderMachine, resume: 'snapshot' }],
  },
  {
    events: [{ to: 'shop/order', event: { type: 'place' } }],
    world: { charged: new Set<string>() },
    effects: {
      charge: {
        succeeds: (world, { key }: { key: string }) => void world.charged.add(key),
        'is declined': () => {
          throw new Error('declined');
        },
      },
    },
    crashes: 0,
    atRest: {
      'a cancelled order is not charged': ({ actors, world }) =>
        actors['shop/order']?.value === 'paid' || world.charged.size === 0,
    },
  },
);
console.log(`${violation}\n${mermaid}`);
