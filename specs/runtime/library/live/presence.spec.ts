import { describe, expect, it, vi } from 'vitest';
import { assign, createMachine } from 'xstate';
import { expose } from '../../../../runtime/actors.ts';
import { treeParts } from '../../../../runtime/library/storage/keyed/tree-parts.ts';
import { ROOM_OPTIONS, startRooms } from '../../../support/keyed/rooms.ts';
import { scratch } from '../../../support/scratch.ts';
import { eventually, until } from '../../../support/until.ts';

const note = (sign) => ({
  actions: assign({
    list: ({ context, event: { user } }) => [
      ...context.list,
      sign + (typeof user === 'string' ? user : Object.values(user)[0]),
    ],
  }),
});
const logic = createMachine({
  id: 'list',
  context: { list: [] },
  initial: 'open',
  states: {
    open: { on: { 'mesh.joined': note('+'), 'mesh.left': note('-'), end: 'over' } },
    over: { type: 'final' },
  },
});

async function start(options = {}) {
  const rooms = await startRooms({ logic, presence: { graceMs: 100 }, ...options });
  const { presence: table } = treeParts.get(rooms.tree.cluster).store;
  const open = async (user, { handler = rooms.handler, accept = '' } = {}) =>
    (
      await handler.handle(new Request('http://localhost', { headers: { accept } }), {
        key: '1',
        user,
      })
    ).body;
  const untilNoted = (text) =>
    eventually(async () =>
      expect((await rooms.tree.read('room/1')).context.list.join(' ')).toBe(text),
    );
  const untilEmpty = () => until(async () => (await table.holders('room')).length === 0);
  return { ...rooms, table, open, untilNoted, untilEmpty };
}

/** Stops the clock by which grace periods end. */
function stoppedClock() {
  const now = vi.spyOn(performance, 'now').mockReturnValue(performance.now());
  return { [Symbol.dispose]: () => now.mockRestore() };
}

describe('presence', () => {
  it("reports a user's first and last connection over all handlers, and no refused user", async () => {
    await using rooms = await start({ allow: (_, user) => user !== 'eve' });
    const handler = expose(rooms.tree, 'room', { ...ROOM_OPTIONS, presence: true });
    await rooms.open('eve');
    const first = await rooms.open({ id: 'ann', session: 1 });
    const second = await rooms.open({ id: 'ann', session: 2 }, { handler });
    await rooms.untilNoted('+ann');

    await first.cancel();
    await rooms.open('bob', { accept: 'text/event-stream;poll=50;rev=0;seen=0' });
    await rooms.untilNoted('+ann +bob -bob');
    await second.cancel();
    await rooms.untilNoted('+ann +bob -bob -ann');
    await rooms.untilEmpty();
  });

  it('recognizes a user with a new token, and tells apart two users with one name', async () => {
    await using rooms = await start();
    const first = await rooms.open({ sub: 'ann', exp: 1 });
    await rooms.open({ sub: 'ann', exp: 2 });
    await rooms.untilNoted('+ann');

    await first.cancel();
    for (const seat of [1, 2]) await rooms.open({ username: 'bob', seat });
    await rooms.untilNoted('+ann +bob +bob');
  });

  it("uses a second handler's own grace period", async () => {
    await using rooms = await start();
    const handler = expose(rooms.tree, 'room', { ...ROOM_OPTIONS, presence: { graceMs: 600_000 } });
    const ann = await rooms.open('ann', { handler });
    await rooms.untilNoted('+ann');
    const bob = await rooms.open('bob');
    await rooms.untilNoted('+ann +bob');

    await ann.cancel();
    await bob.cancel();
    await rooms.untilNoted('+ann +bob -bob');
  });

  it('writes nothing for a reload or an idle connection', async () => {
    await using rooms = await start();
    const stream = await rooms.open('ann');
    await rooms.untilNoted('+ann');
    const sweeps = vi.spyOn(rooms.table, 'holders');
    await until(() => sweeps.mock.calls.length > 0);

    const writes = vi.spyOn(rooms.table, 'replace');
    {
      using _ = stoppedClock();
      await stream.cancel();
      await until(() => sweeps.mock.calls.length > 3);
      await rooms.open('ann');
    }
    await until(() => sweeps.mock.calls.length > 7);
    expect(writes).not.toHaveBeenCalled();
  });

  it('reports after a restart only the users who do not return', async () => {
    using folder = scratch();
    const journal = folder.file('rooms.sqlite');
    {
      await using before = await start({ journal });
      await before.open('ann');
      await before.untilNoted('+ann');
      await before.open('bob');
      await before.untilNoted('+ann +bob');
    }
    await using after = await start({ journal, presence: { graceMs: 300 } });
    await after.open('ann');
    await after.untilNoted('+ann +bob -bob');
  });

  it('sends each event once although every other write fails, and logs why', async () => {
    await using rooms = await start();
    const { replace } = rooms.table;
    let writes = 0;
    rooms.table.replace = (...all) =>
      writes++ % 2 ? replace(...all) : Promise.reject(new Error('disk full'));

    const stream = await rooms.open('ann');
    await rooms.untilNoted('+ann');
    await stream.cancel();
    await rooms.untilEmpty();
    await rooms.untilNoted('+ann -ann');
    expect(rooms.logs.join()).toContain('disk full');
  });

  it("joins a deleted actor's successor, and sends nothing to a finished actor", async () => {
    await using rooms = await start();
    const ann = rooms.follow('/1?user=ann');
    await rooms.untilNoted('+ann');
    await rooms.tree.cluster.delete('room/1');
    await rooms.untilNoted('+ann');

    await ann.send({ type: 'end' });
    await rooms.untilEmpty();
    expect(await rooms.tree.cluster.overview()).toMatchObject({
      deadLetters: { count: 0 },
      mail: { waiting: 0 },
    });
  });
});
