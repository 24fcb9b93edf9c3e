import { describe, expect, it } from 'vitest';
import { assign, fromCallback, fromObservable, fromPromise, spawnChild, toPromise } from 'xstate';
import { afterCrash, contextOf, durable, program } from '../../support/durable-world.ts';
import { ACTOR, log, machineOf, releases } from '../../support/durable/family.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { runIn } from '../../support/plans/tree-run.ts';

const RESTORED = ['durable, restored', 'keyed, restored'] as const;
const GO = { type: 'go' };

const WORK = {
  promise: fromPromise(() => new Promise(() => {})),
  callback: fromCallback(() => {}),
  observable: fromObservable(() => ({ subscribe: () => ({ unsubscribe() {} }) })),
};

const watching = (job) =>
  machineOf({ invoke: { id: 'job', src: 'job', onSnapshot: { actions: log('seen') } } }, { job });

describe('the first snapshot of a child', () => {
  it.each(Object.keys(WORK))('is not repeated when the %s is restored', async (kind) => {
    const logic = watching(WORK[kind]);
    const expected = await runIn('createActor', logic, [GO, GO]);
    expect(await runIn('durable, restored', logic, [GO, GO])).toEqual(expected);
  });

  it('arrives once, whichever commit is the last before a crash', async () => {
    const children = [durable(watching(WORK.promise))];
    const journal = new MemoryJournal();
    const disks: MemoryJournal[] = [];
    journal.onCommit = (moment) => void (moment === 'after' && disks.push(afterCrash(journal)));
    await using _ = await program(journal, children);
    expect(disks.length).toBeGreaterThan(1);

    for (const disk of disks) {
      await using next = await program(disk, children);
      expect(contextOf(next)).toEqual({ log: ['seen'] });
      expect(next.tree.snapshotOf('root/a').children.job.getSnapshot()).toEqual({
        status: 'active',
      });
    }
  });

  it('is not repeated for a sibling that starts first and subscribes', async () => {
    const watcher = fromCallback(({ system, sendBack }) => {
      return system.get('job')?.subscribe(() => sendBack({ type: 'changed' })).unsubscribe;
    });
    const invoke = [{ src: 'watcher' }, { src: 'job', systemId: 'job' }];
    const logic = machineOf(
      { invoke, on: { changed: { actions: log() } } },
      { watcher, job: WORK.callback },
    );
    const expected = await runIn('createActor', logic, [GO, GO]);
    expect(await runIn('durable, restored', logic, [GO, GO])).toEqual(expected);
  });

  it('leaves no trace in what `read` returns', async () => {
    await using app = releases('keyed');
    await app.start(watching(WORK.observable));
    await app.send(ACTOR, 'go');
    const { children } = await app.tree.read(ACTOR);
    expect(children.job.getSnapshot()).toEqual({ status: 'active' });
  });

  it('is not recorded without `onSnapshot`', async () => {
    const journal = new MemoryJournal();
    const logic = machineOf({ invoke: { src: 'promise' } }, WORK);
    await using world = await program(journal, [durable(logic)]);
    await world.notify('a', 'go');
    expect(journal.load('root/a').record).not.toContain('mesh$$');
  });
});

describe.each(RESTORED)('a child that has ended: %s', (mode) => {
  const ENDED = {
    finished: fromPromise(async () => 'result'),
    failed: fromPromise(() => Promise.reject(new Error('declined'))),
  };

  it.each(Object.keys(ENDED))('tells a new subscriber that it has %s', async (src) => {
    const wait = {
      src: 'wait',
      input: ({ context }) => context.ref,
      onDone: { actions: assign({ log: ({ event }) => [event.output] }) },
      onError: { actions: assign({ log: ({ event }) => [event.error.message] }) },
    };
    const logic = machineOf(
      {
        context: ({ spawn }) => ({ log: [], ref: spawn(src, { id: 'job' }) }),
        initial: 'idle',
        on: { 'xstate.error.actor.job': {} },
        states: { idle: { on: { go: 'waiting' } }, waiting: { invoke: wait } },
      },
      { ...ENDED, wait: fromPromise(({ input }) => toPromise(input)) },
    );
    const expected = await runIn('createActor', logic, [GO]);
    expect(await runIn(mode, logic, [GO])).toEqual(expected);
  });

  it('leaves its `systemId` to a running child that is restored before it', async () => {
    const spawn = (src, id) => spawnChild(src, { id, systemId: 'job' });
    const logic = machineOf(
      {
        entry: [spawnChild('finished', { id: 'first' }), spawn('finished', 'second')],
        on: { go: { actions: spawn('callback', 'first') } },
      },
      { ...WORK, ...ENDED },
    );
    const expected = await runIn('createActor', logic, [GO, 1]);
    expect(await runIn(mode, logic, [GO, 1])).toEqual(expected);
  });

  it('leaves the `systemId` of a child of its own that has never started', async () => {
    const invoke = { src: 'callback', systemId: 'job' };
    const brief = machineOf(
      {
        entry: spawnChild('callback', { id: 'job', systemId: 'job' }),
        initial: 'over',
        states: { over: { type: 'final' } },
      },
      WORK,
    );
    const logic = machineOf(
      {
        entry: spawnChild('brief', { id: 'brief' }),
        initial: 'idle',
        states: { idle: { on: { go: 'busy' } }, busy: { invoke } },
      },
      { ...WORK, brief },
    );
    const expected = await runIn('createActor', logic, [GO, 1]);
    expect(await runIn(mode, logic, [GO, 1])).toEqual(expected);
  });
});
