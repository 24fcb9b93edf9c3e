/** `ready` and `mesh.stop` for durable children. */
import { describe, expect, it } from 'vitest';
import { createMachine, fromCallback } from 'xstate';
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

  it('is ready at once if its timer is due after the start timeout', async () => {
    await using world = await restoreBusy({ after: { 5_000: 'up' } });
    expect(world.children()).toEqual(['a:1', 'b:1']);
    await world.clock.advance(5_000);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'up' });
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

describe('a durable child whose record does not name a current state as ready', () => {
  const machine = (config) => createMachine({ id: 'dock', initial: 'booting', ...config });
  const booting = { on: { boot: 'up', fail: 'failed' } };
  const FLAT = { states: { booting, failed: {}, up: { on: { run: 'busy' } }, busy: {} } };
  const NESTED = {
    states: {
      booting,
      failed: {},
      up: { initial: 'idle', states: { idle: {}, warm: {} }, on: { run: 'busy.second' } },
      busy: { initial: 'first', states: { first: {}, second: {} } },
    },
  };
  const PARALLEL = {
    type: 'parallel',
    initial: undefined,
    states: {
      main: { initial: 'booting', ...FLAT },
      lamp: { initial: 'off', states: { off: { on: { light: 'on' } }, on: {} } },
    },
  };
  const HISTORY = {
    states: {
      booting: { on: { boot: 'up', fail: 'repair.last' } },
      up: {},
      repair: {
        initial: 'first',
        states: { first: {}, second: {}, last: { type: 'history', target: 'second' } },
      },
    },
  };
  const ALWAYS = { states: { ...FLAT.states, failed: { always: 'busy' } } };
  const isMainUp = (snapshot) => snapshot.matches({ main: 'up' });

  /** Runs the first child spec through the events, and begins to restore it with the second. */
  async function restore(before, events, after) {
    const journal = new MemoryJournal();
    await using first = await program(journal, [before]);
    for (const type of events) await first.tree.sendDurably('root/a', { type });

    const world = worldOn(afterCrash(journal), [after]);
    void outcomeOf((await world.begin()).started);
    return world;
  }

  // A child without `ready` writes the same record as 0.4.0 does.
  it.each([
    ['flat', 'boot run', 'a:1', FLAT, isUp],
    ['flat', 'fail', 'a:starting', FLAT, isUp],
    ['flat', 'boot run', 'a:starting', FLAT, () => false],
    ['nested', 'boot run', 'a:1', NESTED, (snapshot) => snapshot.matches('up')],
    ['parallel', 'light boot run', 'a:1', PARALLEL, isMainUp],
    ['parallel', 'light', 'a:starting', PARALLEL, isMainUp],
    ['history', 'fail', 'a:starting', HISTORY, isUp],
    ['eventless', 'fail', 'a:starting', ALWAYS, isUp],
    ['root transition', 'run', 'a:starting', { ...FLAT, on: { run: '.busy' } }, isUp],
  ])('follows the %s chart: "%s" gives %s', async (_, events, expected, config, ready) => {
    const before = durable(machine(config), 'snapshot');
    await using world = await restore(before, events.split(' '), { ...before, ...WAITS, ready });
    expect(world.children()).toEqual([expected]);
  });

  it('still waits in a state that has become unreachable, if `ready` accepts no state', async () => {
    const cutOff = machine({ states: { ...FLAT.states, up: {} } });
    const after = durable(cutOff, 'snapshot', { ...WAITS, ready: () => false });
    await using world = await restore(durable(machine(FLAT), 'snapshot'), ['boot', 'run'], after);
    expect(world.children()).toEqual(['a:starting']);
  });

  it('follows a declared rename, even if the chart has a way around the ready state', async () => {
    const dock = (name, meta) => {
      const states = { booting: { always: name }, [name]: {}, closed: {} };
      const logic = machine({ meta, states, on: { close: '.closed' } });
      return durable(logic, 'snapshot', { ready: (snapshot) => snapshot.matches(name) });
    };
    const renamed = dock('idle', { renamed: { states: { up: 'idle' } } });
    await using world = await restore(dock('up'), ['close'], renamed);
    expect(world.children()).toEqual(['a:1']);
  });

  it('names the restore as a possible cause if the start times out', async () => {
    const journal = new MemoryJournal();
    const before = durable(machine(FLAT), 'snapshot');
    await using first = await program(journal, [before]);
    await first.tree.sendDurably('root/a', { type: 'fail' });

    await using world = worldOn(afterCrash(journal), [{ ...before, ...WAITS }]);
    const failure = (await world.begin()).started.catch((error) => error);
    await world.clock.advance(1_000);
    expect((await failure).cause.hint).toContain('let `ready` accept it');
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
