// Prints the fingerprint that is stored with an actor, by which a later release knows that its machine is unchanged.
import { openJournal, startTree } from 'mycelium-mesh';
import { MACHINES } from './machines.mjs';

const names = Object.keys(MACHINES);
const children = names.map((name, at) => ({
  id: `m${at}`,
  logic: MACHINES[name],
  resume: 'snapshot',
}));
const tree = await startTree(
  { id: 'all', type: 'supervisor', children },
  { journal: 'all.sqlite' },
);
for (const { id } of children)
  await tree.sendDurably(`all/${id}`, { type: 'save' }, { id: 'save' });
await tree.stop();

const journal = openJournal({ path: 'all.sqlite', clock: { now: Date.now } });
for (const [at, name] of names.entries())
  console.log(JSON.stringify([name, JSON.parse(journal.load(`all/m${at}`).record).release]));
journal.close();
