import { describe, expect, it, onTestFinished } from 'vitest';
import { createMachine } from 'xstate';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { WARNINGS_MAX } from '../../../supervisor/delivery/warnings.ts';
import { keyed } from '../../../supervisor/index.ts';
import {
  ignoredEventsSuite,
  sessionMachine as logic,
} from '../../compliance/ignored-events.suite.ts';
import { scratch } from '../../support/scratch.ts';

const parent = createMachine(
  { invoke: { id: 'inner', src: 'inner' }, on: { create: {} } },
  { actors: { inner: logic } },
);
const spec = {
  id: 'app',
  children: [
    { id: 'durable', logic, resume: 'snapshot' },
    { id: 'sender', logic, resume: 'snapshot' },
    keyed({ id: 'keyed', logic }),
    keyed({ id: 'parent', logic: parent }),
  ],
};

async function start(options) {
  const lines = [];
  const tree = await startTestTree(spec, {
    logger: ({ message }) => lines.push(message),
    ...options,
  });
  await tree.sendDurably('app/parent/1', { type: 'create' });
  const counted = async () =>
    /^mesh_tree_ignored_events_total (\d+)$/m.exec(await tree.metrics())[1];
  return Object.assign(tree, { lines, counted });
}

describe.each(['app/durable', 'app/keyed/1', 'app/parent/1//inner'])(
  'a stored event for %s',
  (path) => {
    it.each([true, false])(
      'is logged once and counted if it is ignored (plans: %s)',
      async (plans) => {
        await using tree = await start({ plans });
        for (const id of ['a', 'a', 'b'])
          await tree.sendDurably(path, { type: 'captured' }, { id });
        await tree.sendDurably('app/sender', { type: 'tell', to: path });
        await tree.advance(1000);

        expect(tree.lines).toEqual([
          expect.stringContaining('event captured in the state charging'),
        ]);
        expect(await tree.counted()).toBe('3');
      },
    );

    it('leaves no trace if a transition takes it, even an empty one', async () => {
      await using tree = await start();
      for (const type of ['count', 'notify', 'ping', 'end', 'captured'])
        await tree.sendDurably(path, { type });
      await tree.advance(1000);
      expect([tree.lines, await tree.counted()]).toEqual([[], '0']);
    });
  },
);

it('logs ignored events at a limited rate, and counts all', async () => {
  await using tree = await start();
  for (let at = 0; at < 100; at++) tree.send(`app/keyed/${at}`, { type: `unknown${at}` });
  await tree.advance(1000);
  expect([tree.lines.length, await tree.counted()]).toEqual([WARNINGS_MAX, '100']);
});

describe('in SQLite', () => {
  let folder;
  ignoredEventsSuite('session/1', async () => {
    if (!folder) {
      folder = scratch();
      onTestFinished(() => (folder[Symbol.dispose](), (folder = undefined)));
    }
    const journal = `${folder.path}/journal.sqlite`;
    const tree = await startTree(keyed({ id: 'session', logic }), { journal, logger: () => {} });
    onTestFinished(() => tree.stop());
    return tree;
  });
});
