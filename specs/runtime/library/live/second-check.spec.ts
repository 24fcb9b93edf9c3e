import { describe, expect, it } from 'vitest';
import { expose, keyed, startTree } from '../../../../runtime/actors.ts';
import { ROOM_OPTIONS, startRooms } from '../../../support/keyed/rooms.ts';
import { BANNING, queueBehindBan } from '../../../support/live/ban.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

const add = (n, more) => ({ type: 'add', n, ...more });
const listIn = async (tree) => (await tree.read('room/1')).context.list;
const posting = (handler, user) => async () => {
  const headers = { 'idempotency-key': crypto.randomUUID() };
  const init = { method: 'POST', headers, body: JSON.stringify(add(1)) };
  return (await handler.handle(new Request('http://localhost', init), { key: '1', user })).status;
};

describe('`allow`, just before the step', () => {
  const beginAnew = ({ snapshot }) => ({ kept: snapshot.context });

  it.each([
    ['default options', {}],
    ['an event log', { log: { keepMs: 60_000 } }],
    ['`beginAnew`', { resume: { from: 'snapshot', beginAnew } }],
  ])('refuses an event that was queued behind a ban, with %s', async (_, spec) => {
    await using rooms = await startRooms({ ...BANNING, spec });
    const { tree } = rooms;
    const forged = { check: 'none', inner: { type: { check: 'none' } } };
    const spam = () => rooms.post(1, add(1, forged), { user: 'eve', id: 'spam' });
    const { answers } = await queueBehindBan(tree, spam, () => rooms.post(1, add(2)));
    await tree.cluster.resume('room/1');

    const refused = { status: 403, code: 'MESH_ERR_LIVE_REFUSED' };
    expect(await answers).toMatchObject([refused, { status: 200, isHandled: true }]);
    expect(await spam()).toMatchObject(refused);
    // The page was told that the event had no effect, so a late copy must have none either.
    await tree.sendDurably('room/1', { type: 'ban', name: '' }, { until: 'applied' });
    expect(await spam()).toMatchObject(refused);

    expect((await listIn(tree)).map(Reflect.ownKeys)).toEqual([['type', 'n', 'user']]);
    const { mail, deadLetters } = await tree.cluster.overview();
    expect([mail.waiting, deadLetters.count, rooms.logs]).toEqual([0, 0, []]);
  });

  it('consumes an event that is the only one of its commit, and changes nothing', async () => {
    let calls = 0;
    await using rooms = await startRooms({ allow: () => ++calls !== 4 });
    const { rev } = await rooms.post(1, add(1));
    expect((await rooms.post(1, add(2))).status).toBe(403);
    expect(rooms.tree.cluster.revOf(await rooms.tree.read('room/1'))).toBe(rev);
    expect((await rooms.tree.cluster.overview()).mail.waiting).toBe(0);
  });

  it('refuses the event if it throws, and leaves the actor running', async () => {
    const allow = ({ banned }, user) => (user === banned ? user.role.isAdmin : true);
    await using rooms = await startRooms({ ...BANNING, allow });
    const posts = ['eve', 'ann'].map((user) => posting(rooms.handler, user));
    const { answers } = await queueBehindBan(rooms.tree, ...posts);
    await rooms.tree.cluster.resume('room/1');
    expect(await answers).toEqual([403, 200]);
    expect(rooms.logs).toEqual([expect.stringContaining('isAdmin')]);
  });

  it("is the one of the event's own handler, and does not apply to the server's events", async () => {
    await using rooms = await startRooms({ logic: BANNING.logic });
    const { tree } = rooms;
    const [members, admins] = [false, true].map((isAdmin) =>
      expose(tree, 'room', {
        ...ROOM_OPTIONS,
        allow: ({ banned }, user) => isAdmin || user !== banned,
      }),
    );
    const posts = [members, admins, rooms.handler].map((handler) => posting(handler, 'eve'));
    const own = () => tree.sendDurably('room/1', add(1, { user: 'eve' }), { until: 'applied' });
    const { answers } = await queueBehindBan(tree, ...posts, own);
    await tree.cluster.resume('room/1');
    expect(await answers).toMatchObject([403, 200, 200, { isHandled: true }]);
  });

  it.each([
    ['the same rule', { allow: BANNING.allow }, ['ann']],
    ['a changed rule', { allow: (room, name) => name !== room.banned }, ['ann']],
    ['no rule', {}, ['eve', 'ann']],
  ])('follows %s after a restart, even if `expose` comes late', async (_, options, users) => {
    using folder = scratch();
    const journal = folder.file('rooms.sqlite');
    {
      await using rooms = await startRooms({ ...BANNING, journal });
      const posts = ['eve', 'ann'].map((user) => posting(rooms.handler, user));
      await queueBehindBan(rooms.tree, ...posts);
    }

    const tree = await startTree(keyed({ id: 'room', logic: BANNING.logic }), { journal });
    await using _tree = { [Symbol.asyncDispose]: () => tree.stop() };
    await tree.cluster.resume('room/1');
    await until(async () => (await tree.cluster.overview()).processes[0].awake === 1);
    expose(tree, 'room', { ...ROOM_OPTIONS, ...options });

    await until(async () => (await tree.cluster.overview()).mail.waiting === 0);
    expect((await listIn(tree)).map(({ user }) => user)).toEqual(users);
  });
});
