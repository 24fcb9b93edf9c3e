import { describe, expect, it } from 'vitest';
import { startRooms } from '../../../support/keyed/rooms.ts';

const add = (n) => ({ type: 'add', n });

/** The statuses of reading and of sending. */
async function statusesIn(rooms, user = 'ann') {
  const stream = await rooms.request(`/1?user=${user}`);
  await stream.body.cancel();
  return [stream.status, (await rooms.post(1, add(1), { user })).status];
}

describe('the option `user`', () => {
  it.each([
    ['ann'],
    [7],
    [{ id: 0 }],
    [{ sub: 'a', userId: null }],
    [{ username: 'ann' }],
    [{ id: null, email: 'ann@example.com' }],
  ])('admits %o', async (user) => {
    await using rooms = await startRooms({ user: async () => user });
    expect(await statusesIn(rooms)).toEqual([200, 200]);
    expect(rooms.logs).toEqual([]);
  });

  it.each([[{ id: 7n }], [{ _id: { toJSON: () => '65a1' } }]])('lets %o follow', async (user) => {
    await using rooms = await startRooms({ user: () => user });
    const { status, body } = await rooms.request('/1');
    await body.cancel();
    expect(status).toBe(200);
  });

  it.each([
    [[]],
    [[{ id: 7 }]],
    [{}],
    [true],
    [Infinity],
    [{ userId: null, cookie: 'private' }],
    [{ id: '', sub: Number.NaN, uid: {}, _id: [], email: false }],
    [{ name: 'private' }],
    [new Map()],
    [() => 'ann'],
    [Object.assign(new Error('private'), { userId: 7 })],
  ])('refuses %o, and logs why once', async (user) => {
    await using rooms = await startRooms({ user: () => user });
    expect(await statusesIn(rooms)).toEqual([403, 403]);
    expect(await rooms.tree.read('room/1')).toBeUndefined();
    expect(rooms.logs).toEqual([expect.stringContaining('userId')]);
    expect(rooms.logs[0]).not.toContain('private');
  });

  it.each([undefined, null, false, '', 0])('refuses %o without a log line', async (user) => {
    await using rooms = await startRooms({ user: () => user });
    expect(await statusesIn(rooms)).toEqual([403, 403]);
    expect(rooms.logs).toEqual([]);
  });
});

describe('the option `allow`', () => {
  it('admits only with `true`, and logs any other truthy result once', async () => {
    const members = { ann: true, bob: 'guest' };
    await using rooms = await startRooms({ allow: (_, user) => members[user] });
    expect(await statusesIn(rooms, 'ann')).toEqual([200, 200]);
    expect(await statusesIn(rooms, 'eve')).toEqual([403, 403]);
    expect(rooms.logs).toEqual([]);

    for (const user of ['constructor', 'toString', 'bob'])
      expect(await statusesIn(rooms, user)).toEqual([403, 403]);
    expect(rooms.logs).toEqual(
      [/`allow`.*Function/, /`allow`.*String/].map((text) => expect.stringMatching(text)),
    );
  });
});
