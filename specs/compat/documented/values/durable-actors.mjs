// Durable actors that are not keyed: receipts, restarts, dynamic children and compatible releases.
import { startTree } from 'mycelium-mesh';
import { assign, createMachine } from 'xstate';
import { PATIENT, order, stateOf } from './lib/shop.mjs';
import { show, until } from './lib/show.mjs';

const durable = { logic: order, resume: 'snapshot' };
const start = (journal, ...children) =>
  startTree({ id: 'shop', type: 'supervisor', intensity: 9, children }, { journal });
const pool = { id: 'pool', type: 'supervisor', strategy: 'simple_one_for_one' };
const children = [
  { id: 'a', ...durable },
  { id: 'b', ...durable },
  { id: 'plain', logic: order },
  { ...pool, children: [{ id: 'one', ...durable }] },
];
let tree = await start('shop.sqlite', ...children);
const send = (name, event, id) => tree.sendDurably(`shop/${name}`, event, { ...PATIENT, id });
const read = (name) => stateOf(tree.snapshotOf(`shop/${name}`));

await show('first event', () => send('a', { type: 'add', item: 1 }, 'one'));
await show('same id', () => send('a', { type: 'add', item: 2 }, 'one'));
await show('ignored event', async () => [
  await send('a', { type: 'x' }, 'x'),
  await send('a', { type: 'x' }, 'x'),
]);
await show('not durable', () => send('plain', { type: 'add', item: 1 }));
await show('unknown path', () => send('nobody', { type: 'add', item: 1 }));
await show('an assign throws', () => send('a', { type: 'crash' }));
await until(() => read('a')?.[0] === 'active');
await show('after the crash', () => read('a'));
await send('a', { type: 'forward', to: 'shop/b' });
await until(() => read('b')[2].items.length === 1);
await show('startChild', () => tree.startChild('shop/pool', { id: 'x' }));
await show('startChild again', () => tree.startChild('shop/pool', { id: 'x' }));
await tree.startChild('shop/pool', { id: 'y' });
await send('pool/x', { type: 'place' });
await show('terminateChild', () => tree.terminateChild('shop/pool', 'y'));
tree.send('shop/plain', { type: 'add', item: 1 });
await tree.stop();

tree = await start('shop.sqlite', ...children);
await until(() => read('pool/x'));
await show('after a restart', () => ['a', 'b', 'plain', 'pool/x', 'pool/y'].map(read));
await show('same id after a restart', () => send('a', { type: 'add', item: 3 }, 'one'));
await tree.stop();

const first = {
  id: 'plan',
  version: '1',
  initial: 'new',
  context: { seats: 1 },
  states: {
    new: { on: { go: { target: 'trial', actions: assign({ seats: 2 }) } } },
    trial: { after: { 3_600_000: 'ended' } },
    ended: {},
  },
};
const trial = (state) => ({ states: { ...first.states, trial: state } });
const migrate = (old, from) => ({ ...old, context: { seats: old.context.seats * 10, from } });
const RELEASES = {
  unchanged: [{}],
  'a new field': [{ context: { seats: 1, coupon: 'none' } }],
  'a new state': [{ states: { ...first.states, paused: {} } }],
  'a new timer': [trial({ after: { 1: 'ended', 3_600_000: 'ended' } }), {}, 'ended'],
  migrate: [{ version: '2' }, { migrate }],
  'no migrate without a new version': [{}, { migrate }],
};
for (const [name, [change, resume, value = 'trial']] of Object.entries(RELEASES)) {
  const plan = (config) => ({ id: 'plan', logic: createMachine(config) });
  tree = await start(`${name}.sqlite`, { ...plan(first), resume: 'snapshot' });
  await send('plan', { type: 'go' });
  await tree.stop();
  const next = { ...plan({ ...first, ...change }), resume: { from: 'snapshot', ...resume } };
  tree = await start(`${name}.sqlite`, next);
  if (value === 'ended') await until(() => read('plan')?.[1] === value);
  await show(`release: ${name}`, () => read('plan'));
  await tree.stop();
}
