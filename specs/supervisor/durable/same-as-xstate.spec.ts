/** @module-tag slow */
import {
  assign,
  createMachine,
  fromCallback,
  fromPromise,
  sendParent,
  sendTo,
  setup,
} from 'xstate';
import { describe, expect, it, vi } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { fromEventJson } from '../../../supervisor/durable/plain-json.ts';
import { keyed, reply } from '../../../supervisor/index.ts';
import { afterCrash, contextOf, durable, poolOf, program } from '../../support/durable-world.ts';
import { LOOKALIKES } from '../../support/durable/lookalikes.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { settle } from '../../support/virtual-clock.ts';

describe('a callback that its machine stops', () => {
  function withSocket(exit: unknown = sendTo('socket', { type: 'bye' })) {
    const seen: string[] = [];
    const socket = fromCallback(({ receive }) => {
      seen.push('opened');
      receive(({ type }) => seen.push(type));
      return () => seen.push('closed');
    });
    const online = { invoke: { id: 'socket', src: 'socket' }, exit, on: { leave: 'offline' } };
    const logic = setup({ actors: { socket } }).createMachine({
      initial: 'online',
      states: { online, offline: {} },
    });
    return { seen, logic };
  }

  it('runs once and gets its last event in the first commit', async () => {
    const { seen, logic } = withSocket();
    await using tree = await startTestTree(keyed({ id: 'user', logic }));
    tree.send('user/1', { type: 'leave' });
    await tree.settle();
    expect(seen).toEqual(['opened', 'bye', 'closed']);
  });

  it('gets its last event in the commit that restores it', async () => {
    const { seen, logic } = withSocket();
    await using world = await program(new MemoryJournal(), [durable(logic)]);
    void world.tree.kill('root/a');
    world.tree.send('root/a', { type: 'leave' });
    await settle();
    expect(seen).toEqual(['opened', 'closed', 'opened', 'bye', 'closed']);
  });

  it('gets the event that an action of a plain actor has sent to its ref', async () => {
    const { seen, logic } = withSocket(({ self }) =>
      self.getSnapshot().children.socket.send({ type: 'bye' }),
    );
    await using tree = await startTestTree({ id: 'root', children: [{ id: 'a', logic }] });
    tree.actor('root/a').send({ type: 'leave' });
    expect(seen).toEqual(['opened', 'bye', 'closed']);
  });
});

describe('a durable machine', () => {
  it('warns about an action that changes the context in place', async () => {
    const logger = vi.fn();
    const logic = setup({
      actions: { look: () => {}, addItem: ({ context }) => context.cart.items.push(1) },
    }).createMachine({ context: { cart: { items: [] } }, entry: ['look', 'addItem'] });
    await using _ = await program(new MemoryJournal(), [durable(logic)], { logger });
    const warnings = logger.mock.calls.flat().filter(({ level }) => level === 'warn');
    expect(warnings).toMatchObject([{ message: expect.stringMatching(/addItem.*assign/) }]);
  });

  it('starts an invocation that the next event of the same commit stops', async () => {
    const seen: string[] = [];
    const work = fromCallback(({ receive, sendBack }) => {
      seen.push('started');
      receive(({ type }) => seen.push(type));
      sendBack({ type: 'late' });
      return () => seen.push('stopped');
    });
    const busy = {
      invoke: { id: 'work', src: 'work' },
      on: { poke: { actions: sendTo('work', { type: 'poked' }) }, leave: 'idle' },
    };
    const logic = setup({ actors: { work } }).createMachine({
      initial: 'idle',
      states: { idle: { on: { go: 'busy', late: 'confused' } }, busy, confused: {} },
    });
    await using world = await program(new MemoryJournal(), [durable(logic)]);
    for (const type of ['go', 'poke', 'leave']) world.tree.send('root/a', { type });
    await settle();
    expect(seen).toEqual(['started', 'poked', 'stopped']);
    expect(world.tree.snapshotOf('root/a').value).toBe('idle');
  });

  it('receives a child’s snapshot and ref after a crash, if they were sent before it', async () => {
    const inner = createMachine({
      entry: sendParent(({ self }) => ({ type: 'hello', from: self })),
      initial: 'young',
      states: { young: {} },
    });
    const logic = setup({ actors: { inner } }).createMachine({
      context: { seen: [] },
      invoke: {
        id: 'inner',
        src: 'inner',
        onSnapshot: {
          actions: assign({
            seen: ({ context, event }) => [...context.seen, event.snapshot.matches('young')],
          }),
        },
      },
      on: { hello: { actions: assign({ from: ({ event }) => event.from }) } },
    });
    const journal = new MemoryJournal();
    const commit = journal.commit.bind(journal);
    let disk: MemoryJournal | undefined;
    journal.commit = (writes) => {
      commit(writes);
      disk ??= afterCrash(journal);
    };
    // The first commit happens before the parent has read either event.
    await using _ = await program(journal, [durable(logic)], { defer: (slice) => slice() });
    expect(disk.load('root/a').record).toContain('xstate.snapshot.inner');
    await using world = await program(disk, [durable(logic)]);
    const { context, children } = world.tree.snapshotOf('root/a');
    expect(context.seen).toEqual([true]);
    expect(context.from).toBe(children.inner);
  });

  it('keeps a ref to another child of the tree', async () => {
    const logic = createMachine({
      context: ({ self }) => ({ friends: new Map([['b', self.system.get('root/b')]]), count: 0 }),
      on: {
        call: { actions: sendTo(({ context }) => context.friends.get('b'), { type: 'count' }) },
        count: { actions: assign({ count: ({ context }) => context.count + 1 }) },
      },
    });
    const children = [durable(logic), durable(logic, 'snapshot', { id: 'b' })];
    const journal = new MemoryJournal();
    await using _ = await program(journal, children);
    await using world = await program(afterCrash(journal), children);
    await world.notify('a', 'call');
    expect(contextOf(world, 'b')).toMatchObject({ count: 1 });
  });

  it('gives a new child an ID that no restored child has', async () => {
    const logic = setup({ actors: { job: createMachine({}) } }).createMachine({
      on: { add: { actions: assign(({ spawn }) => (spawn('job'), {})) } },
    });
    const journal = new MemoryJournal();
    await using first = await program(journal, [durable(logic)]);
    await first.notify('a', 'add');
    // Another process has generated the IDs that follow those which restoring 20 children uses up.
    const record = JSON.parse(journal.load('root/a').record);
    const [[id, job]] = Object.entries(record.snapshot.children);
    const next = Number(id.slice(2)) + 20;
    record.snapshot.children = Object.fromEntries(
      Array.from({ length: 20 }, (_, at) => [`x:${next + at}`, job]),
    );
    const disk = afterCrash(journal);
    disk.commit([{ path: 'root/a', record: JSON.stringify(record), ids: [] }]);
    await using world = await program(disk, [durable(logic)]);
    await world.notify('a', 'add');
    expect(Object.keys(world.tree.snapshotOf('root/a').children)).toHaveLength(21);
  });
});

describe('plain data that resembles a serialization marker', () => {
  const data = { list: LOOKALIKES, map: new Map([['all', LOOKALIKES]]) };

  it('stays plain in the events and replies of a keyed actor, even next to a ref', async () => {
    const logic = createMachine({
      on: {
        echo: {
          actions: reply(({ event }) => ({
            type: 'echo',
            data: event.data,
            to: event.to?.id ?? null,
          })),
        },
      },
    });
    await using tree = await startTestTree({ ...poolOf(durable(logic)), keyed: {} });
    const echo = (more = {}) => tree.ask('pool/1', { type: 'echo', data, ...more });
    expect(await echo()).toStrictEqual({ type: 'echo', data, to: null });
    expect(await echo({ to: tree.actor('pool/2') })).toStrictEqual({
      type: 'echo',
      data,
      to: 'pool/2',
    });
  });

  it("stays plain in a stored input, a promise's input and a context", async () => {
    const inputs: unknown[] = [];
    const work = fromPromise(({ input }) => new Promise(() => inputs.push(input)));
    const logic = setup({ actors: { work } }).createMachine({
      context: ({ input }) => input,
      invoke: { id: 'named', src: 'work', input: ({ context }) => context },
    });
    const journal = new MemoryJournal();
    await using first = await program(journal, [poolOf(durable(logic))]);
    for (const id of ['resumed', 'fresh'])
      await first.tree.startChild('root/pool', { id, input: data });
    const disk = afterCrash(journal);
    disk.forget('root/pool/fresh');
    await using world = await program(disk, [poolOf(durable(logic))]);
    expect(contextOf(world, 'pool/resumed')).toStrictEqual(data);
    expect(contextOf(world, 'pool/fresh')).toStrictEqual(data);
    expect(inputs).toStrictEqual([data, data, data, data]);
  });

  it('does not change the meaning of a ref in an event that 0.3.0 stored', () => {
    const event = fromEventJson('{"type":"a","from":{"mesh$$path":"shop/b"}}', (path) => [path]);
    expect(event).toEqual({ type: 'a', from: ['shop/b'] });
  });
});
