/** The card game of `game-server.ts` behind real proxies with their defaults, and through a rolling restart. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { getRequestListener } from '@hono/node-server';
import { execaNode } from 'execa';
import { beforeAll, describe, expect, it, vi } from 'vitest';
import { connect } from '../../runtime/library/live/client.ts';
import { ROOT } from '../compat/releases.ts';
import { startCaddy, startNginx } from '../runtime/edge/front-proxies.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { repetitions } from '../support/repetitions.ts';
import { eventually, until } from '../support/until.ts';

async function nginx(target: number) {
  const port = await freePort();
  const location = `location / { proxy_pass http://127.0.0.1:${target}; }`;
  return startNginx(`server { listen 127.0.0.1:${port}; ${location} }`, port);
}

const caddy = async (target: number) =>
  startCaddy(`reverse_proxy 127.0.0.1:${target}`, await freePort());

/** Passes on a response only when it is complete, as a middleware for ETags does. */
async function buffer(target: number) {
  const listener = getRequestListener(async (request) => {
    const { method, headers, signal } = request;
    const body = method === 'POST' ? await request.text() : undefined;
    const url = `http://127.0.0.1:${target}${request.url.replace(/^.*?\/\/[^/]*/, '')}`;
    const response = await fetch(url, { method, headers, body, signal, redirect: 'manual' });
    const passed = [...response.headers].filter(([name]) => name !== 'transfer-encoding');
    return new Response(await response.text(), { status: response.status, headers: passed });
  });
  const server = createServer((...all) => void listener(...all)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const stop = async () => void (server.closeAllConnections(), server.close());
  return { port: server.address().port, [Symbol.asyncDispose]: stop };
}

async function signIn(stack, port: number, name: string, key: string) {
  const origin = `http://127.0.0.1:${port}`;
  const cookie = (await fetch(`${origin}/login?name=${name}`)).headers.get('set-cookie');
  const withCookie = (url, init) => fetch(url, { ...init, headers: { ...init.headers, cookie } });
  const [game, lobby] = ['game', 'lobby'].map((kind) =>
    connect(`${origin}/${kind}/${key}/`, { fetch: withCookie }),
  );
  const subscriptions = [game, lobby].map((ref) => ref.subscribe(() => {}));
  const leave = () => subscriptions.forEach((one) => one.unsubscribe());
  stack.defer(leave);
  return { game, lobby, leave, fetch: (path, init) => withCookie(origin + path, init) };
}

const untilShown = (ref, context) =>
  eventually(() => expect(ref.getSnapshot()).toMatchObject({ connection: 'live', context }));

describe('a live game', needs('postgres', 'nginx', 'caddy'), () => {
  let database, shared;
  let keys = 0;

  async function startInstance(port = 0) {
    const file = new URL('../support/live/game-server.ts', import.meta.url);
    const child = execaNode(file, [database.url, '1', String(port)], {
      nodeOptions: [],
      reject: false,
    });
    const stop = async () => void (child.kill('SIGTERM'), await child);
    return { port: await child.getOneMessage(), [Symbol.asyncDispose]: stop };
  }

  beforeAll(async () => {
    const stack = new AsyncDisposableStack();
    database = stack.use(await startPostgres());
    shared = stack.use(await startInstance());
    return () => stack.disposeAsync();
  });

  const alone = [
    ['nginx', [nginx], false],
    ['Caddy', [caddy], false],
  ];

  it.each([
    ...repetitions([], alone),
    ['Caddy in front of nginx', [nginx, caddy], false],
    // The first nginx removes the header that turns buffering off.
    ['two nginx in a row', [nginx, nginx], true],
    ['a middleware that buffers', [buffer], true],
  ])('works behind %s', async (_, proxies, isBuffered) => {
    await using stack = new AsyncDisposableStack();
    using warn = vi.spyOn(console, 'warn').mockReturnValue();
    let { port } = shared;
    for (const start of proxies) ({ port } = stack.use(await start(port)));
    const key = `table-${keys++}`;
    const [ann, bob] = [
      await signIn(stack, port, 'ann', key),
      await signIn(stack, port, 'bob', key),
    ];
    await untilShown(bob.game, { hand: ['B1', 'B2', 'B3'], pile: [] });

    expect(await ann.game.send({ type: 'play' })).toMatchObject({ isHandled: true });
    await untilShown(ann.game, { hand: ['A2', 'A3', 'A4'], pile: ['A1'] });
    await untilShown(bob.game, { hand: ['B1', 'B2', 'B3'], pile: ['A1'] });
    await untilShown(ann.lobby, expect.arrayContaining(['+ann', '+bob']));

    const isWarned = () => warn.mock.calls.some(([text]) => text.includes('buffering'));
    if (isBuffered) await until(isWarned, 'a warning that names buffering');
    await ann.game.send({ type: 'ban', name: 'bob' });
    await until(() => bob.game.getSnapshot().connection === 'refused');
    bob.leave();
    await untilShown(ann.lobby, expect.arrayContaining(['-bob']));
  });

  it("accepts events throughout a rolling restart, with the tutorial's nginx configuration", async () => {
    await using stack = new AsyncDisposableStack();
    const instances = [stack.use(await startInstance()), stack.use(await startInstance())];
    const front = await freePort();
    const { text } = blocksOf(readFileSync(`${ROOT}/docs/live-actors.md`, 'utf8')).find(
      ({ language }) => language === 'nginx',
    );
    const [first, second] = instances.map(({ port }) => Number(port));
    const configuration = text
      .replace(':3001', `:${first}`)
      .replace(':3002', `:${second}`)
      .replace('listen 80', `listen 127.0.0.1:${front}`);
    stack.use(await startNginx(configuration, front));
    const ann = await signIn(stack, front, 'ann', 'rolling');

    const statuses = [];
    /** Without the retries of `connect`. Two requests in a row try both instances. */
    async function postTwice(): Promise<void> {
      for (const key of [crypto.randomUUID(), crypto.randomUUID()]) {
        const body = JSON.stringify({ type: 'ban', name: 'nobody' });
        const init = { method: 'POST', headers: { 'idempotency-key': key }, body };
        statuses.push((await ann.fetch('/game/rolling/', init)).status);
      }
    }
    for (const instance of instances) {
      await instance[Symbol.asyncDispose]();
      await postTwice();
      stack.use(await startInstance(instance.port));
    }

    expect(statuses).toEqual([200, 200, 200, 200]);
    await ann.game.send({ type: 'play' });
    await untilShown(ann.game, { pile: ['A1'] });
  });
});
