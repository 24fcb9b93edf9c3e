/** `ready` and `mesh.stop` for durable children. */
import { describe, expect, it } from 'vitest';
import { createMachine, fromCallback, fromPromise } from 'xstate';
import { afterCrash, durable, outcomeOf, program } from '../../support/durable-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { SupervisedWorld, child, isUp, never } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const WAITS = { ready: isUp, startTimeoutMs: 1_000 };

function worldOn(journal, children) {
  const warnings = [];
  const logger = ({ level, message }) => void (level === 'warn' && warnings.push(message));
  return Object.assign(new SupervisedWorld(children, {}, { journal, logger }), { warnings });
}

describe('a durable child that is restored in a state that `ready` rejects', () => {
  const runner = (busy, initial = 'up') =>
    createMachine({
      id: 'runner',
      initial,
      states: { booting: {}, up: { on: { run: 'busy' } }, busy },
    });

  /** Stores the child in the state `busy`, and begins to start the next program. */
  async function restoreBusy(busy, ready = isUp) {
    const journal = new MemoryJournal();
    const children = [durable(runner(busy), 'snapshot', WAITS), child('b')];
    await using first = await program(journal, children);
    await first.tree.sendDurably('root/a', { type: 'run' });

    const world = worldOn(afterCrash(journal), children.with(0, { ...children[0], ready }));
    void outcomeOf((await world.begin()).started);
    return world;
  }

  it('is ready at once if it only waits for events', async () => {
    await using world = await restoreBusy({ on: { done: 'up' } });
    expect(world.children()).toEqual(['a:1', 'b:1']);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'busy' });
  });

  it('holds up its siblings while it works its way back to that state', async () => {
    await using world = await restoreBusy({ after: { 500: 'up' } });
    expect(world.children()).toEqual(['a:starting', 'b:stopped']);
    await world.clock.advance(500);
    expect(world.children()).toEqual(['a:1', 'b:1']);
    expect(world.warnings).toEqual([]);
  });

  it.each([{ invoke: { src: never } }, { on: { 'mesh.resume': { actions: () => {} } } }])(
    'keeps running after the start timeout, with a warning: %#',
    async (busy) => {
      await using world = await restoreBusy(busy);
      expect(world.children()).toEqual(['a:starting', 'b:stopped']);
      await world.clock.advance(1_000);
      expect(world.children()).toEqual(['a:1', 'b:1']);
      expect(world.warnings).toEqual([expect.stringContaining('startTimeoutMs')]);
    },
  );

  it('still waits if `ready` has another reason to reject it', async () => {
    const database = { isOpen: false };
    await using world = await restoreBusy({}, (snapshot) => isUp(snapshot) && database.isOpen);
    expect(world.children()).toEqual(['a:starting', 'b:stopped']);
  });

  it('still fails the start if it has never been ready', async () => {
    let journal = new MemoryJournal();
    for (const _ of ['fresh', 'restored']) {
      await using world = worldOn(journal, [durable(runner({}, 'booting'), 'snapshot', WAITS)]);
      const outcome = outcomeOf((await world.begin()).started);
      await world.clock.advance(1_000);
      expect(await outcome).toBe('MESH_ERR_SUPERVISOR_START_FAILED');
      journal = afterCrash(journal);
    }
  });
});

it('runs the effects of a durable child with `ready` before the next child starts', async () => {
  const opened = [];
  const opener = (id) =>
    createMachine({
      id,
      initial: 'up',
      states: { up: { invoke: { src: fromCallback(() => void opened.push(id)) } } },
    });
  const children = [
    durable(opener('database'), 'snapshot', WAITS),
    child('worker', { logic: opener('worker') }),
  ];

  const journal = new MemoryJournal();
  await using first = await program(journal, children, {}, { strategy: 'rest_for_one' });
  await first.tree.kill('root/a');
  await settle();
  await using _next = await program(afterCrash(journal), children);

  expect(opened).toEqual(['database', 'worker', 'database', 'worker', 'database', 'worker']);
});

describe('a durable child that handles mesh.stop', () => {
  const stay = { 'mesh.stop': { actions: () => {} } };
  const notify = { target: 'closed', actions: () => {} };
  const cases = {
    'a promise from before the stop': [
      (src) => ({ on: stay, invoke: { src, onDone: 'closed' } }),
      1,
    ],
    'a timer from before the stop, which has an effect': [
      () => ({ on: stay, after: { 100: notify } }),
      1,
    ],
    'a timer without effects': [() => ({ on: stay, after: { 100: 'closed' } }), 0],
    'a promise that the stop has started': [() => ({ on: { 'mesh.stop': 'closing' } }), 0],
  };

  it.each(Object.keys(cases))('warns only of work that a restore repeats: %s', async (name) => {
    const [openWith, count] = cases[name];
    const work = Promise.withResolvers();
    const src = fromPromise(() => work.promise);
    const logic = createMachine({
      initial: 'open',
      states: {
        open: openWith(src),
        closing: { invoke: { src, onDone: notify } },
        closed: { type: 'final' },
      },
    });
    await using world = worldOn(new MemoryJournal(), [durable(logic)]);
    await world.begin();

    const stopped = world.tree.stop();
    await settle();
    work.resolve();
    await world.clock.advance(100);
    await stopped;

    expect(world.told('shutdown', 'shutdown_error')).toEqual(['shutdown a']);
    expect(world.warnings).toEqual(Array(count).fill(expect.stringContaining('mesh.stop')));
  });
});
