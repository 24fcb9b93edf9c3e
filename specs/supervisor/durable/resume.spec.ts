import { assign, createMachine, fromCallback, setup, toPromise, type Snapshot } from 'xstate';
import { describe, expect, it } from 'vitest';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { SupervisedWorld, child, typesOf } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const counter = setup({
  types: typesOf<{
    context: { count: number; resumed: number };
    events: { type: 'count' | 'crash' | 'finish' | 'mesh.resume' };
  }>(),
  actions: {
    crash: () => {
      throw new Error('on request');
    },
  },
}).createMachine({
  id: 'counter',
  context: { count: 0, resumed: 0 },
  initial: 'up',
  on: {
    count: { actions: assign({ count: ({ context }) => context.count + 1 }) },
    'mesh.resume': { actions: assign({ resumed: ({ context }) => context.resumed + 1 }) },
    crash: { actions: 'crash' },
    finish: '.finished',
  },
  states: { up: {}, finished: { type: 'final' } },
});

const spec = child('a', { logic: counter, resume: 'snapshot', restart: 'transient' });
const contextOf = (world: SupervisedWorld): unknown =>
  (world.tree.snapshotOf('root/a') as { context?: unknown } | undefined)?.context;

describe('resume: snapshot', () => {
  it('resumes from the last snapshot after a crash, and notifies the machine', async () => {
    await using world = await SupervisedWorld.up([spec], {}, { journal: new MemoryJournal() });
    for (const type of ['count', 'count', 'crash', 'count']) await world.notify('a', type);
    expect(contextOf(world)).toEqual({ count: 3, resumed: 1 });
  });

  it('resumes in a new tree, as after a process restart', async () => {
    const journal = new MemoryJournal();
    await using first = await SupervisedWorld.up([spec], {}, { journal });
    await first.notify('a', 'count');
    await using second = await SupervisedWorld.up([spec], {}, { journal });
    await second.notify('a', 'count');
    expect(contextOf(second)).toEqual({ count: 2, resumed: 1 });
  });

  it('resumes after a graceful stop, even if the machine handles the stop command', async () => {
    const journal = new MemoryJournal();
    const first = await SupervisedWorld.up([child('a', { resume: 'snapshot' })], {}, { journal });
    await first.notify('a', 'count');
    await first[Symbol.asyncDispose]();
    await using second = await SupervisedWorld.up(
      [child('a', { resume: 'snapshot' })],
      {},
      { journal },
    );
    expect(contextOf(second)).toMatchObject({ count: 1 });
    expect(second.tree.snapshotOf('root/a')).toMatchObject({ value: 'up' });
  });

  it('has no snapshot to resume from once the child has finished or was deleted', async () => {
    const journal = new MemoryJournal();
    await using world = await SupervisedWorld.up([spec], {}, { journal });
    await world.notify('a', 'finish');
    expect(journal.recordOf('root/a')).toMatchObject({ snapshot: { status: 'done' } });
    await world.tree.restartChild('root', 'a');
    await settle();
    expect(journal.recordOf('root/a')).toMatchObject({ machine: 'counter' });
    await world.tree.terminateChild('root', 'a');
    await world.tree.deleteChild('root', 'a');
    expect(journal.load('root/a')).toBeUndefined();
  });

  it.each([
    ['transient', 'a:stopped'],
    ['permanent', 'a:1'],
  ] as const)(
    'restarts a finished child in the next process only if it is permanent (%s)',
    async (restart, to) => {
      const journal = new MemoryJournal();
      const first = await SupervisedWorld.up([spec], {}, { journal });
      await first.notify('a', 'finish');
      await first.tree.stop();
      await using second = await SupervisedWorld.up([{ ...spec, restart }], {}, { journal });
      expect(second.children()).toEqual([to]);
      const again = await second.tree.restartChild('root', 'a');
      expect(again).toMatchObject(restart === 'transient' ? { ok: true } : { reason: 'running' });
    },
  );

  it('after a process restart, a finished machine shows its result', async () => {
    const shown = { status: 'done', value: 'finished', output: { sum: 7 } };
    const ending = createMachine({
      id: 'ending',
      context: {},
      initial: 'up',
      output: shown.output,
      states: { up: { on: { finish: 'finished' } }, finished: { type: 'final' } },
    });
    const journal = new MemoryJournal();
    const children = [child('a', { logic: ending, resume: 'snapshot', restart: 'transient' })];
    const first = await SupervisedWorld.up(children, {}, { journal });
    await first.notify('a', 'finish');
    await first.tree.stop();
    await using second = await SupervisedWorld.up(children, {}, { journal });
    expect(second.children()).toEqual(['a:stopped']);
    expect(second.tree.snapshotOf('root/a')).toMatchObject(shown);
    await expect(toPromise(second.tree.actor('root/a'))).resolves.toEqual(shown.output);
  });

  it('shuts down the supervisor even if the process was killed just after the child finished', async () => {
    const journal = new MemoryJournal();
    const first = await SupervisedWorld.up([spec], {}, { journal });
    await first.notify('a', 'finish');
    await using second = new SupervisedWorld(
      [{ ...spec, significant: true }, child('b')],
      { autoShutdown: 'any_significant' },
      { journal: new MemoryJournal(journal.image()) },
    );
    await second.tree.start();
    await settle();
    expect(second.tree.describe().status).toBe('stopped');
    await second.tree.ended;
    await first[Symbol.asyncDispose]();
  });

  it('starts all effects of a step before handling the events that they send back', async () => {
    const started: string[] = [];
    const eager = setup({
      types: typesOf<{ events: { type: 'count' | 'answer' } }>(),
      actors: {
        echo: fromCallback(({ sendBack }) => sendBack({ type: 'answer' })),
        other: fromCallback(() => void started.push('other')),
      },
    }).createMachine({
      id: 'eager',
      initial: 'idle',
      states: {
        idle: { on: { count: 'asking' } },
        asking: { invoke: [{ src: 'echo' }, { src: 'other' }], on: { answer: 'answered' } },
        answered: {},
      },
    });
    const children = [child('a', { logic: eager, resume: 'snapshot' })];
    await using world = await SupervisedWorld.up(children, {}, { journal: new MemoryJournal() });
    await world.notify('a', 'count');
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'answered' });
    expect(started).toEqual(['other']);
  });

  it('discards an incompatible snapshot if configured to start fresh', async () => {
    const journal = new MemoryJournal();
    journal.forge(
      'root/a',
      JSON.stringify({
        format: 1,
        machine: 'counter',
        savedAtMs: 0,
        snapshot: { value: 'no such state', status: 'active' },
      }),
    );
    const resume = { from: 'snapshot', onMisfit: 'fresh' } as const;
    await using world = new SupervisedWorld([{ ...spec, resume }], {}, { journal });
    await world.tree.start();
    expect(world.told()).toEqual(['quarantine a', 'start a']);
    expect(contextOf(world)).toEqual({ count: 0, resumed: 0 });
    expect(journal.quarantined()).toMatchObject([
      { path: 'root/a', code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED' },
    ]);
  });

  it('quarantines a snapshot after the child fails to become ready `failuresMax` times', async () => {
    const journal = new MemoryJournal();
    await using first = await SupervisedWorld.up([spec], {}, { journal });
    await first.notify('a', 'count');
    const ready = (snapshot: Snapshot<unknown>) =>
      (snapshot as unknown as { context: { count: number } }).context.count === 0;
    const slow = {
      ...spec,
      ready,
      startTimeoutMs: 100,
      resume: { from: 'snapshot', failuresMax: 3 },
    };
    await using world = await SupervisedWorld.up([], {}, { journal });
    for (let attempt = 0; attempt < 3; attempt++) {
      const start = world.tree.startChild('root', slow);
      await world.clock.advance(100);
      expect(await start).toMatchObject({ reason: 'start_error' });
    }
    expect(await world.tree.startChild('root', slow)).toMatchObject({ ok: true });
    expect(world.told('quarantine')).toEqual(['quarantine a']);
  });

  it('starts fresh without a journal, and with resume: fresh', async () => {
    const journal = new MemoryJournal();
    await using world = await SupervisedWorld.up([spec]);
    for (const type of ['count', 'crash']) await world.notify('a', type);
    expect(contextOf(world)).toEqual({ count: 0, resumed: 0 });
    const fresh = { ...spec, resume: 'fresh' } as const;
    await using other = await SupervisedWorld.up([fresh], {}, { journal });
    await other.notify('a', 'count');
    expect(journal.commits).toBe(0);
  });
});
