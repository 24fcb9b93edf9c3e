import { once } from 'node:events';
import { createServer } from 'node:http';
import { getRequestListener } from '@hono/node-server';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { createMachine } from 'xstate';
import { expose, keyed } from '../../../../runtime/actors.ts';
import { connect } from '../../../../runtime/library/live/client.ts';
import { ROOM_OPTIONS, listMachine, startRooms } from '../../../support/keyed/rooms.ts';
import { until } from '../../../support/until.ts';

const nextTurn = () => new Promise(setImmediate);
const add = (n) => ({ type: 'add', n });
const readText = async (reader) => new TextDecoder().decode((await reader.read()).value);
const frameOf = async (reader) => JSON.parse((await readText(reader)).slice('data:'.length));

afterEach(() => void vi.useRealTimers().restoreAllMocks());

describe('expose', () => {
  it('needs a keyed supervisor and valid options', async () => {
    await using rooms = await startRooms();
    const { add: schema } = ROOM_OPTIONS.events;
    for (const [path, change] of [
      ['other', {}],
      ['room', { user: undefined }],
      ['room', { view: undefined }],
      ['room', { allow: true }],
      ['room', { allow: async () => true }],
      ['room', { view: async () => 1 }],
      ['room', { allow: () => true, canSend: () => false }],
      ['room', { presence: { grace: 500 } }],
      ['room', { version: 2 }],
      ['room', { recheckMs: 0 }],
      ['room', { presence: 'yes' }],
      ['room', { presence: { graceMs: '5s' } }],
      ['room', { events: undefined }],
      ['room', { events: { add: {} } }],
      ['room', { events: { 'mesh.stop': schema } }],
    ])
      expect(() => expose(rooms.tree, path, { ...ROOM_OPTIONS, ...change })).toThrow(
        expect.objectContaining({ code: 'MESH_ERR_LIVE_SETUP' }),
      );
  });

  it('refuses invalid requests, and stores nothing', async () => {
    await using rooms = await startRooms();
    const refused = (status) => ({ status, code: 'MESH_ERR_LIVE_REFUSED' });
    for (const body of [
      ...' null [] "add" {'.split(' '),
      '['.repeat(30_000) + ']'.repeat(30_000),
      ...['mesh.resume', 'xstate.done.actor.0', 'constructor', ['add']].map((type) => ({ type })),
      ...['__proto__', 'mesh$$path'].map((name) => ({ ...add(1), inner: { [name]: 'room/2' } })),
      { ...add(1), padding: 'é'.repeat(33_000) },
    ])
      expect(await rooms.post(1, body)).toMatchObject(refused(400));
    expect(await rooms.post(1, add(1), { id: '' })).toMatchObject(refused(400));
    expect(await rooms.post(1, add(1), { user: '' })).toMatchObject(refused(403));
    for (const key of ['a%2Fb', '%00', 'x'.repeat(201), ''])
      expect(await rooms.post(key, add(1))).toMatchObject(refused(404));
    expect((await rooms.request('/1')).status).toBe(403);
    expect((await rooms.request('/1?user=ann', { method: 'PUT' })).status).toBe(405);
    expect(await rooms.post(1, add('one'))).toMatchObject({
      status: 422,
      code: 'MESH_ERR_LIVE_EVENT_INVALID',
      issues: [{ path: ['n'], message: expect.any(String) }],
    });
    expect(await rooms.tree.read('room/1')).toBeUndefined();
  });

  it("accepts any Standard Schema, and sends the schema's output", async () => {
    const issue = { message: 'Too low.', path: [{ key: 'n', input: 'private' }] };
    const validate = async ({ n }) => (n > 0 ? { value: { n: n * 2 } } : { issues: [issue] });
    await using rooms = await startRooms({ events: { add: { '~standard': { validate } } } });
    expect((await rooms.post(1, add(0))).issues).toEqual([{ message: 'Too low.', path: ['n'] }]);
    await rooms.post(1, add(2));
    expect((await rooms.tree.read('room/1')).context.list).toMatchObject([{ n: 4 }]);
  });

  it('does not let a client choose the user or the address of a reply', async () => {
    await using rooms = await startRooms();
    await rooms.post('a%20b', { ...add(1), user: 'boss', replyTo: 'room/2', 'mesh.x': 1 });
    const { context } = await rooms.tree.read('room/a b');
    expect(context.list).toEqual([{ ...add(1), user: 'ann' }]);
  });

  it('returns the first outcome for a repeated idempotency key, separately from server-side IDs', async () => {
    await using rooms = await startRooms();
    await rooms.tree.sendDurably('room/1', add(0), { id: 'same' });
    const responses = await Promise.all(
      [1, 1, 1].map((n) => rooms.post(1, add(n), { id: 'same' })),
    );
    await rooms.post(1, add(2));
    responses.push(await rooms.post(1, add(1), { id: 'same' }));
    for (const response of responses)
      expect(response).toEqual({ status: 200, isHandled: true, rev: responses[0].rev });
    expect((await rooms.tree.read('room/1')).context.list.map(({ n }) => n)).toEqual([0, 1, 2]);
    expect((await rooms.post(1, { type: 'end' }, { id: 'same' })).status).toBe(400);
  });

  it('reports an event that a guard blocks, a crash, a finished actor and a stopped tree', async () => {
    await using rooms = await startRooms();
    expect(await rooms.post(1, { type: 'end' })).toMatchObject({ status: 200, isHandled: false });
    const crashed = await rooms.post(1, { type: 'boom' });
    expect(crashed).toMatchObject({ status: 422, code: 'MESH_ERR_LIVE_EVENT_FAILED' });
    expect(crashed.message).not.toContain('secret');
    expect((await rooms.tree.cluster.overview()).deadLetters.count).toBe(1);
    expect(await rooms.post(1, { type: 'end' }, { user: 'boss' })).toMatchObject({
      isHandled: true,
    });
    const gone = { status: 410, code: 'MESH_ERR_LIVE_ACTOR_GONE' };
    expect(await rooms.post(1, add(1))).toMatchObject(gone);

    const reader = (await rooms.request('/2?user=ann')).body.getReader();
    await reader.read();
    await rooms.tree.stop();
    expect((await reader.read()).done).toBe(true);
    const unavailable = { status: 503, code: 'MESH_ERR_LIVE_UNAVAILABLE' };
    expect(await rooms.post(2, add(1))).toMatchObject(unavailable);
    expect((await rooms.request('/2?user=ann')).status).toBe(503);
  });

  it('shows a suspension and its end, and starts a new stream or poll with it', async () => {
    await using rooms = await startRooms();
    for (const key of [1, 2, 3]) await rooms.post(key, add(1));
    const [ann, other] = [rooms.follow('/1?user=ann'), rooms.follow('/2?user=ann')];
    await until(() => ann.seen.length > 0 && other.seen.length > 0);

    for (const path of ['room/1', 'room/3']) await rooms.tree.cluster.pause(path);
    await until(() => ann.getSnapshot().isSuspended);
    expect(other.getSnapshot().isSuspended).toBeUndefined();

    for (const accept of ['text/event-stream', 'text/event-stream;poll=600;rev=0;seen=0']) {
      const reader = (await rooms.request('/3?user=ann', { headers: { accept } })).body.getReader();
      expect((await frameOf(reader)).state.isSuspended).toBe(true);
      await reader.cancel();
    }

    await rooms.tree.cluster.resume('room/1');
    await until(() => ann.getSnapshot().isSuspended === undefined);
    await ann.send(add(2));
    await until(() => ann.numbers().length === 2);
  });

  it('shows each user their own view, and creates no actor for a watcher', async () => {
    await using rooms = await startRooms();
    const [ann, boss] = [rooms.follow('/1?user=ann'), rooms.follow('/1?user=boss')];
    await until(() => ann.seen.length > 0 && boss.seen.length > 0);
    expect([ann.seen[0].context, boss.seen[0].context]).toEqual([
      { list: [] },
      { list: [], secret: 'hidden' },
    ]);
    expect(await rooms.tree.read('room/1')).toBeUndefined();
    await ann.send(add(1));
    await until(() => boss.numbers().length > 0 && ann.numbers().length > 0);
    expect(JSON.stringify(ann.seen)).not.toContain('hidden');
  });

  it("never sends one user's changes to another", async () => {
    const view = ({ list }, user) => ({
      count: list.length,
      own: list.findLast((one) => one.user === user)?.n,
    });
    await using rooms = await startRooms({ view });
    const refs = ['ann', 'bob', 'eve'].map((user) => rooms.follow(`/1?user=${user}`));
    for (const [count, user] of ['eve', 'ann', 'bob'].entries()) {
      await until(() => refs.every((ref) => ref.getSnapshot().context?.count === count));
      await rooms.post(1, add(count), { user });
    }
    await until(() => refs.every((ref) => ref.getSnapshot().context.count === 3));
    const shown = refs.map(({ seen }) => [...new Set(seen.map(({ context }) => context.own))]);
    expect(shown).toEqual([1, 2, 0].map((n) => [undefined, n]));
  });

  it('closes only the stream of a user whose view fails, and logs why', async () => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
    const view = ({ list }, user) => ({ list, odd: user === 'bob' && list.length > 0 ? 1n : 1 });
    await using rooms = await startRooms({ view });
    const ann = rooms.follow('/1?user=ann');
    const bob = (await rooms.request('/1?user=bob')).body.getReader();
    await bob.read();
    await ann.send(add(1));
    // The actor's start may be committed on its own, which gives a frame without changes.
    for (let text; (text = await readText(bob));) expect(text).toContain('"changes":[]');
    expect((await rooms.request('/1?user=bob')).status).toBe(503);
    expect(warn.mock.calls[0][0]).toContain('room/1');
    await until(() => ann.numbers().length === 1);
    expect(ann.seen.map(({ connection }) => connection)).not.toContain('offline');
  });

  it('skips a slow client, and later sends it one combined diff', async () => {
    await using rooms = await startRooms();
    const slow = (await rooms.request('/1?user=ann')).body.getReader();
    const quick = rooms.follow('/1?user=bob');
    for (const n of [1, 2, 3]) {
      await rooms.post(1, add(n));
      await until(() => quick.numbers()?.length === n);
    }
    expect((await frameOf(slow)).state.context).toEqual({ list: [] });
    expect((await frameOf(slow)).changes).toMatchObject([
      [['context', 'list'], '+', [add(1), add(2), add(3)]],
    ]);
  });

  it('sends heartbeats, and closes a stream within five minutes', async () => {
    await using rooms = await startRooms();
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
    const reader = (await rooms.request('/1?user=ann')).body.getReader();
    await reader.read();
    let seconds = 0;
    do vi.advanceTimersByTime(15_000);
    while ((seconds += 15) < 600 && (await readText(reader)) === ':\n\n');
    expect(seconds).toBeGreaterThan(200);
    expect(seconds).toBeLessThanOrEqual(300);
    expect(vi.getTimerCount()).toBe(0);
  });

  it('shows the initial state after the actor is deleted, and then its successor', async () => {
    await using rooms = await startRooms();
    const ann = rooms.follow('/1?user=ann');
    for (const n of [1, 2]) await ann.send(add(n));
    await until(() => ann.numbers()?.length === 2);
    await rooms.tree.cluster.delete('room/1');
    await until(() => ann.numbers().length === 0);
    await rooms.post(1, add(3));
    await until(() => ann.numbers().join() === '3');
  });

  it('works in node:http, and stops computing the view of a client that has left', async () => {
    const viewed = [];
    const view = ({ list }, user) => (viewed.push(user), { list });
    await using rooms = await startRooms({ view });
    const listener = getRequestListener(rooms.serve, { overrideGlobalObjects: false });
    const server = createServer((...all) => void listener(...all)).listen(0, '127.0.0.1');
    await once(server, 'listening');
    using _ = { [Symbol.dispose]: () => server.close().closeAllConnections() };
    const url = `http://127.0.0.1:${server.address().port}/rooms/1`;
    const ann = rooms.follow(`${url}?user=ann`, { fetch });
    await (await fetch(`${url}?user=bob`)).body.cancel();
    await expect(ann.send({ ...add(1), text: 'x'.repeat(70_000) })).rejects.toMatchObject({
      status: 400,
    });
    await until(async () => {
      viewed.length = 0;
      await ann.send(add(1));
      return viewed.join() === 'ann';
    });
  });
});

describe('access', () => {
  const SETUP = { code: 'MESH_ERR_LIVE_SETUP' };
  const get = () => new Request('http://localhost/docs/3/7?user=boss');

  it('takes the key and the user from the app, whatever the URL says', async () => {
    await using rooms = await startRooms();
    await rooms.post(3, add(3));
    const { body } = await rooms.handler.handle(get(), { key: '3', user: 'ann' });
    expect((await frameOf(body.getReader())).state.context).toEqual({
      list: [{ ...add(3), user: 'ann' }],
    });
    expect((await rooms.handler.handle(get(), { key: '3', user: undefined })).status).toBe(403);
    expect((await rooms.handler.handle(get(), { key: null, user: 'ann' })).status).toBe(404);
    expect(rooms.logs).toEqual([]);

    const withoutUser = expose(rooms.tree, 'room', { events: {}, view: () => 1 });
    await expect(withoutUser.handle(get(), { key: '3' })).rejects.toMatchObject(SETUP);
  });

  it('never takes the key from the URL', async () => {
    await using rooms = await startRooms();
    expect(typeof rooms.handler).toBe('object');
    for (const caller of [undefined, { user: 'ann' }, { key: '3', usr: undefined, users: 'ann' }])
      await expect(rooms.handler.handle(get(), caller)).rejects.toMatchObject(SETUP);
  });

  it('ends with the step that withdraws it, but still answers the retry of that step', async () => {
    await using rooms = await startRooms({
      allow: ({ list }, user) => user === 'bob' || list.length !== 1,
    });
    const ann = rooms.follow('/1?user=ann');
    await until(() => ann.seen.length > 0);
    const receipt = await rooms.post(1, add(1), { id: 'leave' });
    await until(() => ann.getSnapshot().refusal?.status === 403);
    expect(ann.seen.flatMap(({ context }) => context?.list ?? [])).toEqual([]);

    expect(await rooms.post(1, add(1), { id: 'leave' })).toEqual(receipt);
    expect((await rooms.post(1, add(2))).status).toBe(403);
    const headers = { accept: 'text/event-stream;poll=600;rev=0;seen=0' };
    expect((await rooms.request('/1?user=ann', { headers })).status).toBe(403);
    await rooms.post(1, add(3), { user: 'bob' });
    await until(() => ann.numbers()?.join() === '1,3');
  });

  it('protects the successor of an actor that has finished without a stored context', async () => {
    const resume = { from: 'snapshot', beginAnew: () => undefined };
    await using rooms = await startRooms({ spec: { resume }, allow: (_, user) => user !== 'eve' });
    await rooms.post(1, { type: 'end' }, { user: 'boss' });

    expect(await rooms.post(1, add(1), { user: 'eve' })).toMatchObject({ status: 403 });
    expect(await rooms.post(1, add(2))).toMatchObject({ status: 200 });
  });

  it('and the view can depend on the state', async () => {
    await using rooms = await startRooms({
      allow: (_, user, state) => user === 'boss' || !state.hasTag('busy'),
      view: (_, __, state) => [state.value, state.matches('open.wide'), state.hasTag('busy')],
    });
    const [ann, boss] = [rooms.follow('/1?user=ann'), rooms.follow('/1?user=boss')];
    await until(() => ann.getSnapshot().refusal && boss.seen.length > 0);
    expect(boss.getSnapshot().context).toEqual([{ open: 'wide' }, true, true]);
    expect((await rooms.post(1, add(1))).status).toBe(403);

    await boss.send({ type: 'end' });
    ann.reconnect();
    await until(() => ann.getSnapshot().context);
    expect(ann.getSnapshot().context).toEqual(['over', false, false]);
  });

  it('is not granted by an asynchronous `allow`', async () => {
    vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
    await using rooms = await startRooms({ allow: () => Promise.resolve(true) });
    expect((await rooms.request('/1?user=ann')).status).toBe(503);
    await expect(rooms.post(1, add(1))).rejects.toThrow('`allow` must not be asynchronous');
  });

  it('is checked again after `recheckMs`', async () => {
    await using rooms = await startRooms({
      recheckMs: 100,
      user: vi.fn().mockReturnValueOnce('ann'),
    });
    const ann = rooms.follow('/1');
    await until(() => ann.getSnapshot().refusal);
    expect(ann.seen[0].connection).toBe('live');
  });
});

it('applies an event before a long update has reached every client', async () => {
  const updating = Promise.withResolvers();
  let updated = 0;
  function view({ list }) {
    if (list.length !== 1) return;
    for (const endMs = performance.now() + 6; performance.now() < endMs;) updating.resolve();
    updated++;
  }
  await using rooms = await startRooms({ view });
  for (let n = 0; n < 100; n++) void (await rooms.request('/1?user=ann')).text();

  await rooms.post(1, add(1));
  await updating.promise;
  expect(await rooms.post(1, add(2))).toMatchObject({ isHandled: true });
  expect(updated).toBeLessThan(100);
});

it('has ended every response when a tree stops during a long update, so that the server can close', async () => {
  const updating = Promise.withResolvers();
  function view({ list }) {
    if (list.length === 0) return;
    for (const endMs = performance.now() + 6; performance.now() < endMs;) updating.resolve();
  }
  await using rooms = await startRooms({ view });
  let open = 0;
  for (; open < 20; open++) void (await rooms.request('/1?user=ann')).text().then(() => open--);

  await rooms.post(1, add(1));
  await updating.promise;
  for (const accept of ['', 'text/event-stream;poll=600;rev=0;seen=a'])
    for (let n = 0; n < 20; n++, open++)
      void rooms
        .request('/1?user=ann', { headers: { accept } })
        .then((one) => one.text())
        .then(() => open--);
  await nextTurn();
  await nextTurn();
  await rooms.tree.stop();
  await nextTurn();
  expect(open).toBe(0);
});

it.each([
  ['the same user with a new token', 'ann', { isHandled: true }],
  ['another user', 'bob', { isHandled: true, isBehind: true }],
])('says whether the last state is behind if %s finishes the actor', async (_, id, receipt) => {
  const logic = createMachine({
    initial: 'open',
    states: { open: { on: { end: 'over' } }, over: { type: 'final' } },
  });
  let session = { id: 'ann', token: 1 };
  await using rooms = await startRooms({ logic, user: () => session });
  async function fetch(url, init) {
    const response = await rooms.request(url, init);
    if (init.method) await until(() => ref.getSnapshot().connection === 'closed');
    return response;
  }
  const ref = rooms.follow('/1', { fetch });
  await until(() => ref.seen.length > 0);

  session = { id, token: 2 };
  expect(await ref.send({ type: 'end' })).toEqual(receipt);
});

it('answers a poll without a query, and without the state that the client has', async () => {
  await using rooms = await startRooms({ version: 'b' });
  const poll = async (user, seen) => {
    const headers = { accept: `text/event-stream;poll=600;rev=0;seen=${seen}` };
    return JSON.parse(
      (await (await rooms.request(`/1?user=${user}`, { headers })).text()).slice(5),
    );
  };
  const { author, userDigest, digest, state } = await poll('ann', 0);
  expect(state).toMatchObject({ version: 'b', context: { list: [] } });

  const read = vi.spyOn(rooms.tree, 'read');
  expect(await poll('ann', digest)).toEqual({ rev: 0, author, userDigest, digest, changes: [] });
  expect((await poll('boss', digest)).state.context.secret).toBe('hidden');
  await rooms.post(1, add(1));
  expect((await poll('ann', digest)).state.context.list).toHaveLength(1);
  expect(read).not.toHaveBeenCalled();
});

describe('a large view', () => {
  const view = ({ list }, user) => ({ text: 'é'.repeat(5000), count: list.length, user });

  it('is polled as changes, but only by the user who has it', async () => {
    await using rooms = await startRooms({ view });
    const poll = async (user, seen) => {
      const headers = { accept: `text/event-stream;poll=600;rev=0;seen=${seen}` };
      return frameOf((await rooms.request(`/1?user=${user}`, { headers })).body.getReader());
    };
    const { digest } = await poll('ann', 0);
    await rooms.post(1, add(1));

    expect((await poll('ann', digest)).changes).toEqual([[['context', 'count'], '=', 1]]);
    expect((await poll('bob', digest)).state.context.user).toBe('bob');
  });

  it('is sent to a new stream only if the client has another', async () => {
    await using rooms = await startRooms({ view });
    const firstFrames = [];
    let user = 'ann';
    const fetch = async (_, init) => {
      const response = await rooms.request(`/1?user=${user}`, init);
      firstFrames.push(await frameOf(response.clone().body.getReader()));
      return response;
    };
    const ref = connect('http://localhost/1', { fetch });
    const { unsubscribe } = ref.subscribe(() => {});

    for (const count of [1, 2]) {
      await until(() => firstFrames.length === count);
      await rooms.post(1, add(count));
      await until(() => ref.getSnapshot().context?.count === count);
      if (count === 2) user = 'bob';
      ref.reconnect();
    }
    await until(() => ref.getSnapshot().context.user === 'bob');
    unsubscribe();
    expect(firstFrames.map((frame) => 'state' in frame)).toEqual([true, false, true]);
  });
});

it('logs the cause of every 5xx', async () => {
  vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  const user = vi.fn(() => 'ann').mockRejectedValueOnce(new Error('no sessions'));
  await using rooms = await startRooms({ user, view: ({ pile }) => pile.length });
  await expect(rooms.request('/1')).rejects.toThrow('no sessions');
  await rooms.request('/1');
  await rooms.tree.stop();
  await rooms.post(1, add(1));
  const causes = [/no sessions/, /GET for room\/1 .*'length'/, /POST for room\/1 failed: \w/];
  expect(rooms.logs).toEqual(causes.map((cause) => expect.stringMatching(cause)));
});

describe('keyed', () => {
  it("assigns each field to the supervisor's options or to the child template", () => {
    const [logic, resume] = [listMachine, { from: 'snapshot', history: 5 }];
    expect(keyed({ id: 'a', logic, keepIdleMs: 7, shutdown: 9, resume })).toEqual({
      id: 'a',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: { keepIdleMs: 7 },
      children: [{ id: 'a', logic, shutdown: 9, resume }],
    });
  });
});

it('delivers a Map and a Set, and their changes, to clients that stream or poll', async () => {
  vi.stubGlobal('location', { origin: 'http://collections.test' });
  using _ = { [Symbol.dispose]: () => void vi.unstubAllGlobals() };
  const view = ({ list }) => ({
    fixed: new Set(['a']),
    byNumber: new Map(list.slice(-2).map(({ n }) => [n, { labels: new Set([n]) }])),
  });
  await using rooms = await startRooms({ view });
  // Only three of these get a stream.
  const refs = Array.from({ length: 4 }, () => rooms.follow('http://collections.test/1?user=ann'));
  await until(() => refs.every((ref) => ref.getSnapshot().context));
  const { fixed } = refs[0].getSnapshot().context;

  const list = [];
  for (const [n, ref] of refs.entries()) {
    list.push({ n });
    await ref.send(add(n));
    expect(ref.getSnapshot().context).toEqual(view({ list }));
  }
  expect(refs[0].getSnapshot().context.fixed).toBe(fixed);
});
