import { startTree } from 'mycelium-actors';
import { setup } from 'xstate';

type JobEvent = { type: 'print'; page: string };

/** A printer that breaks on a bad page. */
const printerMachine = setup({
  types: {} as { events: JobEvent },
  actions: {
    print: (_, { page }: { page: string }) => {
      if (page === 'crumpled') throw new Error('Paper jam.');
      console.log(`printed ${page}`);
    },
  },
}).createMachine({
  id: 'printer',
  on: { print: { actions: { type: 'print', params: ({ event }) => event } } },
});

// The pool creates its children from the template, and each has its own restart limit.
const tree = await startTree({
  id: 'printers',
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  maxChildren: 3,
  children: [
    {
      id: 'printer',
      logic: printerMachine,
      backoff: { minMs: 20, jitter: 0 },
    },
  ],
});
tree.onReport((report) => {
  if (report.type === 'backoff') console.log(`${report.path} failed, back in ${report.delayMs} ms`);
});

for (const id of ['north', 'south', 'west', 'east']) {
  const started = await tree.startChild('printers', { id });
  if (!started.ok) console.log(`${id} not started: ${started.reason}`);
}

const repaired = (path: `printers/${string}`): Promise<void> =>
  new Promise((resolve) => {
    tree.watch(path, (event) => {
      if (event.type === 'up' && event.incarnation === 2) resolve();
    });
  });
const repairs = [repaired('printers/north'), repaired('printers/south')];

tree.send('printers/north', { type: 'print', page: 'crumpled' });
tree.send('printers/north', { type: 'print', page: 'one' });
tree.send('printers/south', { type: 'print', page: 'crumpled' });
tree.send('printers/west', { type: 'print', page: 'two' });
await Promise.all(repairs);
await tree.stop();
