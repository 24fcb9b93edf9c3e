// The methods of `tree.cluster`, and the metrics that show their effects.
import { startTree } from 'mycelium-mesh';
import { PATIENT, at, bugs, shop, stateOf } from './lib/shop.mjs';
import { show } from './lib/show.mjs';

const spec = shop({ resume: { from: 'snapshot', history: 3 } });
const tree = await startTree(spec, { journal: 'shop.sqlite' });
const { cluster } = tree;
const supervisor = 'shop/order';
const send = (key, event, id) => tree.sendDurably(at(key), event, { ...PATIENT, id });
const items = async (key) => (await tree.ask(at(key), { type: 'list' }, PATIENT)).items;
const paths = async (page) => (await cluster.list(supervisor, page)).map(({ path }) => path);

for (const key of ['a', 'ab', 'b', 'c', 'd']) await send(key, { type: 'add', item: key });
for (const key of ['c', 'd']) await send(key, { type: 'place' });
for (const key of ['a', 'ab']) await send(key, { type: 'crash' }, 'poison');
for (const key of ['a', 'ab', 'b', 'c', 'd']) await items(key);

await show('count', () => cluster.count(supervisor));
await show('count a parent state', () => cluster.count(supervisor, { state: 'placed' }));
await show('count a prefix of a state', () => cluster.count(supervisor, { state: 'place' }));
await show('count old actors', () => cluster.count(supervisor, { olderThanMs: 3_600_000 }));
await show('count an unknown supervisor', () => cluster.count('shop/orders'));
await show('list', () => cluster.list(supervisor, { state: 'placed.fresh' }));
await show('pages', async () => {
  const first = await paths({ limit: 2 });
  return [first, await paths({ after: first.at(-1) })];
});
await show('get', () => cluster.get(at('b')));
await show('get an unknown key', () => cluster.get(at('z')));
await show('history', () => cluster.history(at('c')));
await show('dead letters of an actor', async () =>
  (await cluster.deadLetters(at('a'))).map((one) => ({ ...one, seq: typeof one.seq })),
);
await show(
  'dead letters of a supervisor',
  async () => (await cluster.deadLetters(supervisor)).length,
);

await show('pause', () => cluster.pause(at('a')));
await show('pause again', () => cluster.pause(at('a')));
await show('pause an unknown key', () => cluster.pause(at('z')));
await show('send while paused', () => send('a', { type: 'add', item: 'queued' }));
await show('a sibling runs', () => items('ab'));
await show('retry does not end a pause', () => cluster.retry(at('a')));
await show('list paused', () => cluster.list(supervisor, { suspended: true }));
await show('overview', async () => (await cluster.overview()).suspended);
const { rev, snapshot } = await cluster.get(at('a'));
const repair = (change, revision = rev) =>
  cluster.repair(at('a'), { rev: revision, snapshot: { ...snapshot, ...change } });
await show('repair an old revision', () => repair({}, rev - 1));
await show('repair with an unknown state', () => repair({ value: 'gone' }));
await show('repair', () => repair({ context: { items: ['repaired'] } }));
await show('read while paused', async () => stateOf(await tree.read(at('a'))));
await show('resume', () => cluster.resume(at('a')));
await show('after resume', () => items('a'));
await show('resume again', () => cluster.resume(at('a')));
await show('retry', () => cluster.retry(at('b')));

bugs.isFixed = true;
await show('replay an actor', () => cluster.replay(at('a')));
await show('after replay', async () => [await items('a'), await items('ab')]);
await show('a replayed id', () => send('a', { type: 'crash' }, 'poison'));
await show('a released id', () => send('ab', { type: 'crash' }, 'poison'));
const [{ seq }] = await cluster.deadLetters(at('ab'));
await show('replay a duplicate', () => cluster.replay(seq));
await show('applied once', () => items('ab'));
await show('replay an unknown number', () => cluster.replay(999));

await show('pause a group', () => cluster.pause({ supervisor, state: 'placed' }));
await show('count paused', () => cluster.count(supervisor));
await send('c', { type: 'add', item: 'lost' });
await show('delete', () => cluster.delete(at('c')));
await show('after delete', async () => [await tree.read(at('c')), await items('c')]);
await show('resume a group', () => cluster.resume({ supervisor, suspended: true }));
await show('delete a group', () => cluster.delete({ supervisor, state: 'open' }));
await show('the rest', () => paths());
await tree.stop();
