import { assign, createMachine, fromPromise, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { SupervisedWorld, child, typesOf } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const valueOf = ({ tree }: SupervisedWorld): unknown =>
  (tree.snapshotOf('root/a') as { value?: unknown } | undefined)?.value;

/** Its words are those that a supervisor could be tempted to use. */
const playerMachine = createMachine({
  id: 'player',
  initial: 'playing',
  states: {
    playing: { on: { pause: 'paused', stop: 'silent' } },
    paused: { on: { resume: 'playing', '*': 'confused' } },
    silent: {},
    confused: {},
  },
});

/** Notes what its wildcards get; both commands are named further out. */
const greedyMachine = setup({
  types: typesOf<{ context: { seen: string[] } }>(),
  actions: {
    note: assign({ seen: ({ context, event }) => [...context.seen, event.type] }),
  },
}).createMachine({
  id: 'greedy',
  context: { seen: [] },
  initial: 'inner',
  on: { 'mesh.stop': '.ended', 'mesh.resume': { actions: 'note' } },
  states: {
    inner: { initial: 'innermost', states: { innermost: { on: { '*': { actions: 'note' } } } } },
    ended: { type: 'final' },
  },
});

describe.each([true, false])('supervisor commands (plans: %s)', (plans) => {
  it('do not collide with the event names of a user’s machine', async () => {
    const journal = new MemoryJournal();
    const spec = child('a', { logic: playerMachine, resume: 'snapshot' });
    const first = await SupervisedWorld.up([spec], {}, { journal, plans });
    await first.notify('a', 'pause');
    const stopped = first.tree.stop();
    expect(first.clock.pending).toBe(0);
    await stopped;
    await using second = await SupervisedWorld.up([spec], {}, { journal, plans });
    await settle();
    expect(valueOf(second)).toBe('paused');
  });

  it('reach the state that handles them, despite wildcards in inner states', async () => {
    const journal = new MemoryJournal();
    const spec = child('a', { logic: greedyMachine, resume: 'snapshot' });
    const first = await SupervisedWorld.up([spec], {}, { journal, plans });
    await first.notify('a', 'hello');
    await first.tree.stop();
    expect(first.told()).toEqual(['shutdown a']);
    await using second = await SupervisedWorld.up([spec], {}, { journal, plans });
    await second.notify('a', 'again');
    expect(second.tree.snapshotOf('root/a')).toMatchObject({
      context: { seen: ['hello', 'mesh.resume', 'again'] },
    });
  });

  it('leave the machine unchanged for use with plain XState', async () => {
    await using world = await SupervisedWorld.up([child('a', { logic: greedyMachine })]);
    await world.tree.stop();
    const { innermost } = greedyMachine.root.states['inner']?.states ?? {};
    expect(Object.hasOwn(innermost ?? { next: 0 }, 'next')).toBe(false);
  });
});

describe('the failure of an invoked actor', () => {
  it('reaches onError in an outer state, despite a wildcard in an inner state', async () => {
    const logic = setup({
      actors: { fail: fromPromise(() => Promise.reject(new Error('inner'))) },
    }).createMachine({
      initial: 'working',
      states: {
        working: {
          invoke: { src: 'fail', onError: 'handled' },
          initial: 'watching',
          states: { watching: { on: { '*': {} } } },
        },
        handled: {},
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic })]);
    await settle();
    expect([valueOf(world), world.told()]).toEqual(['handled', []]);
  });
});

describe('children of simple_one_for_one without an id', () => {
  it('never get a generated id that the user has given to another child', async () => {
    await using world = await SupervisedWorld.up([child('job')], {
      strategy: 'simple_one_for_one',
    });
    for (const given of [{ id: 'job-2' }, {}, {}])
      expect(await world.tree.startChild('root', given)).toMatchObject({ ok: true });
    expect(new Set(world.children()).size).toBe(3);
  });
});

describe('a machine that handles plain `stop` and `resume` events', () => {
  let saves = 0;
  const savingMachine = setup({
    types: typesOf<{ context: { seen: string[] } }>(),
    actions: { note: assign({ seen: ({ context, event }) => [...context.seen, event.type] }) },
  }).createMachine({
    context: { seen: [] },
    initial: 'open',
    on: { resume: { actions: 'note' }, hello: {} },
    states: {
      open: { on: { stop: 'saved' } },
      saved: { type: 'final', entry: () => void saves++ },
    },
  });

  it('receives neither from its supervisor', async () => {
    const journal = new MemoryJournal();
    const spec = child('a', { logic: savingMachine, resume: 'snapshot' });
    const world = await SupervisedWorld.up([spec], {}, { journal });
    await world.notify('a', 'hello');
    const next = await SupervisedWorld.up([spec], {}, { journal });
    await settle();
    expect(next.tree.snapshotOf('root/a').context.seen).toEqual([]);
    await next.tree.stop();
    expect(saves).toBe(0);
  });

  it('does not start with the removed option `legacyStopAndResume`, even without a logger', async () => {
    const options = { legacyStopAndResume: true, logger: undefined };
    const start = async () =>
      SupervisedWorld.up([child('a', { logic: savingMachine })], {}, options);
    await expect(start()).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { field: 'legacyStopAndResume' },
    });
  });
});
