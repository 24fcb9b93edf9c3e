import { startTree } from 'mycelium-actors';
import { assign, createMachine } from 'xstate';

const logic = createMachine({
  context: { count: 0 },
  on: {
    add: { actions: assign({ count: ({ context }) => context.count + 1 }) },
    crash: { actions: () => void JSON.parse('{') }, // This action throws.
  },
});
const tree = await startTree(
  { id: 'app', children: [{ id: 'counter', logic, resume: 'snapshot' }] },
  { journal: 'counter.sqlite' },
);
for (const type of ['add', 'crash', 'add']) await tree.sendDurably('app/counter', { type });
console.log(tree.snapshotOf('app/counter')?.context.count);
