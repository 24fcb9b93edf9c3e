/** A repair does not shorten the time for which a finished actor was promised to be kept. */
import { createMachine } from 'xstate';
import { keyed } from '../../../runtime/actors.ts';
import { expectEqual } from './history.ts';
import { MINUTE_MS } from './machine.ts';
import { World, type Database } from './world.ts';

const logic = createMachine({
  id: 'job',
  initial: 'running',
  output: () => 1,
  states: { running: { on: { end: 'ended' } }, ended: { type: 'final' } },
});

export async function checkRepairedActor(database: Database): Promise<void> {
  await using world = new World(database);
  const start = (keepFinishedMs: number) =>
    world.storage.start(keyed({ id: 'job', logic, keepFinishedMs }), { logger: () => {} });
  const first = await start(10 * MINUTE_MS);
  first.send('job/1', { type: 'end' });
  await world.pass(1_000);
  await world.until(first.stop());

  const tree = await start(1_000);
  const { cluster } = tree;
  const expectActors = async (when: string, actors: number): Promise<void> => {
    // A quiet SQLite tree cleans up when it is next used.
    await world.until(tree.read('job/1'));
    const [listed, counts] = await world.until(
      Promise.all([cluster.list('job'), cluster.count('job')]),
    );
    expectEqual('retention', when, [listed.length, counts.length], [actors, actors]);
  };
  try {
    await world.pass(1_000);
    await world.until(cluster.repair('job/1', await world.until(cluster.get('job/1'))));
    await world.pass(5 * MINUTE_MS);
    await expectActors('before the promised time', 1);
    await world.pass(8 * MINUTE_MS);
    await expectActors('after it', 0);
  } finally {
    await world.until(tree.stop());
  }
}
