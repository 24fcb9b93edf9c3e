/** Who is shown what, and may change what: a table over every request and message that the server takes. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { describe, expect, it } from 'vitest';
import { WebSocket } from 'ws';
import { createMachine } from 'xstate';
import { chartOf } from '../../../../runtime/library/charts/chart.ts';
import { createDashboardApp as createApp } from '../../../../runtime/dashboard/server/app.ts';
import { RemoteInspectors } from '../../../../runtime/dashboard/server/remote-inspectors.ts';
import { Recordings } from '../../../../runtime/library/inspector/server/recordings.ts';
import { Rows } from '../../../../runtime/library/inspector/server/rows.ts';
import { DashboardViewers as Viewers } from '../../../../runtime/dashboard/server/viewers.ts';
import { WebSocketRouter } from '../../../../runtime/library/inspector/server/websocket-router.ts';
import { withChanges } from '../../../../runtime/dashboard/ui/app-changes.ts';
import { LIVE_PROTOCOL } from '../../../../runtime/library/inspector/ui/session-protocols.ts';
import { actorRow } from '../../library/inspector/ui/actor-row.ts';

const userOf = (name, seesAll, canChange) => {
  const mayView = (app) => seesAll || app === 'shop';
  const mayChange = (app) => canChange && mayView(app);
  return { name, seesAll, canChange, canSend: false, mayView, mayChange };
};
const USERS = {
  operator: userOf('root', true, true),
  alice: userOf('alice', false, false),
  bob: userOf('bob', false, true),
};

/** The name of whoever asks is his cookie. */
const authenticator = {
  isOwnHost: () => true,
  isSameOrigin: () => true,
  userOf: ({ cookie }) => USERS[cookie],
  addRoutes: () => undefined,
};

const instance = (app) => ({ instance: `${app}-1`, node: `node-of-${app}`, path: `mesh/${app}` });
const line = (app) => ({ app, instances: [instance(app)] });
const WORKLOADS = {
  available: true,
  apps: [line('blog'), line('shop')],
  nodes: ['node-of-blog', 'node-of-shop', 'node-3'],
  unreachable: ['node-3'],
  troubles: [{ app: 'blog' }, { app: 'shop' }, { app: null }],
};
const APP = { available: true, app: line('shop'), environment: [{ name: 'LOG', value: 'debug' }] };
const bodyOf = (request) => {
  if (request.view === 'workloads') return WORKLOADS;
  if (['machine', 'flowChart'].includes(request.what)) return { chart: chartOf(createMachine({})) };
  return request.view?.startsWith('app/') ? APP : { asked: request };
};

function world() {
  const asked = [];
  const app = createApp({
    authenticator,
    pageDir: '/nowhere',
    rows: new Rows(),
    recordings: new Recordings(),
    remotes: new RemoteInspectors(async () => ({ type: 'busy' })),
    ask: async (request) => {
      asked.push(request);
      return { type: 'body', body: bodyOf(request) };
    },
  });
  const request = (who, method, path, body) =>
    app.request(path, {
      method,
      headers: {
        host: 'mesh.example.com',
        ...(who && { cookie: who }),
        ...(body && { 'content-length': String(body.length) }),
      },
      ...(body && { body }),
    });
  return { app, asked, request };
}

const REFUSED = { alice: 403, bob: 403 };
const SHOWN = { alice: 200, bob: 200 };
const BOB = { alice: 403, bob: 200 };
const WRONG = { alice: 400, bob: 400, operator: 400 };
const ANONYMOUS = { ...REFUSED, operator: 404 };
const CHANGES = {
  restart: '{}',
  stop: '{}',
  run: '{}',
  rollback: '{"generation":1}',
  scale: '{"instances":2}',
};
/** Method, route, an address of it and what is sent; then what people get. Whoever sees all gets all. */
const REQUESTS = [
  ['GET', '/api/tree', '/api/tree', '', REFUSED],
  ['GET', '/api/log.jsonl', '/api/log.jsonl', '', REFUSED],
  ['GET', '/api/machines', '/api/machines', '', REFUSED],
  ['GET', '/api/machines/:key', '/api/machines/door', '', REFUSED],
  ['GET', '/api/machines/:key/coverage', '/api/machines/door/coverage', '', REFUSED],
  ['GET', '/api/actors/:path{.+}', '/api/actors/mesh/shop', '', REFUSED],
  ['GET', '/api/flows', '/api/flows', '', REFUSED],
  ['POST', '/api/flows/sample', '/api/flows/sample', '', REFUSED],
  ['GET', '/api/flows/:id', '/api/flows/1', '', REFUSED],
  ['GET', '/api/flows/charts/:name', '/api/flows/charts/instance', '', REFUSED],
  ['GET', '/api/cluster', '/api/cluster?find=4', '', REFUSED],
  ['GET', '/api/cluster/actor', '/api/cluster/actor?path=shop/order/4', '', REFUSED],
  ...['/api/cluster/preview', '/api/cluster/command'].map((route) => [
    'POST',
    route,
    route,
    '{"command":"pause","target":"shop/order/4"}',
    { ...REFUSED, operator: 403 },
  ]),
  ['GET', '/api/mesh', '/api/mesh', '', REFUSED],
  ['GET', '/api/messages', '/api/messages', '', REFUSED],
  ['GET', '/api/workloads', '/api/workloads', '', SHOWN],
  ['GET', '/api/workloads/:app', '/api/workloads/shop', '', SHOWN],
  ['GET', '/api/workloads/:app', '/api/workloads/blog', '', REFUSED],
  ['GET', '/api/workloads/:app', '/api/workloads/bl%6fg', '', REFUSED],
  ['GET', '/api/workloads/:app', '/api/workloads/shop?recording=1', '', ANONYMOUS],
  ['GET', '/api/*', '/api/workloads/shop?machine=beta', '', { ...REFUSED, operator: 500 }],
  ['GET', '/api/members', '/api/members', '', REFUSED],
  ['GET', '/api/workloads/:app/traffic', '/api/workloads/shop/traffic?hours=168', '', SHOWN],
  ['GET', '/api/workloads/:app/traffic', '/api/workloads/blog/traffic?hours=168', '', REFUSED],
  ['GET', '/api/workloads/:app/traffic', '/api/workloads/shop/traffic?hours=1e9', '', WRONG],
  ...Object.entries(CHANGES).flatMap(([what, body]) => [
    ['POST', `/api/workloads/:app/${what}`, `/api/workloads/shop/${what}`, body, BOB],
    ['POST', `/api/workloads/:app/${what}`, `/api/workloads/blog/${what}`, body, REFUSED],
  ]),
  ['POST', '/api/recordings', '/api/recordings', 'no recording', { ...REFUSED, operator: 400 }],
];

describe('createApp', () => {
  it.each(REQUESTS)('%s %s: authorizes %s by role', async (method, _, path, body, gets) => {
    const { request, asked } = world();
    expect((await request(undefined, method, path, body)).status).toBe(401);
    for (const who of ['alice', 'bob']) {
      asked.length = 0;
      expect([who, (await request(who, method, path, body)).status]).toEqual([who, gets[who]]);
      expect(asked).toHaveLength(gets[who] === 200 ? 1 : 0);
    }
    expect((await request('operator', method, path, body)).status).toBe(gets.operator ?? 200);
  });

  it('has no routes besides those in the authorization table', () => {
    const known = Map.groupBy(REQUESTS, ([method, route]) => JSON.stringify([method, route]));
    const { app } = world();
    const routes = app.routes.filter(({ method, path }) => method !== 'ALL' && path !== '/*');
    expect(routes.map(({ method, path }) => JSON.stringify([method, path])).toSorted()).toEqual(
      [...known.keys()].toSorted(),
    );
  });

  it("shows limited users their apps without actors, variables or other users' agents", async () => {
    const { request } = world();
    const shop = { ...line('shop'), instances: [{ ...instance('shop'), path: '' }] };
    expect(await (await request('alice', 'GET', '/api/workloads')).json()).toEqual({
      available: true,
      apps: [shop],
      nodes: ['node-of-shop'],
      unreachable: [],
      troubles: [{ app: 'shop' }],
    });
    expect(await (await request('bob', 'GET', '/api/workloads/shop')).json()).toEqual({
      available: true,
      app: shop,
      environment: null,
    });
    expect(await (await request('operator', 'GET', '/api/workloads')).json()).toEqual(WORKLOADS);
  });

  it('responds with an error if the UI files are missing', async () => {
    const response = await world().request('operator', 'GET', '/');
    expect(response.status).toBe(500);
    expect((await response.json()).error.code).toBe('MESH_ERR_INSPECT_PAGE');
  });

  it('passes on the user who requested a change', async () => {
    const { request, asked } = world();
    await request('bob', 'POST', '/api/workloads/shop/scale', '{"instances":3}');
    expect(asked).toEqual([{ what: 'scale', app: 'shop', instances: 3, by: 'bob' }]);
  });

  it.each(['{"instances":0}', '{"instances":1.5}', '{}', '[', '{"instances":2,"app":"blog"}'])(
    'rejects a scale request with the body %s',
    async (body) => {
      const { request, asked } = world();
      const response = await request('bob', 'POST', '/api/workloads/shop/scale', body);
      expect(response.status).toBe(400);
      expect(asked).toEqual([]);
    },
  );
});

/** A server of pages, and one page of that visitor. */
async function pageOf(who) {
  const sent = [];
  const rows = new Rows();
  rows.apply({ cursor: 1, actors: [actorRow('mesh')], gone: [], log: [] }, true);
  const options = { title: 'mesh', hasMesh: true, rows, notify: (one) => sent.push(one) };
  const viewers = new Viewers(options);
  const find = (_, user) => (socket) => viewers.join(socket, user);
  const router = new WebSocketRouter({ authenticator, routes: { '/live': { find } } });
  const server = createServer().listen(0, '127.0.0.1');
  server.on('upgrade', (request, socket, head) => router.upgrade(request, socket, head));
  await once(server, 'listening');
  const url = `ws://127.0.0.1:${server.address().port}/live`;
  const socket = new WebSocket(url, [LIVE_PROTOCOL], { headers: { cookie: who } });
  await once(socket, 'open');
  return {
    viewers,
    told: sent,
    async ask(message) {
      const reply = once(socket, 'message');
      socket.send(JSON.stringify(message));
      return JSON.parse((await reply)[0]);
    },
    /** Resolves when the server has taken all messages before. */
    async send(message) {
      socket.send(JSON.stringify(message));
      await this.ask({ type: 'resume', cursor: 0 });
    },
    next: async () => JSON.parse((await once(socket, 'message'))[0]),
    async [Symbol.asyncDispose]() {
      socket.terminate();
      await new Promise((resolve) => void server.close(resolve));
    },
  };
}

describe('Viewers', () => {
  it('shows limited users no actors, and builds no rows for them', async () => {
    await using page = await pageOf('bob');
    const all = await page.ask({ type: 'resume', cursor: 0 });
    expect(all).toMatchObject({ actors: [], log: [], seesAll: false, canChange: true });
    expect(page.told).toEqual([]);
    await using other = await pageOf('operator');
    const everything = await other.ask({ type: 'resume', cursor: 0 });
    expect(everything).toMatchObject({ actors: [{ path: 'mesh' }], seesAll: true });
    expect(other.told).toEqual([{ type: 'looking', isOn: true }]);
  });

  it.each([
    { type: 'watch', path: 'mesh' },
    { type: 'follow', view: 'mesh' },
    { type: 'follow', view: 'messages' },
    { type: 'follow', view: 'app/blog' },
    { type: 'send', path: 'mesh', event: { type: 'stop' } },
    { type: 'at', seq: 1 },
  ])('rejects %j from a limited user', async (message) => {
    await using page = await pageOf('bob');
    expect(await page.ask(message)).toMatchObject({
      type: 'refused',
      code: 'MESH_ERR_INSPECT_RIGHTS',
    });
    expect(page.told).toEqual([]);
  });

  it('sends a browser only the actors that it displays, and builds no rows if it displays none', async () => {
    await using page = await pageOf('operator');
    expect(await page.ask({ type: 'resume', cursor: 0, only: [] })).toMatchObject({ actors: [] });
    expect(page.told).toEqual([]);
    await page.ask({ type: 'resume', cursor: 0, only: ['shop'] });
    const next = page.next();
    const paths = ['blog', 'shop.1', '@instances/shop-1'].map((one) => `mesh/agents/node-1/${one}`);
    const delta = (actors) => ({
      cursor: 2,
      actors: actors.map((one) => actorRow(one)),
      gone: [],
      log: [],
    });
    page.viewers.sendRows(delta([paths[0]]), false);
    page.viewers.sendRows(delta(paths), false);
    expect((await next).actors.map(({ path }) => path)).toEqual([paths[1]]);
  });

  it('sends the list of apps once, and then only its changes', async () => {
    await using page = await pageOf('operator');
    await page.send({ type: 'follow', view: 'workloads', takesChanges: true });
    const sendApps = (apps) => {
      const next = page.next();
      page.viewers.sendToFollowers({
        type: 'view',
        view: 'workloads',
        body: { ...WORKLOADS, apps },
      });
      return next;
    };
    const { body } = await sendApps([line('blog'), line('old'), line('shop')]);
    const apps = [line('blog'), { ...line('shop'), state: 'failed' }, line('new')];
    const { changes } = await sendApps(apps);
    expect(changes.changed).toEqual([{ app: 'shop', state: 'failed' }, line('new')]);
    expect(withChanges(body, changes)).toEqual({ ...WORKLOADS, apps });
    expect(withChanges(body, changes).apps[0]).toBe(body.apps[0]);
  });

  it('sends limited users only the changes to their own apps', async () => {
    await using page = await pageOf('alice');
    await page.send({ type: 'follow', view: 'workloads' });
    expect(page.told).toEqual([{ type: 'following', views: ['workloads'] }]);
    const sendApps = (apps) =>
      page.viewers.sendToFollowers({
        type: 'view',
        view: 'workloads',
        body: { ...WORKLOADS, apps },
      });
    const first = page.next();
    sendApps([line('blog'), line('shop')]);
    expect((await first).body.apps.map(({ app }) => app)).toEqual(['shop']);
    const second = page.next();
    sendApps([line('shop')]);
    sendApps([line('blog')]);
    expect((await second).body.apps).toEqual([]);
  });
});
