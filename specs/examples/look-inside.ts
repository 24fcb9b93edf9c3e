import { startTree } from 'mycelium-actors';
import { createMachine } from 'xstate';

/** Changes colour until it gets a `fail` event. Its supervisor then restarts it. */
const trafficLightMachine = createMachine({
  id: 'traffic-light',
  initial: 'red',
  on: { fail: '.outOfOrder' },
  states: {
    red: { after: { 3_000: 'green' } },
    green: { after: { 3_000: 'yellow' } },
    yellow: { after: { 1_000: 'red' } },
    outOfOrder: { type: 'final' },
  },
});

const tree = await startTree(
  { id: 'crossing', type: 'supervisor', children: [{ id: 'light', logic: trafficLightMachine }] },
  { inspect: { allowSend: true } },
);
console.log(`Open ${tree.inspector.url} and press Ctrl-C when you are done.`);

const { type } = await tree.ended;
console.log(`The crossing ended: ${type}`);
