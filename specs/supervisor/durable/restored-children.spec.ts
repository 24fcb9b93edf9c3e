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
        call: expect.any(Object),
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

describe('the id of a restored child', () => {
  const job = machineOf({
    initial: 'open',
    states: { open: { after: { 10: 'over' } }, over: { type: 'final' } },
  });
  const idsIn = ({ children }) => Object.values(children).map(({ id }) => id);

  describe.each(RESTORED)('%s', (mode) => {
    it.each([undefined, 7])('is in its done event if `spawnChild` got the id %s', async (id) => {
      const done = assign({ log: ({ event }) => [event.actorId] });
      const logic = machineOf(
        { entry: spawnChild('job', { id }), on: { 'xstate.done.actor.*': { actions: done } } },
        { job },
      );
      const expected = await runIn('createActor', logic, [GO, 10]);
      expect(await runIn(mode, logic, [GO, 10])).toEqual(expected);
    });
  });

  it.each(['durable', 'keyed'])('stays the same in a %s actor', async (kind) => {
    const remember = assign({ log: ({ self }) => idsIn(self.getSnapshot()) });
    const entry = [spawnChild('job'), spawnChild('callback'), spawnChild('promise')];
    const logic = machineOf({ entry, on: { go: { actions: remember } } }, { ...WORK, job });
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 'go');
    const ids = await app.logAt(ACTOR);

    await app.start(logic);
    await app.send(ACTOR, 'go');
    expect(await app.logAt(ACTOR)).toEqual(ids);
    expect(idsIn(await app.tree.read(ACTOR))).toEqual(ids);
  });

  it('is not given to a new child', async () => {
    const logic = machineOf({ on: { go: { actions: spawnChild('callback') } } }, WORK);
    const journal = new MemoryJournal();
    await using first = await program(journal, [durable(logic)]);
    await first.notify('a', 'go');

    // Another process has generated an id that this one is about to reach.
    const [id] = idsIn(first.tree.snapshotOf('root/a'));
    const record = journal.load('root/a').record.replace(id, `x:${Number(id.slice(2)) + 20}`);
    const disk = afterCrash(journal);
    disk.commit([{ path: 'root/a', record, ids: [] }]);
    await using next = await program(disk, [durable(logic)]);
    for (let count = 0; count < 20; count++) await next.notify('a', 'go');
    expect(new Set(idsIn(next.tree.snapshotOf('root/a'))).size).toBe(21);
  });

  it('is the key that `migrate` has given it', async () => {
    const logic = machineOf({ entry: spawnChild('callback') }, WORK);
    const journal = new MemoryJournal();
    await using _ = await program(journal, [durable(logic)]);

    const migrate = (snapshot) => ({ ...snapshot, children: { job: snapshot.children.undefined } });
    const resume = { from: 'snapshot', version: '2', migrate };
    await using next = await program(afterCrash(journal), [durable(logic, resume)]);
    expect(idsIn(next.tree.snapshotOf('root/a'))).toEqual(['job']);
  });
});

describe('a listener on a child', () => {
  const watcher = fromCallback(({ input }) => input.subscribe(() => {}).unsubscribe);

  async function failureOf(config, resume = 'snapshot') {
    const logic = machineOf(config, { ...WORK, watcher, machine: machineOf({}) });
    try {
      await using world = await program(new MemoryJournal(), [durable(logic, resume)]);
      const reports = [];
      world.tree.onReport((report) => 'cause' in (report.reason ?? report) && reports.push(report));
      await world.notify('a', 'go');
      await world.tree.terminateChild('root', 'a');
      await world.tree.restartChild('root', 'a');
      await world.notify('a', 'go');
      return JSON.stringify(reports[0]);
    } catch (error) {
      return JSON.stringify(error);
    }
  }

  const listening =
    (src, listen) =>
    ({ spawn }) => {
      const ref = spawn(src, { id: 'job' });
      listen(ref);
      return { ref };
    };
  const subscribe = (ref) => ref.subscribe(() => {});
  const resubscribe = ({ context: { ref } }) => subscribe(ref);
  const context = listening('machine', subscribe);
  const spawned = { context: listening('machine', () => {}) };

  it.each([
    ['`subscribe` in the initial context', { context }],
    ['`subscribe` on a promise', { entry: assign(listening('promise', subscribe)) }],
    ['`on`', { entry: assign(listening('machine', (ref) => ref.on('due', () => {}))) }],
    [
      'a later step',
      { ...spawned, on: { go: { actions: assign((args) => (resubscribe(args), {})) } } },
    ],
    ['a custom action', { ...spawned, on: { go: { actions: resubscribe } } }],
  ])('is an error that names the child: %s', async (_, config) => {
    expect(await failureOf(config)).toMatch(/UNSERIALISABLE.*root\/a\/job/);
  });

  const watched = {
    context: ({ spawn }) => ({ ref: spawn('machine') }),
    invoke: { src: 'watcher', input: ({ context: { ref } }) => ref },
  };

  it.each([
    ['`onSnapshot`', { invoke: { src: 'machine', onSnapshot: {} } }],
    ['a callback, which starts again', watched],
    [
      'a machine that handles `mesh.resume`',
      { context, on: { 'mesh.resume': { actions: resubscribe } } },
    ],
    ['an actor that begins anew', { context }, { from: 'snapshot', beginAnew: () => ({}) }],
    ['an actor that is not durable', { context }, 'fresh'],
  ])('is allowed if it comes from %s', async (_, config, resume?) => {
    expect(await failureOf(config, resume)).toBeUndefined();
  });
});
