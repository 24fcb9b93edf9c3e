// Supervision, as a test with `startTestTree` and `createProbe` sees it.
import { createProbe, startTestTree } from 'mycelium-mesh/testing';
import { order, stateOf } from './lib/shop.mjs';
import { show } from './lib/show.mjs';

const child = (id, more) => ({ id, logic: order, ...more });
const start = (flags, ...children) =>
  startTestTree({ id: 'shop', type: 'supervisor', ...flags, children });
const crash = (tree, path) => (tree.send(path, { type: 'crash' }), tree.settle());
const reports = (tree) => tree.reports.map(({ type, path }) => `${type} ${path}`);
const states = (tree) => tree.whichChildren('shop').map(({ id, status }) => `${id} ${status}`);

for (const strategy of ['one_for_one', 'one_for_all', 'rest_for_one']) {
  await using tree = await start({ strategy }, child('a'), child('b'), child('c'));
  for (const id of 'abc') tree.send(`shop/${id}`, { type: 'add', item: id });
  await tree.settle();
  await crash(tree, 'shop/b');
  const items = ['a', 'b', 'c'].map((id) => tree.snapshotOf(`shop/${id}`).context.items);
  await show(strategy, [reports(tree), items]);
}

for (const restart of [undefined, 'permanent', 'transient', 'temporary']) {
  const children = ['ends', 'crashes'].map((id) => child(id, restart && { restart }));
  await using tree = await start({ intensity: 5 }, ...children);
  tree.send('shop/ends', { type: 'close' });
  await tree.settle();
  await crash(tree, 'shop/crashes');
  await show(`restart: ${restart}`, [states(tree), tree.countChildren('shop')]);
}

for (const afterMs of [4_999, 5_001]) {
  await using tree = await start({}, child('a'));
  await crash(tree, 'shop/a');
  await tree.advance(afterMs);
  await crash(tree, 'shop/a');
  await show(`two crashes in ${afterMs} ms`, reports(tree));
}

const probe = createProbe();
await using tree = await start({}, child('a'), { id: 'probe', logic: probe.logic });
tree.send('shop/a', { type: 'forward', to: 'shop/probe' });
await show('expect', () => probe.expect('add'));
await show('expectNothing', () => probe.expectNothing());
await show('expect a missing event', () =>
  probe.expect('add').then(
    () => 'passes',
    () => 'fails',
  ),
);
await show('ask', () => tree.ask('shop/a', { type: 'list' }));
await show('ask nobody', () => tree.ask('shop/b', { type: 'list' }));
await show('send to nobody', () => tree.send('shop/b', { type: 'list' }));
await show('dead letters', () =>
  tree.deadLetters.recent().map(({ path, reason }) => [path, reason]),
);
let answer = 'waiting';
tree.ask('shop/a', { type: 'unanswered' }).catch(({ code }) => (answer = code));
await tree.advance(4_999);
await show('ask before its timeout', answer);
await tree.advance(1);
await show('ask at its timeout', answer);
tree.send('shop/a', { type: 'place' });
await tree.advance(3_599_999);
await show('before a timer', stateOf(tree.snapshotOf('shop/a')));
await tree.advance(1);
await show('at a timer', stateOf(tree.snapshotOf('shop/a')));
await show('startChild', () => tree.startChild('shop', child('b')));
await show('startChild twice', () => tree.startChild('shop', child('b')));
await show('deleteChild while it runs', () => tree.deleteChild('shop', 'b'));
await show('restartChild while it runs', () => tree.restartChild('shop', 'b'));
await show('terminateChild', () => tree.terminateChild('shop', 'b'));
await show('startChild when stopped', () => tree.startChild('shop', child('b')));
await show('whichChildren', () => tree.whichChildren('shop'));
await show('deleteChild', () => tree.deleteChild('shop', 'b'));
await show('restartChild when deleted', () => tree.restartChild('shop', 'b'));
await show('two children with one id', () => start({}, child('a'), child('a')));
await show('an unknown strategy', () => start({ strategy: 'all' }, child('a')));
