// Keyed actors in a SQLite file, across a restart, and then on a virtual clock.
import { startTree } from 'mycelium-mesh';
import { startTestTree } from 'mycelium-mesh/testing';
import { PATIENT, at, calls, shop, stateOf } from './lib/shop.mjs';
import { show, until } from './lib/show.mjs';

let tree = await startTree(shop(), { journal: 'shop.sqlite' });
const send = (key, event, id) => tree.sendDurably(at(key), event, { ...PATIENT, id });
const list = (key) => tree.ask(at(key), { type: 'list' }, PATIENT);
const read = async (key) => stateOf(await tree.read(at(key)));
const add = (item) => ({ type: 'add', item });

await show('read an unknown key', () => read('nobody'));
await show('first event', () => send('a', add(1), 'one'));
await show('same id', () => send('a', add(2), 'one'));
await show('same id, other key', () => send('ab', add(3), 'one'));
await show('send', () => [4, 5, 6].map((item) => tree.send(at('a'), add(item))));
await show('ask keeps the order', () => list('a'));
await show('read', () => read('a'));
await send('Zoë & "co"', add([new Date(2), new Map([['a', 1n]]), new Set([1]), null]));
await send('a', { type: 'forward', to: at('b') });
await until(async () => (await read('b'))?.[2].items.length === 1);
await show('message between actors', () => list('b'));
for (const key of ['rich', 'poor']) await send(key, { type: 'pay' });
await until(async () => (await read('rich'))?.[1] === 'paid');
await until(async () => calls.length === 2 && (await read('poor'))?.[1] === 'open');
await show('promises', async () => [calls.toSorted(), await read('rich'), await read('poor')]);
await send('ab', { type: 'crash' });
await show('after a crash', () => list('ab'));
await send('ab', { type: 'close' });
await until(async () => (await read('ab'))[0] === 'done');
await show('finished', () => read('ab'));

await show('a function in an event', () => send('a', add(Math.abs)));
await show('a large event', () => send('a', add('x'.repeat(1 << 20))));
await show('a long id', () => send('a', add(0), 'x'.repeat(257)));
await show('the longest id', () => send('long', add(0), 'x'.repeat(256)));
await show('a long key', () => send('x'.repeat(201), add(0)));
await show('an unknown supervisor', () => tree.sendDurably('shop/orders/a', add(0)));
await show('startChild', () => tree.startChild('shop/order', { id: 'c' }));
await show('terminateChild', () => tree.terminateChild('shop/order', 'a'));
await show('on', () => tree.on(at('a'), 'paid', () => {}));
await list('long');
await show('find', async () =>
  (await tree.cluster.find('ric')).map((one) => ({ ...one, process: 0 })),
);
await show('overview', async () => {
  const { supervisors, mail, deadLetters, quarantined } = await tree.cluster.overview();
  const dead = deadLetters.newest.map(({ path, event }) => [path, event]);
  return { supervisors, mail, quarantined, dead };
});
await tree.stop();

tree = await startTree(shop(), { journal: 'shop.sqlite' });
await show('same id after a restart', () => send('a', add(7), 'one'));
await show('state after a restart', async () => [await list('a'), await list('Zoë & "co"')]);
await show('finished after a restart', () => read('ab'));
await tree.stop();

for (const [name, child] of Object.entries({
  'no resume': { resume: undefined },
  temporary: { restart: 'temporary' },
  batches: { resume: { from: 'snapshot', durability: { everyMs: 5 } } },
}))
  await show(`invalid: ${name}`, () => startTree(shop(child), { journal: 'other.sqlite' }));

tree = await startTestTree(shop());
const awake = () => tree.whichChildren('shop/order').map(({ id }) => id);
tree.send(at('t'), { type: 'place' });
tree.send(at('f'), { type: 'close' });
await tree.settle();
await tree.advance(59_000);
await show('awake for a minute', awake);
await tree.advance(3_599_999 - 59_000);
await show('asleep before its timer', async () => [awake(), await read('t')]);
await tree.advance(1);
await show('woken by its timer', () => read('t'));
await show('result is kept', () => read('f'));
await tree.stop();
