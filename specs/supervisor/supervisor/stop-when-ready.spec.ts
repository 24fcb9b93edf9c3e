/** A parent handles its queued exits as soon as its last child is ready, which can stop that child again. */
import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { createTree } from '../../../supervisor/index.ts';
import { until } from '../../support/until.ts';

const SERVER = 'app/web/server';
const server = createMachine({
  initial: 'opening',
  on: { 'mesh.stop': '.closed' },
  states: { opening: { on: { opened: 'open' } }, open: {}, closed: { type: 'final' } },
});

const treeOf = (flags) =>
  createTree(
    {
      id: 'app',
      type: 'supervisor',
      intensity: 5,
      ...flags,
      children: [
        { id: 'database', logic: createMachine({}) },
        {
          id: 'web',
          type: 'supervisor',
          children: [{ id: 'server', logic: server, ready: ({ value }) => value === 'open' }],
        },
      ],
    },
    { clock: systemClock, random: systemRandom },
  );

const whenOpening = (tree) => until(() => tree.snapshotOf(SERVER)?.value === 'opening');

async function openServer(tree) {
  await whenOpening(tree);
  tree.send(SERVER, { type: 'opened' });
  await until(() => tree.whichChildren('app').every(({ status }) => status === 'running'));
}

/** Starts the tree, and kills the database a second time while the first restart waits for the server. */
async function crashTwice(tree) {
  await Promise.all([tree.start(), openServer(tree)]);
  await tree.kill('app/database');
  await whenOpening(tree);
  await tree.kill('app/database');
  tree.send(SERVER, { type: 'opened' });
}

it.each(['rest_for_one', 'one_for_all'])(
  'restarts a %s group again after a crash during its restart',
  async (strategy) => {
    const tree = treeOf({ strategy });
    await crashTwice(tree);

    await until(() => tree.whichChildren('app')[1].incarnation === 3, 'the second restart');
    await openServer(tree);
    expect(tree.whichChildren('app')).toMatchObject([
      { id: 'database', status: 'running', incarnation: 3 },
      { id: 'web', status: 'running', incarnation: 3 },
    ]);
    await tree.stop();
  },
);

it('escalates if a crash during a restart exceeds the intensity', async () => {
  const tree = treeOf({ strategy: 'rest_for_one', intensity: 1, periodMs: 600_000 });
  const events = [];
  tree.watch('app', ({ type }) => events.push(type));
  await crashTwice(tree);

  await until(() => events.length === 2, 'the escalation');
  expect(events).toEqual(['up', 'down']);
});
