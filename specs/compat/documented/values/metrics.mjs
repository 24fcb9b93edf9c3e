// The names, types, labels and values of the metrics of keyed actors.
import { openJournal } from 'mycelium-mesh';
import { startTestTree } from 'mycelium-mesh/testing';
import { at, shop } from './lib/shop.mjs';
import { show } from './lib/show.mjs';

/** Returns each metric with its type and its samples. */
async function metricsOf(tree) {
  const lines = (await tree.metrics()).trim().split('\n');
  const samples = lines.filter((line) => !line.startsWith('#')).map((line) => line.split(' '));
  const types = lines.filter((line) => line.startsWith('# TYPE')).map((line) => line.split(' '));
  return Object.fromEntries(
    types.map(([, , name, type]) => {
      const own = new RegExp(`^${name}(_bucket|_sum|_count)?({|$)`);
      const found = samples.filter(([series]) => own.test(series));
      const values = found.map(([series, value]) => [series.slice(name.length) || 'value', +value]);
      return [name, { type, series: found.length, ...Object.fromEntries(values) }];
    }),
  );
}

async function showGauges(label, tree) {
  const { mesh_keyed_commit_seconds: _, ...others } = await metricsOf(tree);
  await show(label, others);
}

await using tree = await startTestTree(shop());
await tree.settle();
await showGauges('no actors', tree);
for (const key of ['a', 'b', 'c']) tree.send(at(key), { type: 'add', item: key });
tree.send(at('d'), { type: 'place' });
tree.send(at('e'), { type: 'close' });
tree.send(at('c'), { type: 'crash' });
await tree.advance(120_000);
await showGauges('sleeping and finished actors, and a dead letter', tree);

const paused = Promise.all(['a', 'd'].map((key) => tree.cluster.pause(at(key))));
await tree.advance(5_000);
await paused;
for (const item of [1, 2]) tree.send(at('a'), { type: 'add', item });
tree.send('shop/nobody', { type: 'add' });
await tree.settle();
await tree.advance(7_200_000);
await showGauges('two paused actors with two messages and an overdue timer', tree);

const { type, series: _, ...commits } = (await metricsOf(tree)).mesh_keyed_commit_seconds;
// On a virtual clock, every commit takes no time and so counts in every bucket.
const shares = Object.entries(commits).map(([series, value]) => [series, value / commits._count]);
await show('commit times', { type, ...Object.fromEntries(shares) });

// No process runs the slot that a newer version has written to.
const journal = openJournal({ path: 'shop.sqlite', clock: { now: Date.now } });
const newer = await startTestTree(shop({ resume: { from: 'snapshot', version: '2' } }), {
  journal,
});
newer.send(at('late'), { type: 'place' });
await newer.settle();
await newer.stop();
const older = await startTestTree(shop(), { journal });
older.send(at('late'), { type: 'add', item: 1 });
await older.settle();
await older.advance(3_690_000);
await showGauges('a slot without an owner', older);
await older.stop();
journal.close();

await using plain = await startTestTree({ id: 'plain', type: 'supervisor', children: [] });
await show('a tree without keyed actors', () => metricsOf(plain));
