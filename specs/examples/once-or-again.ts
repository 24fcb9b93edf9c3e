import { spawnSync } from 'node:child_process';
import { startTree } from 'mycelium-actors';
import { fromPromise, setup, toPromise } from 'xstate';

const [, program = '', run] = process.argv;

const parcelMachine = setup({
  actions: {
    // The first run dies after the commit, before any other effect.
    die: () => process.kill(process.pid, 'SIGKILL'),
    ringBell: () => console.log('bell rung'),
    showSign: () => console.log('sign shown'),
  },
  actors: { ship: fromPromise(async () => console.log('parcel shipped')) },
}).createMachine({
  id: 'parcel',
  initial: 'shipping',
  states: {
    shipping: {
      entry: ['die', 'ringBell', 'showSign'], // At most once: the bell never rings.
      on: { 'mesh.resume': { actions: 'showSign' } }, // Runs again after each restore.
      invoke: { src: 'ship', onDone: 'shipped' }, // Runs again until its result is committed.
    },
    shipped: { type: 'final' },
  },
});

if (run === undefined) spawnSync(process.execPath, [program, 'first'], { stdio: 'inherit' });
const tree = await startTree(
  {
    id: 'post',
    type: 'supervisor',
    children: [{ id: 'parcel', logic: parcelMachine, resume: 'snapshot' }],
  },
  { journal: 'post.sqlite' },
);
// The journal remembers that the parcel was shipped. To see the output again, delete post.sqlite*.
await toPromise(tree.actor('post/parcel'));
await tree.stop();
