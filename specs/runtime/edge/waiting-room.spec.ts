import type { RequestListener } from 'node:http';
import { connect, type Socket } from 'node:net';
import { describe, expect, it } from 'vitest';
import type { EdgeLimits } from '../../../runtime/edge/limits.ts';
import type { AppSettings } from '../../../runtime/edge/routing-table.ts';
import { NO_LISTENER } from '../../../runtime/edge/upstream-tls.ts';
import { until } from '../../support/until.ts';
import { codeIn, getAt, startEdge, statusesOf, type EdgeWorld } from './edge-world.ts';

const EXPECTED = { waitMs: 3_600_000 };
const GET = getAt('a', '/app/');
const post = (body: string): string =>
  `POST /app/ HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
const echo: RequestListener = (request, response) => {
  const pieces: Buffer[] = [];
  request.on('data', (piece) => pieces.push(piece));
  request.on('end', () => response.end(Buffer.concat([Buffer.from('got '), ...pieces])));
};
const waiting = (world: EdgeWorld, count: number) =>
  until(() => world.routes.routeOf('app')?.waiting.size === count, `${count} requests that wait`);

async function withoutInstance(settings: AppSettings = EXPECTED, limits: Partial<EdgeLimits> = {}) {
  const world = await startEdge(limits);
  world.routes.publish('app', [], settings);
  return world;
}

describe('requests to an app without an instance', () => {
  it.each([false, true])(
    'wait for the next instance, with their bodies (streamed: %s)',
    async (streamsRequests) => {
      await using world = await withoutInstance({ ...EXPECTED, streamsRequests });
      const bodies = ['', 'one', 'two', 'x'.repeat(3_000_000)];
      const replies = bodies.map((body) => world.ask(post(body)));
      await waiting(world, bodies.length);
      world.routes.publish('app', [(await world.http(echo)).target]);
      for (const [at, reply] of replies.entries())
        expect((await reply).endsWith(`\r\n\r\ngot ${bodies[at]}`)).toBe(true);
    },
  );

  it('wait for an instance that has closed its port, until it opens it again', async () => {
    await using world = await withoutInstance();
    const upstream = await world.http(echo);
    await upstream.close();
    world.routes.publish('app', [upstream.target]);
    const replies = Promise.all([world.ask(GET), world.ask(post('order'))]);
    await waiting(world, 2);
    upstream.server.listen(upstream.target.port, '127.0.0.1');
    expect((await replies).flatMap(statusesOf)).toEqual([200, 200]);
    expect(upstream.received().match(/order/g)).toHaveLength(1);
  });

  it('wait if another server reports that its instance is not listening', async () => {
    const tunnels = {
      connect: ({ port }: { port: number }, onread: object) => {
        const socket = connect({ port, host: '127.0.0.1', onread } as { port: number });
        return socket.once('connect', () => socket.emit('secureConnect'));
      },
    };
    await using world = await startEdge({}, { tunnels });
    const gone = await world.net((socket) => socket.end(Buffer.of(NO_LISTENER)));
    world.routes.publish('app', [{ ...gone.target, machine: 'two' }], EXPECTED);
    const reply = world.ask(post('order'));
    await waiting(world, 1);
    world.routes.publish('app', [{ ...(await world.http(echo)).target, machine: 'two' }]);
    expect(await reply).toMatch(/got order$/);
  });

  it('get a 503 after waitMs, and later requests do not wait until the next deployment', async () => {
    await using world = await withoutInstance({ waitMs: 30, generation: 1 });
    expect(codeIn(await world.ask(GET))).toBe('MESH_ERR_EDGE_NO_TARGET');
    const room = world.routes.routeOf('app')?.waiting;
    expect(room?.isOpen).toBe(false);
    world.routes.publish('app', [], { waitMs: 30, generation: 1 });
    expect(room?.isOpen).toBe(false);
    world.routes.publish('app', [], { ...EXPECTED, generation: 2 });
    expect(room?.isOpen).toBe(true);
  });

  it.each([
    ['stopped', []],
    ['removed', null],
  ] as const)('get a 503 when the app is %s', async (_, targets) => {
    await using world = await withoutInstance();
    const reply = world.ask(GET);
    await waiting(world, 1);
    world.routes.publish('app', targets, { waitMs: 0 });
    expect(statusesOf(await reply)).toEqual([503]);
  });

  it.each([
    ['number', { connectionsMax: 8 }],
    ['bytes', { spoolMemoryBytesMax: 4 * 25_000 }],
  ])('are limited in %s, and a disconnect frees a slot', async (_, limits) => {
    await using world = await withoutInstance(EXPECTED, limits);
    const large = getAt('a', '/app/', `Cookie: ${'c'.repeat(10_000)}\r\n`);
    const [first] = [world.client().send(large), world.client().send(large)];
    await waiting(world, 2);
    expect(await world.ask(large)).toMatch(/^HTTP\/1.1 503 .*too many/s);
    first.socket.destroy();
    await waiting(world, 1);
    world.client().send(large);
    await waiting(world, 2);
  });
});

describe('a GET that crashes its instance', () => {
  /** It reads that many requests, and ends as a process does. */
  async function doomed(world: EdgeWorld, requests = 1) {
    const read = new Set<Socket>();
    const upstream = await world.net((socket) =>
      socket.once('data', () => read.add(socket).size === requests && void upstream.close()),
    );
    return upstream;
  }

  it('is retried on the replacement instance, never on the only remaining one', async () => {
    await using world = await withoutInstance();
    const [first, last] = [await doomed(world), await world.http(echo)];
    world.routes.publish('app', [last.target, first.target]);
    const reply = world.ask(GET);
    await waiting(world, 1);
    const next = await doomed(world);
    world.routes.publish('app', [last.target, next.target]);
    expect(codeIn(await reply)).toBe('MESH_ERR_EDGE_UPSTREAM_CLOSED');
    expect(next.received()).toContain('GET');
    expect(last.received()).toBe('');
  });

  it('is not retried if it was the only request in flight at the crash', async () => {
    await using world = await withoutInstance();
    const { target } = await doomed(world);
    world.routes.publish('app', [target]);
    const reply = world.ask(GET);
    await waiting(world, 1);
    world.routes.setAvailable(target.instance, false, true);
    expect(codeIn(await reply)).toBe('MESH_ERR_EDGE_UPSTREAM_CLOSED');
  });

  it('does not fail the requests that were in flight with it', async () => {
    await using world = await withoutInstance();
    const { target } = await doomed(world, 3);
    world.routes.publish('app', [target]);
    const replies = Promise.all([world.ask(GET), world.ask(GET), world.ask(GET)]);
    await waiting(world, 3);
    world.routes.setAvailable(target.instance, false, true);
    const next = await world.http(echo);
    world.routes.publish('app', [next.target]);
    expect((await replies).flatMap(statusesOf)).toEqual([200, 200, 200]);
  });

  it('is distinguished from a GET whose live instance only closes the connection', async () => {
    await using world = await withoutInstance();
    let requests = 0;
    const odd = await world.http((request, response) =>
      ++requests === 1 ? request.socket.end() : response.end(),
    );
    world.routes.publish('app', [(await world.http(echo)).target, odd.target]);
    expect(statusesOf(await world.ask(GET))).toEqual([200]);
    expect(requests).toBe(2);
  });
});
