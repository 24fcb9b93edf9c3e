/** How a ref gets through dead streams, renewals and refusals. The client's timers are virtual. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { waitFor } from 'xstate';
import { connect } from '../../../../runtime/library/live/client.ts';

const pass = (ms) => vi.advanceTimersByTimeAsync(ms);
const page = (status) => () =>
  new Response('<html>', { status, headers: { 'content-type': 'text/html' } });
const hang = ({ signal }) => new Promise((_, reject) => signal.addEventListener('abort', reject));
const subscriptions = [];

/** A server whose streams show one frame and then stay quiet. `get` and `post` replace its answers. */
function quietServer({ connectionsMax = Infinity } = {}) {
  const server = { rev: 1, streams: new Set(), gets: 0, get: undefined, post: [], follow };

  async function fetch(_, init) {
    if (server.streams.size >= connectionsMax) return hang(init);
    if (init.method)
      return (
        server.post.shift()?.(init) ??
        Response.json(
          { isHandled: true, rev: ++server.rev },
          { headers: { 'content-language': 'x-user-ann' } },
        )
      );

    server.gets++;
    const start = (stream) => {
      stream.enqueue(
        Buffer.from(`data: {"rev":${server.rev},"userDigest":"ann","state":{"context":{}}}\n\n`),
      );
      if (init.headers.accept.includes('poll')) return stream.close();
      server.streams.add(stream);
      init.signal.addEventListener('abort', () => server.streams.delete(stream));
    };
    return server.get?.(init) ?? new Response(new ReadableStream({ start }));
  }

  async function follow() {
    const ref = connect('http://feed.test/1', { fetch });
    const seen = [];
    subscriptions.push(ref.subscribe(({ connection }) => seen.push(connection)));
    await pass(1);
    return { ...ref, seen };
  }
  return server;
}

beforeEach(() => {
  vi.useFakeTimers({
    toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'performance'],
  });
});
afterEach(async () => {
  for (const subscription of subscriptions.splice(0)) subscription.unsubscribe();
  await pass(1);
  const timers = vi.getTimerCount();
  vi.useRealTimers().unstubAllGlobals();
  expect(timers).toBe(0);
});

describe('a dead stream', () => {
  it('is replaced when a receipt is ahead of it', async () => {
    const ref = await quietServer().follow();
    const sent = ref.send({ type: 'add' });
    await pass(600);
    expect(ref.getSnapshot().rev).toBe(2);
    expect(await sent).toEqual({ isHandled: true });
  });

  it('makes the ref offline if it cannot be replaced, and `send` says that it is behind', async () => {
    const server = quietServer();
    const ref = await server.follow();
    server.get = hang;
    const sent = ref.send({ type: 'add' });
    await pass(5200);
    expect(await sent).toEqual({ isHandled: true, isBehind: true });
    expect(ref.seen).toEqual(['live', 'offline']);

    server.get = undefined;
    await pass(4000);
    expect(ref.getSnapshot()).toMatchObject({ connection: 'live', rev: 2 });
  });

  it.each(['online', 'visibilitychange'])('is replaced at the event %s', async (type) => {
    const target = new EventTarget();
    vi.stubGlobal('document', target).stubGlobal(
      'addEventListener',
      target.addEventListener.bind(target),
    );
    const server = quietServer();
    const ref = await server.follow();
    server.rev = 5;
    target.dispatchEvent(new Event(type));
    await pass(1);
    expect(ref.getSnapshot().rev).toBe(5);
  });
});

it('keeps its place at a busy server that answers in order', async () => {
  const server = quietServer();
  const requests = [];
  server.get = ({ signal, headers }) => {
    requests.push({ signal, isPoll: headers.accept.includes('poll') });
    const frame = Buffer.from('data: {"rev":1,"state":{"context":{}}}\n\n');
    const answer = new Response(new ReadableStream({ start: (stream) => stream.enqueue(frame) }));
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, 7000, answer);
      signal.addEventListener('abort', () => clearTimeout(timer));
    });
  };
  const ref = await server.follow();
  await pass(7000);

  expect(ref.seen).toEqual(['live']);
  expect(requests).toMatchObject([
    { isPoll: false, signal: { aborted: false } },
    { isPoll: true, signal: { aborted: true } },
  ]);
});

it.each([429, 503])('keeps its place if a later request is turned away with %i', async (status) => {
  const server = quietServer();
  let stream;
  server.get = () => {
    if (stream) return page(status)();
    return new Response(new ReadableStream({ start: (one) => (stream = one) }));
  };
  const ref = await server.follow();
  await pass(7000);
  stream.enqueue(Buffer.from('data: {"rev":1,"state":{"context":{}}}\n\n'));
  await pass(1);
  expect([server.gets, ref.seen]).toEqual([2, ['live']]);
});

it('renews a stream without a new snapshot', async () => {
  const server = quietServer();
  const ref = await server.follow();
  for (const stream of server.streams) stream.close();
  await pass(5000);
  expect([server.gets, ref.seen]).toEqual([2, ['live']]);
});

it('polls once streams block a client that is not a browser, and shows a change within a second', async () => {
  const server = quietServer({ connectionsMax: 6 });
  const refs = await Promise.all(Array.from({ length: 8 }, server.follow));
  await pass(4000);
  server.rev = 2;
  await pass(700);
  expect(server.streams.size).toBe(3);
  expect(refs[7].getSnapshot()).toMatchObject({ connection: 'live', rev: 2 });
  expect(refs[7].seen).toEqual(['live', 'live']);
});

it.each([
  ['visible', 3],
  ['hidden', 1],
])('lets the polls of a %s tab take turns, %i at a time', async (visibilityState, count) => {
  vi.stubGlobal('location', { origin: 'http://feed.test' });
  vi.stubGlobal('document', { visibilityState });
  const server = quietServer();
  const refs = await Promise.all(Array.from({ length: 10 }, server.follow));
  Object.assign(server, { get: hang, gets: 0, rev: 2 });
  await vi.advanceTimersToNextTimerAsync();
  await pass(1000);
  expect(server.gets).toBe(count);

  server.get = undefined;
  refs[9].reconnect();
  await pass(1);
  expect(refs[9].getSnapshot().rev).toBe(2);
  await pass(9000);
  expect(refs.slice(3).map((ref) => ref.getSnapshot().rev)).toEqual(Array(7).fill(2));
});

it('leaves streams to a tab that goes first, until that tab closes', async () => {
  vi.stubGlobal('location', { origin: 'http://feed.test' });
  using posted = vi.spyOn(BroadcastChannel.prototype, 'postMessage');
  const server = quietServer();
  await Promise.all(Array.from({ length: 3 }, server.follow));

  for (const count of [2, 0]) {
    const data = { id: 0, rank: 0, count };
    posted.mock.contexts[0].dispatchEvent(new MessageEvent('message', { data }));
    expect(server.streams.size).toBe(3 - count);
  }
});

it('repeats an event as soon as the network returns', async () => {
  const target = new EventTarget();
  vi.stubGlobal('addEventListener', target.addEventListener.bind(target));
  const server = Object.assign(quietServer(), { post: [page(502)] });
  void (await server.follow()).send({ type: 'add' });
  await pass(1);
  target.dispatchEvent(new Event('online'));
  await pass(1);
  const { rev } = server;
  await pass(1000);
  expect(rev).toBe(2);
});

it('gives up its stream without another request when the page is frozen, until it resumes', async () => {
  vi.stubGlobal('document', new EventTarget());
  const server = quietServer();
  await server.follow();
  document.dispatchEvent(new Event('freeze'));
  expect([server.streams.size, server.gets]).toEqual([0, 1]);
  document.dispatchEvent(new Event('resume'));
  expect(server.streams.size).toBe(1);
});

describe('a refusal', () => {
  it.each([
    [404, page(404), 'status 404'],
    [200, page(200), 'text/html'],
    [200, () => Response.json({ login: true }), 'application/json'],
    [401, () => Response.json({ message: 'Sign in.' }, { status: 401 }), 'Sign in.'],
  ])('with status %i has a reason, and ends by itself', async (status, answer, reason) => {
    const server = Object.assign(quietServer(), { get: answer, post: [answer] });
    const ref = await server.follow();
    const refusal = { status, message: expect.stringContaining(reason) };
    expect(ref.getSnapshot().refusal).toEqual(refusal);
    await expect(ref.send({ type: 'add' })).rejects.toMatchObject({
      code: 'MESH_ERR_LIVE_REFUSED',
      ...refusal,
    });

    await pass(60_000);
    expect(server.gets).toBeLessThan(20);
    server.get = undefined;
    await pass(10_000);
    expect([ref.seen, ref.getSnapshot().refusal]).toEqual([['refused', 'live'], undefined]);
  });

  it.each(['reconnect', 'send'])('ends at once with `%s`', async (method) => {
    const server = Object.assign(quietServer(), { get: page(403) });
    const ref = await server.follow();
    server.get = undefined;
    void ref[method]({ type: 'add' });
    await pass(1);
    expect(ref.seen).toEqual(['refused', 'live']);
  });

  it('ends a `waitFor` and calls `complete` once, but keeps the subscription', async () => {
    const server = quietServer();
    const ref = await server.follow();
    const [next, complete, gaveUp] = [vi.fn(), vi.fn(), vi.fn()];
    const wait = () => waitFor(ref, ({ rev }) => rev === 2).catch(gaveUp);
    subscriptions.push(ref.subscribe({ next, complete }));
    void wait();
    server.get = page(403);
    ref.reconnect();
    await pass(1);
    void wait();
    await pass(10_000);

    Object.assign(server, { get: undefined, rev: 2 });
    ref.reconnect();
    expect(await wait()).toBe(next.mock.lastCall[0]);
    expect(gaveUp).toHaveBeenCalledTimes(2);
    expect(complete).toHaveBeenCalledOnce();
  });

  it('of a retry does not claim that the event was not applied', async () => {
    const ref = await Object.assign(quietServer(), { post: [page(504), page(403)] }).follow();
    const failed = ref.send({ type: 'add' }).catch((error) => error);
    await pass(1000);
    expect(await failed).toMatchObject({ code: 'MESH_ERR_LIVE_OUTCOME_UNKNOWN', status: 403 });
  });
});

describe('the request for a stream', () => {
  it.each(['http://feed.test', 'http://other.test'])('from %s asks for splices', async (origin) => {
    const headers = { accept: 'text/event-stream', 'content-language': 'x-splice' };
    vi.stubGlobal('location', { origin });
    const server = quietServer();
    server.get = vi.fn();

    await server.follow();
    expect(server.get.mock.lastCall[0].headers).toEqual(headers);
  });
});
