import { describe, expect, it } from 'vitest';
import { assign, createMachine, enqueueActions, sendTo } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { DEAD_NOTES_MAX, LOADED_CHARS_MAX } from '../../../supervisor/durable/outbox.ts';
import { afterCrash, contextOf, outcomeOf, poolOf, program } from '../../support/durable-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { SupervisedWorld } from '../../support/supervised.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';

const post = enqueueActions(({ event, system, self, enqueue }) => {
  for (const one of event.events)
    enqueue.sendTo(system.get(event.to), one.type === 'ping' ? { ...one, from: self } : one, {
      delay: event.delay,
    });
});
const fail = assign(() => {
  throw new Error('on request');
});
const logic = createMachine({
  id: 'writer',
  context: { got: [] },
  initial: 'open',
  on: {
    post: { actions: post },
    postAndFail: { actions: [post, fail] },
    postAndFinish: { actions: post, target: '.closed' },
    note: { actions: assign({ got: ({ context, event }) => [...context.got, event.n] }) },
    ping: { actions: sendTo(({ event }) => event.from, { type: 'note', n: 'pong' }) },
    fail: { actions: fail },
    spoil: { actions: assign({ spoilt: () => () => {} }) },
    finish: '.closed',
  },
  states: { open: {}, closed: { type: 'final' } },
});
const writer = (id, more) => ({ id, logic, resume: 'snapshot', ...more });
const notes = (...numbers) => numbers.map((n) => ({ type: 'note', n }));

/** `pool/x` writes to `s/b`, which starts after it. */
async function opened(receiver = {}, options = {}) {
  const journal = new MemoryJournal();
  const children = [
    poolOf(writer('one')),
    { id: 's', type: 'supervisor', intensity: 9, children: [writer('b', receiver)] },
  ];
  const world = await program(journal, children, options);
  await world.tree.startChild('root/pool', { id: 'x' });
  const send = async (events, more = {}) => {
    world.tree.send('root/pool/x', { type: 'post', to: 'root/s/b', events, ...more });
    await settle();
  };
  const dead = () =>
    world.tree.deadLetters.recent().map(({ event, reason }) => `${event.type} ${reason}`);
  const again = (disk = afterCrash(journal)) => program(disk, children);
  return { journal, world, send, dead, again };
}
const gotBy = (world, id = 's/b') => contextOf(world, id).got;

describe('a message between durable actors', () => {
  it.each([
    ['from a step', notes(1, new Date(2), 3), {}, 's/b', [1, new Date(2), 3]],
    ['from the last step', notes(1, 2), { type: 'postAndFinish' }, 's/b', [1, 2]],
    ['with a delay', notes(1, 2), { delay: 50 }, 's/b', [1, 2]],
    ['to the sender itself', notes(1, 2), { to: 'root/pool/x' }, 'pool/x', [1, 2]],
    ['to the ref in an event', [{ type: 'ping' }], {}, 'pool/x', ['pong']],
  ])(
    'arrives once and in order, whichever commit the process dies after (a message %s)',
    async (_, events, more, id, got) => {
      const { journal, world, send, again } = await opened();
      const disks = [];
      journal.onCommit = (moment) => moment === 'after' && disks.push(afterCrash(journal));
      await send(events, more);
      await world.clock.advance(50);
      expect([gotBy(world, id), disks.length > 1]).toEqual([got, true]);
      for (const disk of disks) {
        const next = await again(disk);
        await next.clock.advance(50);
        expect([gotBy(next, id), disk.paths('root//mail')]).toEqual([got, []]);
      }
    },
  );

  it('waits for a receiver that starts after the sender', async () => {
    const eager = createMachine({
      entry: sendTo(({ system }) => system.get('root/s/b'), notes(1)[0]),
    });
    const slow = writer('slow', { ready: ({ context }) => context.got.length > 0 });
    const children = [
      writer('a', { logic: eager }),
      slow,
      { id: 's', type: 'supervisor', children: [writer('b')] },
    ];
    const world = new SupervisedWorld(children, {}, { journal: new MemoryJournal() });
    await world.begin();
    world.tree.send('root/slow', notes(0)[0]);
    await settle();
    expect(gotBy(world)).toEqual([1]);
  });

  it('reaches a keyed actor once, even if the process dies before deleting the message', async () => {
    const journal = openJournal({ path: ':memory:', clock: new VirtualClock() });
    const commit = journal.commit.bind(journal);
    const spec = {
      id: 'root',
      type: 'supervisor',
      children: [writer('a'), { ...poolOf(writer('one')), keyed: {} }],
    };
    for (const n of [1, 2]) {
      journal.commit = (writes) => commit(writes.filter((one) => n === 2 || !one.isForgotten));
      await using tree = await startTestTree(spec, { journal });
      tree.send('root/a', { type: 'post', to: 'root/pool/x', events: notes(n) });
      await tree.advance(1_000);
      expect((await tree.read('root/pool/x')).context.got).toEqual([1, 2].slice(0, n));
      expect(journal.paths('root//mail')).toHaveLength(2 - n);
    }
    journal.close();
  });

  it('is not sent by a step that fails', async () => {
    const { world, send, again } = await opened();
    await send(notes(1), { type: 'postAndFail' });
    expect([gotBy(world), gotBy(await again())]).toEqual([[], []]);
  });

  it.each([
    ['root/s', 'b'],
    ['root', 's'],
  ])('stays queued while the supervisor %s has stopped its child %s', async (above, id) => {
    const { world, send, dead } = await opened();
    await world.tree.terminateChild(above, id);
    await send(notes(1, 2));
    await world.tree.restartChild(above, id);
    await send(notes(3));
    expect([gotBy(world), dead()]).toEqual([[1, 2, 3], []]);
  });

  it.each(['fail', 'spoil'])(
    'is the only dead letter if it crashes its receiver (event: %s)',
    async (type) => {
      const { world, send, dead, again } = await opened({ mailbox: 'drop' });
      await send([...notes(1), { type }, ...notes(2)]);
      expect([gotBy(world), dead()]).toEqual([[1, 2], [`${type} unhandled`]]);
      expect((await again()).told('crash')).toEqual([]);
    },
  );

  it('is redelivered if the receiver’s commit fails', async () => {
    const { journal, world, send } = await opened();
    journal.onCommit = (moment) => moment === 'after' && journal.fill();
    await send(notes(1, 2));
    journal.onCommit = undefined;
    await send(notes(3));
    await world.clock.advance(1_000);
    expect([world.told('crash'), gotBy(world)]).toEqual([['crash s/b'], [1, 2, 3]]);
  });

  it.each([
    ['refuse', [1, 2, 3]],
    ['drop_oldest', [3]],
  ])('obeys overflow: %s when the mailbox is full', async (overflow, got) => {
    const { world, send, again } = await opened({ mailbox: { capacity: 1, overflow } });
    await send(notes(1, 2, 3));
    expect([gotBy(world), gotBy(await again())]).toEqual([got, got]);
  });

  it('becomes a dead letter if its receiver has finished or never existed', async () => {
    const { journal, send, dead } = await opened();
    await send([{ type: 'finish' }, ...notes(1)]);
    await send(notes(2), { to: 'root/pool/nobody' });
    expect([dead(), journal.paths('root//mail')]).toEqual([
      ['note not_running', 'note not_found'],
      [],
    ]);
  });

  it('is quarantined and reported if it is corrupt', async () => {
    const { journal, world, send, again } = await opened();
    await world.tree.terminateChild('root', 's');
    await send(notes(1, 2));
    journal.tear(journal.paths('root//mail')[0]);
    const next = await again(journal);
    expect([gotBy(next), next.told('stray_error').length, journal.quarantined().length]).toEqual([
      [2],
      1,
      1,
    ]);
  });
});

describe('one bad message', () => {
  it('is logged when it crashes its receiver, and harmless dead letters do not displace it', async () => {
    const errors = [];
    const logger = ({ level, message }) => level === 'error' && errors.push(message);
    const { world, send, dead } = await opened({}, { logger });
    await send([{ type: 'fail' }]);
    for (let count = 0; count < 300; count++) world.tree.send('root/nobody', { type: 'note' });
    expect(errors).toEqual([expect.stringContaining('fail for root/s/b')]);
    expect(dead()[0]).toBe('fail unhandled');
  });

  it('stays stored when the oldest dead letters of another reason are deleted', async () => {
    const lines = [];
    const { journal, send } = await opened({}, { logger: ({ message }) => lines.push(message) });
    await send([{ type: 'fail' }]);
    await send(notes(...Array(DEAD_NOTES_MAX + 1).keys()), { to: 'root/nobody' });

    const kept = journal
      .paths('root//dead/')
      .map((path) => JSON.parse(journal.load(path).record).event);
    expect([kept.length, kept[0].type, kept[1].n]).toEqual([DEAD_NOTES_MAX + 1, 'fail', 1]);
    expect(lines.at(-1)).toContain('Deleted so far: 1.');
  });

  it.each(['{', '{"to":"root/s/b"}', '{"event":{"type":"note"}}'])(
    'is quarantined if it reads %s, and the others arrive',
    async (text) => {
      const { journal, world, send, again } = await opened();
      await world.tree.terminateChild('root/s', 'b');
      await send(notes(1, 2));
      const disk = afterCrash(journal);
      const [path] = disk.paths('root//mail/');
      disk.forge(path, text);
      await using next = await again(disk);
      expect([gotBy(next), disk.quarantined()]).toMatchObject([[2], [{ path }]]);
      expect(next.told('stray_error')).toHaveLength(1);
    },
  );

  it('does not fail the commit of others with an ID that cannot be stored', async () => {
    const { world } = await opened();
    const bad = outcomeOf(world.tree.sendDurably('root/pool/x', notes(1)[0], { id: 1n }));
    const good = outcomeOf(world.tree.sendDurably('root/s/b', notes(2)[0]));
    expect([await bad, await good]).toEqual(['MESH_ERR_JOURNAL_EVENT_REFUSED', 'resolved']);
  });
});

describe('a backlog of large messages', () => {
  it('is loaded in parts, in order, and before a newer message', async () => {
    const { journal, world, send } = await opened();
    await world.tree.terminateChild('root/s', 'b');
    const padding = 'x'.repeat(LOADED_CHARS_MAX / 4);
    await send(notes(1, 2, 3, 4, 5, 6).map((note) => ({ ...note, padding })));
    const handled = [];
    journal.onCommit = (moment, writes) => {
      const count = writes.filter(({ isForgotten }) => isForgotten).length;
      if (moment === 'after' && count > 0) handled.push(count);
    };
    void world.tree.restartChild('root/s', 'b');
    await send(notes(7));
    expect(gotBy(world)).toEqual([1, 2, 3, 4, 5, 6, 7]);
    expect(handled[0]).toBe(4);
  });
});
