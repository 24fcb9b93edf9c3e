import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { build } from 'rolldown';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { waitFor } from 'xstate';
import { connect } from '../../../../runtime/library/live/client.ts';
import { startRooms } from '../../../support/keyed/rooms.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';
import { runScript } from '../../../support/script.ts';

const add = (n) => ({ type: 'add', n });
const connectionOf = (ref) => ref.getSnapshot().connection;
const fakeTimers = () =>
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
const hang = (_, { signal }) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));

afterEach(() => void vi.useRealTimers());

describe('connect', () => {
  it('is under 8 KB when bundled and gzipped', async () => {
    const client = new URL('../../../../runtime/library/live/client.ts', import.meta.url);
    using folder = scratch();
    const input = folder.file('page.js');
    writeFileSync(input, `export { connect } from ${JSON.stringify(fileURLToPath(client))};`);
    const options = { input, platform: 'browser', write: false, output: { minify: true } };
    const [{ code, imports }] = (await build(options)).output;
    expect(imports).toEqual([]);
    expect(gzipSync(code).length).toBeLessThan(8000);
  });

  it('follows an actor like a local ref, until the actor has finished', async () => {
    await using rooms = await startRooms();
    const boss = rooms.follow('/1?user=boss');
    expect(boss.getSnapshot()).toMatchObject({ connection: 'connecting', context: undefined });
    const { matches, hasTag } = await waitFor(boss, (now) => now.matches('open'));
    expect([matches('open.wide'), matches('over'), hasTag('busy')]).toEqual([true, false, true]);
    expect(await boss.send(add(1))).toEqual({ isHandled: true });
    expect(boss.numbers()).toEqual([1]);

    const complete = vi.fn();
    boss.subscribe({ complete });
    await boss.send({ type: 'end' });
    const last = {
      connection: 'closed',
      status: 'done',
      value: 'over',
      context: { list: [add(1)] },
    };
    expect(boss.getSnapshot()).toMatchObject(last);
    expect(complete).toHaveBeenCalledOnce();
    await expect(boss.send(add(2))).rejects.toMatchObject({ status: 410 });
    const late = rooms.follow('/1?user=boss');
    await until(() => late.seen.length > 0);
    expect(late.seen).toMatchObject([last]);
  });

  it('applies events once and in order even if requests and responses are lost', async () => {
    await using rooms = await startRooms();
    const faults = [503, 'answer', 0, 429, 0, 408, 0, 'request', 0, 'answer'];
    const ref = connect('/1?user=ann', {
      async fetch(...all) {
        const fault = faults.shift();
        if (fault > 0) return new Response('<html>', { status: fault });
        const response = fault === 'request' ? undefined : await rooms.request(...all);
        if (fault) throw new TypeError('lost');
        return response;
      },
    });
    await Promise.all([1, 2, 3, 4, 5].map((n) => ref.send(add(n))));
    const { list } = (await rooms.tree.read('room/1')).context;
    expect(list.map(({ n }) => n)).toEqual([1, 2, 3, 4, 5]);
  });

  it('does not retry a refusal, and continues with the next event', async () => {
    await using rooms = await startRooms();
    const fetch = vi.fn(rooms.request);
    const ref = connect('/1?user=ann', { fetch });
    const [invalid, valid] = [ref.send(add('one')), ref.send(add(1))];
    await expect(invalid).rejects.toMatchObject({ status: 422, issues: [{ path: ['n'] }] });
    expect(await valid).toEqual({ isHandled: true, isBehind: true });
    expect(fetch).toHaveBeenCalledTimes(2);
  });

  it('reports an unknown outcome if the actor is paused, and the event stays queued', async () => {
    await using rooms = await startRooms();
    await rooms.post(1, add(1));
    await rooms.tree.cluster.pause('room/1');
    const fetch = (...all) => Promise.race([rooms.request(...all), hang(...all)]);
    await expect(
      connect('/1?user=ann', { fetch, timeoutMs: 300 }).send(add(2)),
    ).rejects.toMatchObject({ code: 'MESH_ERR_LIVE_OUTCOME_UNKNOWN' });
    await rooms.tree.cluster.resume('room/1');
    await until(async () => (await rooms.tree.read('room/1')).context.list.length === 2);
  });

  it('retries an unanswered request, gives up after a minute, and limits its queue', async () => {
    fakeTimers();
    const fetch = vi.fn(hang);
    const ref = connect('/1', { fetch });
    const codes = [];
    for (let n = 0; n <= 1000; n++) ref.send(add(n)).catch(({ code }) => codes.push(code));
    await vi.advanceTimersByTimeAsync(59_000);
    expect(codes.splice(0)).toEqual(['MESH_ERR_LIVE_NOT_SENT']);
    await vi.advanceTimersByTimeAsync(1100);
    expect(codes).toEqual([
      'MESH_ERR_LIVE_OUTCOME_UNKNOWN',
      ...Array(999).fill('MESH_ERR_LIVE_NOT_SENT'),
    ]);
    const [first, second] = fetch.mock.calls.map(([, { headers }]) => headers);
    expect(second).toEqual(first);
  });

  it('reads frames that arrive in pieces, and reconnects after 40 seconds of silence', async () => {
    fakeTimers();
    const bytes = Buffer.from(':\n\ndata: {"rev":3,"state":{"context":"é"}}\n\n');
    const start = (stream) => bytes.forEach((byte) => stream.enqueue(Uint8Array.of(byte)));
    const fetch = vi.fn(hang).mockResolvedValueOnce(new Response(new ReadableStream({ start })));
    const ref = connect('/1', { fetch });
    const { unsubscribe } = ref.subscribe(() => {});
    await vi.advanceTimersByTimeAsync(39_000);
    expect(ref.getSnapshot()).toMatchObject({ connection: 'live', context: 'é', rev: 3 });
    await vi.advanceTimersByTimeAsync(2000);
    expect(ref.getSnapshot()).toMatchObject({ connection: 'offline', context: 'é', rev: 3 });
    expect(fetch).toHaveBeenCalledTimes(2);
    unsubscribe();
    await vi.advanceTimersByTimeAsync(1);
    expect(vi.getTimerCount()).toBe(0);
  });

  it('keeps one stream while it has subscribers, retries an outage, and reports a refusal', async () => {
    let isAllowed = true;
    await using rooms = await startRooms({ user: () => isAllowed && 'ann' });
    const fetch = vi.fn(rooms.request).mockResolvedValueOnce(new Response('', { status: 502 }));
    const ref = connect('/1', { fetch });
    expect(fetch).not.toHaveBeenCalled();
    ref.subscribe(() => {}).unsubscribe();
    const { unsubscribe } = ref.subscribe(() => {});
    await until(() => connectionOf(ref) === 'live');
    expect(fetch).toHaveBeenCalledTimes(2);
    unsubscribe();
    await until(() => fetch.mock.lastCall[1].signal.aborted);

    isAllowed = false;
    await waitFor(ref, ({ connection }) => connection === 'refused');
    expect(fetch).toHaveBeenCalledTimes(3);
  });
});

it('changes the right item after the page has sorted its snapshot in place', async () => {
  await using rooms = await startRooms({
    view: ({ list }) => ({ list: [{ n: list.length }, { n: 9 }] }),
  });
  const ref = rooms.follow('/1?user=ann');
  await ref.send(add(1));
  const { list } = ref.getSnapshot().context;
  list.reverse();
  const [unchanged] = list;
  await ref.send(add(2));
  expect(ref.numbers()).toEqual([2, 9]);
  expect(ref.getSnapshot().context.list[1]).toBe(unchanged);

  unchanged.n = 0;
  ref.reconnect();
  await until(() => ref.numbers()[1] === 9);
});

it.each([
  ['bob', 'request', [403, 403], [3]],
  ['bob', 'answer', [true, 403], [1, 3]],
  ['ann', 'request', [true, true], [1, 2, 3]],
])('keeps the author if %s signs in after a lost %s', async (id, lost, outcomes, numbers) => {
  let user = { id: 'ann' };
  await using rooms = await startRooms({ user: () => user });
  const fetch = vi.fn(rooms.request);
  const ref = rooms.follow('/1', { fetch });
  await until(() => connectionOf(ref) === 'live');
  fetch.mockImplementationOnce(async (...all) => {
    if (lost === 'answer') await rooms.request(...all);
    user = { id, role: 'admin' };
    throw new TypeError('lost');
  });

  const results = await Promise.allSettled([ref.send(add(1)), ref.send(add(2))]);
  expect(results.map(({ value, reason }) => value?.isHandled ?? reason.status)).toEqual(outcomes);
  await ref.send(add(3));
  expect(ref.numbers()).toEqual(numbers);
});

describe('a ref without subscribers', () => {
  async function signedIn() {
    const session = { user: 'ann' };
    const rooms = await startRooms({ user: () => session.user });
    const fetch = vi.fn(rooms.request);
    const loseNextRequest = () =>
      fetch.mockImplementationOnce(async () => {
        session.user = 'bob';
        throw new TypeError('lost');
      });
    return { ...rooms, session, fetch, loseNextRequest, ref: connect('/1', { fetch }) };
  }

  it.each([
    ['a receipt', (ref) => ref.send(add(0))],
    [
      'an earlier subscription',
      async (ref) => {
        await waitFor(ref, ({ connection }) => connection === 'live');
        await until(() => connectionOf(ref) === 'offline');
      },
    ],
  ])('keeps the author that it knows from %s', async (_, learn) => {
    await using at = await signedIn();
    await learn(at.ref);
    at.loseNextRequest();
    const results = await Promise.allSettled([at.ref.send(add(1)), at.ref.send(add(2))]);
    expect(results.map(({ reason }) => reason?.status)).toEqual([403, 403]);

    at.loseNextRequest();
    expect(await at.ref.send(add(3))).toMatchObject({ isHandled: true });
  });

  it.each([
    ['`reconnect`', ({ ref }) => ref.reconnect()],
    [
      'an event',
      ({ ref, fetch, request }) => {
        fetch.mockImplementationOnce(request);
        void ref.send(add(1));
      },
    ],
  ])("retries the next user's events after %s", async (_, act) => {
    await using at = await signedIn();
    await at.ref.send(add(0));
    at.session.user = 'bob';
    act(at);
    at.loseNextRequest();
    expect(await at.ref.send(add(2))).toMatchObject({ isHandled: true });
  });
});

it.each(['sub', 'userId', 'email'])('recognizes the author by the field %s', async (field) => {
  let user = { [field]: 'ann' };
  await using rooms = await startRooms({ user: () => user });
  const fetch = vi.fn(rooms.request);
  const ref = rooms.follow('/1', { fetch });
  await until(() => connectionOf(ref) === 'live');
  fetch.mockImplementationOnce(async () => {
    user = { [field]: 'bob' };
    throw new TypeError('lost');
  });

  await expect(ref.send(add(1))).rejects.toMatchObject({ status: 403 });
});

it('keeps the author of an event that waits behind a slow one', async () => {
  let user = 'ann';
  await using rooms = await startRooms({ user: () => user });
  const fetch = vi.fn(rooms.request);
  const ref = rooms.follow('/1', { fetch });
  await until(() => connectionOf(ref) === 'live');
  const now = performance.now.bind(performance);
  using clock = vi.spyOn(performance, 'now');
  fetch.mockImplementationOnce(async (...all) => {
    const response = await rooms.request(...all);
    user = 'bob';
    clock.mockImplementation(() => now() + 3500);
    return response;
  });

  const results = await Promise.allSettled([ref.send(add(1)), ref.send(add(2))]);
  expect(results).toMatchObject([{ value: { isHandled: true } }, { reason: { status: 403 } }]);
});

it('shows a finished actor as the next user may see it after `reconnect`', async () => {
  let user = 'boss';
  await using rooms = await startRooms({ user: () => user });
  const ref = rooms.follow('/1');
  await ref.send({ type: 'end' });
  await until(() => connectionOf(ref) === 'closed');
  expect(ref.getSnapshot().context.secret).toBe('hidden');

  user = 'ann';
  ref.reconnect();
  await until(() => connectionOf(ref) === 'closed' && !ref.getSnapshot().context.secret);

  user = undefined;
  ref.reconnect();
  await until(() => connectionOf(ref) === 'refused');
});

describe('a Node script whose ref is refused', { tags: ['slow'] }, () => {
  /** The statuses answer its requests in turn. After the last one, the script reports that it was kept alive. */
  async function endOf(body, statuses = [403, 403]) {
    const { code, stdout } = await runScript(`
      import { connect } from 'mycelium-mesh/client';
      const statuses = ${JSON.stringify(statuses)};
      const fetch = async () => {
        const status = statuses.shift();
        if (statuses.length === 0) (console.log('kept alive'), process.exit());
        if (status !== 200) return new Response('{}', { status });
        return new Response('data: {"rev":1,"state":{}}\\n\\n', { headers: { 'content-type': 'text/event-stream' } });
      };
      const ref = connect('http://localhost/1', { fetch });
      const complete = () => {};
      ${body}`);
    return code === 0 && (stdout.trim() || 'exits');
  }
  /** Keeps the script alive until its ref has this connection. */
  const busyUntil = (connection) =>
    `const busy = setInterval(() => ref.getSnapshot().connection === '${connection}' && clearInterval(busy), 5);`;

  it.concurrent.each([
    ['its only observer has completed', 'exits', 'ref.subscribe({ complete });'],
    ['`complete` is the third argument', 'exits', 'ref.subscribe(() => {}, undefined, complete);'],
    ['its observer has no `complete`', 'kept alive', 'ref.subscribe(() => {});'],
    ['one of two has none', 'kept alive', 'ref.subscribe({ complete }); ref.subscribe({});'],
    [
      'that one has left',
      'exits',
      'ref.subscribe({ complete }); const other = ref.subscribe(() => other.unsubscribe());',
    ],
    [
      'one without it joins later',
      'kept alive',
      'ref.subscribe({ complete: () => setTimeout(() => ref.subscribe({})) });',
    ],
    [
      'the server is down afterwards',
      'exits',
      `ref.subscribe({ complete }); ${busyUntil('offline')}`,
      [403, 503, 503],
    ],
    [
      'it was admitted afterwards',
      'kept alive',
      `ref.subscribe({ complete }); ${busyUntil('live')}`,
      [403, 200, 200],
    ],
  ])('if %s: %s', async (_, expected, body, statuses) => {
    expect(await endOf(body, statuses)).toBe(expected);
  });
});
