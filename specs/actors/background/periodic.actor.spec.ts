import { describe, expect, it } from 'vitest';
import { fromPromise } from 'xstate';
import { periodic, type PeriodicTask } from '../../../actors/background/periodic.actor.ts';
import { periodicMachine } from '../../../machines/background/periodic.machine.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';
import { periodicModel } from '../../../runtime/built-in-machines/models/periodic-model.ts';
import { SupervisedWorld } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';
import { lastRunOf } from '../../../machines/kernel/last-run.ts';

modelWalk(periodicMachine, {
  models: [periodicModel],
  bind: (gates) => {
    let trigger;
    const { logic } = periodic(
      { now: () => 7 },
      {
        id: 'task',
        everyMs: 2_000,
        // An aborted run settles at once, so that the next walk does not wait for it.
        run: (signal) => gates.wait('runTask', signal).then(() => undefined),
        watch: (given) => void (trigger = given),
      },
    );
    const awaitTask = fromPromise(({ signal }) => gates.wait('awaitTask', signal));
    return { logic: logic.provide({ actors: { awaitTask } }), facts: { run: () => trigger() } };
  },
});

/** A tree with one task, and the time of each of its runs since the start. */
async function worldWith(task: Partial<PeriodicTask>) {
  const world = await SupervisedWorld.up([], { intensity: 100 });
  const startMs = world.clock.now();
  const runs: number[] = [];
  const run = (signal) => (runs.push(world.clock.now() - startMs), task.run?.(signal));
  await world.tree.startChild(
    'root',
    periodic(world.clock, { id: 'task', everyMs: 100, ...task, run }),
  );
  return Object.assign(world, { runs, startMs });
}

describe('periodic', () => {
  it('runs after the initial delay, and then at its interval or at the time that a run requests', async () => {
    const delays = [undefined, 7];
    await using world = await worldWith({ firstDelayMs: 30, run: () => delays.shift() });
    await world.clock.advance(240);
    expect(world.runs).toEqual([30, 130, 137, 237]);
    expect(lastRunOf(world.tree.snapshotOf('root/task'))).toBe(world.startMs + 237);
  });

  it('is restarted after a failed run, without repeating the initial delay', async () => {
    const run = () => Promise.reject(new Error('The disk is full.'));
    await using world = await worldWith({ firstDelayMs: 60_000, run });
    await world.clock.advance(63_000);
    expect(world.runs).toHaveLength(3);
    expect(world.tree.describe().children).toMatchObject([
      { lastError: { message: 'The disk is full.' } },
    ]);
  });

  it('aborts a run that times out, and starts the next one only after it has settled', async () => {
    const stuck = Promise.withResolvers<void>();
    const signals: AbortSignal[] = [];
    const run = (signal) => (signals.push(signal) === 1 ? stuck.promise : undefined);
    await using world = await worldWith({ timeoutMs: 5_000, run });
    await world.clock.advance(8_000);
    expect(world.told('crash', 'restart')).toEqual(['crash task', 'restart task']);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
    stuck.resolve();
    await settle();
    expect(world.runs).toEqual([0, 8_000]);
  });

  it('aborts the run on shutdown, and stops once the run has settled', async () => {
    const running = Promise.withResolvers<void>();
    let signal;
    await using world = await worldWith({ run: (given) => ((signal = given), running.promise) });
    await world.clock.advance(1);
    void world.tree.terminateChild('root', 'task');
    await settle();
    expect([signal.aborted, world.told('shutdown')]).toEqual([true, []]);
    running.resolve();
    await settle();
    expect(world.told('shutdown')).toEqual(['shutdown task']);
  });
});
