import { once } from 'node:events';
import { WebSocket, WebSocketServer } from 'ws';
import {
  assign,
  createActor,
  createMachine,
  fromPromise,
  fromTransition,
  sendParent,
  sendTo,
  setup,
} from 'xstate';
import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { detailedChartOf } from '../../../../../runtime/library/charts/action-text.ts';
import { connectInspector } from '../../../../../runtime/library/live/client.ts';
import { startTree } from '../../../../../runtime/library/start-tree.ts';
import { appsWorld } from '../../../../support/inspector/apps-world.ts';
import { eventually, until } from '../../../../support/until.ts';

const till = createMachine({
  id: 'till',
  initial: 'idle',
  on: {
    charge: { actions: sendParent({ type: 'charged', cents: 5 }) },
    jam: {
      actions: () => {
        throw new Error('The drawer is stuck.');
      },
    },
  },
  states: { idle: {} },
});

const cart = setup({
  actors: { till },
  guards: {
    hasItems: ({ context }) => context.items > 0,
    isStaff: ({ event }) => event.role === 'staff',
  },
}).createMachine({
  id: 'cart',
  context: { items: 0 },
  initial: 'browsing',
  invoke: { id: 'till', src: 'till' },
  states: {
    browsing: {
      on: {
        add: { actions: assign({ items: ({ context }) => context.items + 1 }) },
        pay: { guard: 'hasItems', target: 'paying' },
        discount: { guard: 'isStaff' },
        break: { actions: assign(({ event }) => event.missing.field) },
      },
    },
    paying: { entry: sendTo('till', { type: 'charge' }), on: { charged: 'paid' } },
    paid: { after: { 60_000: 'browsing' } },
  },
});

function start(logic, inspect, options = {}) {
  const actor = createActor(logic, { inspect, ...options });
  actor.subscribe({ error: () => {} });
  onTestFinished(() => void actor.stop());
  return actor.start();
}

/** Stands in for the inspector, to see the bytes that leave the app. */
async function wire() {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  await once(server, 'listening');
  const messages = [];
  server.on('connection', (socket) => socket.on('message', (data) => messages.push(data)));
  onTestFinished(() => {
    for (const socket of server.clients) socket.terminate();
    server.close();
  });
  const inspect = connectInspector({ url: `ws://127.0.0.1:${server.address().port}` });
  return {
    server,
    messages,
    inspect,
    has: (text) => until(() => messages.join('').includes(text)),
  };
}

describe('connectInspector', () => {
  let at;
  beforeAll(async () => {
    at = await appsWorld({ allowSend: true });
    return () => at[Symbol.asyncDispose]();
  });

  it('shows an app beside a tree, with its steps in the order of their causes', async () => {
    const actor = start(cart, at.connect('shop'));
    for (const type of ['pay', 'add', 'pay']) actor.send({ type });

    const { steps, context, timers } = await at.details('shop/cart', (shown) =>
      expect(shown.timers).toHaveLength(1),
    );
    expect(context).toEqual({ items: 1 });
    expect(timers[0].event).toBe('after 1 min');
    expect(steps.map(({ event, taken, refusedBy }) => [event, taken, refusedBy])).toEqual([
      ['xstate.init', [], undefined],
      ['pay', [], 'hasItems'],
      ['add', ['browsing|add|0'], undefined],
      ['pay', ['browsing|pay|0'], undefined],
      ['charged', ['paying|charged|0'], undefined],
    ]);
    expect((await at.rows('shop')).map(({ path, kind, state }) => [path, kind, state])).toEqual([
      ['shop', 'app', 'connected'],
      ['shop/cart', 'worker', 'paid'],
      ['shop/cart/till', 'own', 'idle'],
    ]);
    const events = (await at.log('shop')).filter(({ kind }) => kind === 'event').slice(2);
    expect(events.map(({ source, path, text, state }) => [source, path, text, state])).toEqual([
      [undefined, 'shop/cart', 'pay', 'paying'],
      ['shop/cart', 'shop/cart/till', 'charge', 'idle'],
      ['shop/cart/till', 'shop/cart', 'charged', 'paid'],
    ]);
    expect(events.at(-1).detail).toBe('cents: 5');
  });

  it('evaluates the guards of the selected actor, and of no other', async () => {
    const hasItems = vi.fn(() => false);
    const inspect = at.connect('guards');
    const actor = start(cart, inspect);
    start(cart.provide({ guards: { hasItems } }), inspect).send({ type: 'add' });

    const guarded = ({ accepts }) => accepts.filter(({ guard }) => guard !== undefined);
    await at.details('guards/cart', (shown) =>
      expect(guarded(shown)).toEqual([
        { event: 'pay', isEnabled: false, guard: 'hasItems' },
        { event: 'discount', isEnabled: true, guard: 'isStaff' },
      ]),
    );
    actor.send({ type: 'add' });
    await at.details('guards/cart', (shown) =>
      expect(shown.accepts).toContainEqual({ event: 'pay', isEnabled: true }),
    );
    expect(hasItems).not.toHaveBeenCalled();
    expect((await at.machines()).filter(({ name }) => name === 'cart')).toMatchObject([
      { actors: 2 },
    ]);
  });

  it('shows a crash with its event, state and stack, and forgets the children', async () => {
    start(cart, at.connect('crashes')).send({ type: 'break', by: 'ann' });

    const { crash, status } = await at.details('crashes/cart', (shown) =>
      expect(shown.crash).toBeDefined(),
    );
    expect(status).toBe('crashed');
    expect(crash).toMatchObject({ event: 'break', detail: 'by: "ann"', state: 'browsing' });
    expect(crash.message).toContain("'field'");
    expect(crash.frames[0]).toContain(import.meta.filename);
    await eventually(async () =>
      expect(await at.rows('crashes')).toMatchObject([{ path: 'crashes' }]),
    );
  });

  it("shows a child's error, which crashes a parent that does not handle it", async () => {
    start(cart, at.connect('children')).getSnapshot().children.till.send({ type: 'jam' });

    const child = await at.details('children/cart/till', (shown) =>
      expect(shown.status).toBe('crashed'),
    );
    expect(child.crash).toMatchObject({ message: 'The drawer is stuck.', state: 'idle' });
    expect(child.crash.frames[0]).toContain(import.meta.filename);
  });

  it.each([
    ['ends its parent', 'done', ['ended', 'ended/other']],
    [
      'has its parent replace it',
      { target: 'open', reenter: true },
      ['replaced', 'replaced/other', 'replaced/shop', 'replaced/shop/till'],
    ],
  ])('shows the last step of a child that %s', async (_, charged, paths) => {
    const inspect = at.connect(paths[0]);
    start(createMachine({ id: 'other', description: 'long '.repeat(1_000) }), inspect);
    const open = { invoke: { id: 'till', src: till }, on: { charged } };
    const states = { open, done: { type: 'final' }, unused: { initial: 'leftover' } };
    const shop = start(createMachine({ id: 'shop', initial: 'open', states }), inspect);
    shop.getSnapshot().children.till.send({ type: 'charge' });

    await eventually(async () => {
      expect((await at.rows(paths[0])).map(({ path }) => path)).toEqual(paths);
      expect((await at.log(paths[0])).filter(({ kind }) => kind === 'event')).toMatchObject([
        { text: 'charge', state: 'idle' },
        { text: 'charged', source: `${paths[0]}/shop/till` },
      ]);
    });
  });

  it('makes room for new charts when an app leaves', async () => {
    const { url } = at;
    const chartOf = (name) => ({ name, root: detailedChartOf(till).root });
    for (const name of ['first', 'second']) {
      const socket = new WebSocket(url);
      await once(socket, 'open');
      const frames = Array.from({ length: 400 }, (_, count) => `${name}${count}`).flatMap(
        (path) => [
          { type: 'chart', key: path, chart: chartOf(path) },
          { type: 'start', path, chart: path },
          {
            type: 'step',
            path,
            isLate: true,
            status: 'active',
            value: 'idle',
            tags: [],
            taken: [],
          },
        ],
      );
      socket.send(JSON.stringify([{ type: 'hello', name, allowSend: false }, ...frames]));
      await at.details(`${name}/${name}399`, ({ machine }) => expect(machine).toBe(`${name}399`));
      socket.close();
      await eventually(async () => expect(await at.rows(name)).toEqual([]));
    }
  });

  it('shows the actors of a tree that has it as its observer', async () => {
    const tree = await startTree(
      { id: 'root', type: 'supervisor', children: [{ id: 'basket', logic: cart }] },
      { inspect: at.connect('trees'), logger: () => {} },
    );
    onTestFinished(() => tree.stop());
    for (const type of ['add', 'pay']) tree.send('root/basket', { type });
    await at.details('trees/basket', ({ active }) => expect(active).toEqual(['paid']));

    tree.snapshotOf('root/basket').children.till.send({ type: 'jam' });
    const { previous } = await at.details('trees/basket', ({ active }) =>
      expect(active).toEqual(['browsing']),
    );
    expect((await at.details(previous)).status).toBe('crashed');
  });

  it("keeps an app's paused moment for an actor that is selected later, until the page resumes", async () => {
    const actor = start(cart, at.connect('paused'));
    await at.details('paused/cart/till');
    const heldItems = async () => {
      at.page.seen.length = 0;
      at.page.send({ type: 'watch', path: 'paused/cart' });
      const { details } = await at.page.first(
        ({ type, path }) => type === 'held' && path === 'paused/cart',
      );
      return details.context.items;
    };

    for (const items of [0, 1]) {
      at.page.seen.length = 0;
      at.page.send({ type: 'pause', isOn: true });
      await at.page.first(({ type }) => type === 'paused');
      actor.send({ type: 'add' });
      await at.details('paused/cart', ({ context }) => expect(context.items).toBe(items + 1));
      expect(await heldItems()).toBe(items);
      at.page.send({ type: 'pause', isOn: false });
    }
  });

  it('adopts the actors of a system that is already running', async () => {
    const actor = start(cart, undefined);
    actor.system.inspect(at.connect('late'));
    for (const type of ['add', 'add']) actor.send({ type });
    await at.details('late/cart', ({ context }) => expect(context).toEqual({ items: 2 }));
  });

  it.each([
    [true, true, true],
    [true, false, false],
    [false, true, false],
  ])(
    'with allowSend %s in the inspector and %s in the app, delivers: %s',
    async (page, app, ok) => {
      await using readOnly = page ? undefined : await appsWorld();
      const [world, name] = [readOnly ?? at, `sends-${app}`];
      world.page.seen.length = 0;
      const actor = start(cart, world.connect(name, { allowSend: app }));
      await world.details(`${name}/cart`);

      world.page.send({ type: 'send', path: `${name}/cart`, event: { type: 'add' } });
      const answer = await world.page.first(({ type }) => type === 'sent' || type === 'refused');
      expect(answer.ok === true).toBe(ok);
      await eventually(() => expect(actor.getSnapshot().context.items).toBe(ok ? 1 : 0));
      if (ok) expect((await at.log(name)).map(({ kind }) => kind)).toContain('audit');
    },
  );

  it('sends the timers of an actor that is not selected, but runs none of its guards', async () => {
    const { messages, inspect, has } = await wire();
    const actor = start(cart, inspect);
    for (const type of ['add', 'pay']) actor.send({ type });
    await has('"waits"');
    const frames = messages.flatMap((message) => JSON.parse(message));
    expect(frames.find(({ type }) => type === 'waits')).toEqual({
      type: 'waits',
      path: 'cart',
      timers: [{ event: 'xstate.after.60000.cart.paid', inMs: expect.any(Number) }],
    });
  });

  it('ignores the events and the nonsense of another program on the port', async () => {
    const { server, inspect, has } = await wire();
    const actor = start(cart, inspect);
    await has('step');

    const [socket] = server.clients;
    socket.send(JSON.stringify({ type: 'send', path: 'cart', event: { type: 'add' } }));
    socket.send('nonsense');
    await once(socket, 'close');
    expect(actor.getSnapshot()).toMatchObject({ status: 'active', context: { items: 0 } });
  });

  it('lets no secret leave the app', async () => {
    const { messages, inspect, has } = await wire();
    const login = setup({
      actors: {
        fetchToken: fromPromise(async () => 'leak-output'),
        token: fromTransition((same) => same, 'leak-reducer'),
      },
    }).createMachine({
      context: ({ input, spawn }) => ({
        user: input,
        later: spawn('fetchToken'),
        live: spawn('token'),
      }),
      initial: 'asking',
      states: {
        asking: { invoke: { src: 'fetchToken', input: 'leak-input', onDone: 'in' } },
        in: {
          on: {
            fail: {
              actions: () => {
                throw new Error(
                  'Cannot reach postgres://ann:leak-url@db/shop, with password=leak-text',
                );
              },
            },
          },
        },
      },
    });
    const actor = start(login, inspect, { input: { name: 'ann', password: 'leak-context' } });
    await until(() => actor.getSnapshot().matches('in'));
    const field = { nodeType: 1, ownerDocument: {}, value: 'leak-element' };
    actor.send({ type: 'submit', apiKey: 'leak-field', target: field });
    actor.send({ type: 'setPassword', value: 'leak-event' });
    actor.send({ type: 'change', field: 'password', value: 'leak-form' });
    actor.send({ type: 'fill', inputs: [{ name: 'apiToken', value: 'leak-input' }] });
    actor.send({ type: 'post', body: JSON.stringify({ password: 'leak-json' }) });
    const headers = [['Authorization', 'leak-pair']];
    actor.send({ type: 'refused', headers, error: new Error('Bearer leak-0123456789') });
    actor.send({ type: 'fail' });

    await has('Cannot reach');
    expect(messages.join('').match(/leak-\w+/g)).toBeNull();
    expect(messages.join('')).toContain('ann');
  });

  it.each([
    ['a list', (rows) => rows],
    ['an object', (rows) => Object.fromEntries(rows.map((row) => [row.id, row]))],
    ['a map', (rows) => new Map(rows.map((row) => [row.id, row]))],
  ])('sends at most 10 kB for a click beside 50,000 rows in %s', async (_, collect) => {
    const { messages, inspect, has } = await wire();
    const note = '漢字 "quoted" '.repeat(20);
    const rows = collect(Array.from({ length: 50_000 }, (__, id) => ({ id, note })));
    const table = createMachine({
      context: { rows, selected: 'none' },
      on: { click: { actions: assign({ selected: ({ event }) => `row ${event.id}` }) } },
    });
    const actor = start(table, inspect);
    await has('"selected":"none"');

    messages.length = 0;
    actor.send({ type: 'click', id: 7, rows });
    await has('"selected":"row 7"');
    expect(Buffer.concat(messages).length).toBeLessThanOrEqual(10_000);
  });

  it('sends each chart once, and says when it leaves actors out', async () => {
    const { messages, inspect, has } = await wire();
    const item = () => createMachine({ id: 'item', initial: 'shown', states: { shown: {} } });
    start(item(), inspect);
    await has('step');

    const machines = [item(), item()];
    for (let count = 0; count < 10_000; count++)
      createActor(machines[count % 2], { inspect }).start();
    await has('"omitted"');
    const counts = Object.groupBy(messages.flatMap(JSON.parse), ({ type }) => type);
    expect(counts.chart).toHaveLength(1);
    expect(new Set(counts.start.map(({ path }) => path)).size).toBe(10_000);
  });

  it('says that it cannot show the actors of XState 6', async () => {
    at.connect('next')({ type: '@xstate.transition', actorRef: {} });
    await eventually(async () =>
      expect((await at.log()).map(({ text }) => text).join()).toContain('XState 6'),
    );
  });

  it('survives data that throws when it is read', async () => {
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const actor = start(createMachine({ id: 'odd', context: { proxy } }), at.connect('odd'));
    actor.send({ type: 'poke', proxy });
    await at.details('odd/odd', ({ steps }) => expect(steps).toHaveLength(2));
    expect(actor.getSnapshot().status).toBe('active');
  });

  it('sets no timer on a fake clock, and adds no app when it is called again', () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const options = { url: at.url, name: 'tests' };
    start(till, connectInspector(options));
    expect(vi.getTimerCount()).toBe(0);
    expect(connectInspector({ ...options })).toBe(connectInspector(options));
  });

  it('opens no socket on a public web page, unless it has a url', () => {
    const WebSocket = vi.fn(function refuse() {
      throw new Error('Refused by the policy of the page.');
    });
    onTestFinished(() => void vi.unstubAllGlobals());
    vi.stubGlobal('WebSocket', WebSocket).stubGlobal('location', { hostname: 'shop.example' });
    start(till, connectInspector({ name: 'public' }));
    expect(WebSocket).not.toHaveBeenCalled();

    const actor = start(till, connectInspector({ name: 'public', url: 'ws://127.0.0.1:9' }));
    expect(WebSocket).toHaveBeenCalled();
    expect(actor.getSnapshot().status).toBe('active');
  });
});
