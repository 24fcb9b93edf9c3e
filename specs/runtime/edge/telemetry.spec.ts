import { describe, expect, it, vi } from 'vitest';
import { until } from '../../support/until.ts';
import { getAt, startEdge, startEdgeFor, type EdgeWorld } from './edge-world.ts';

const get = (path: string, fields = ''): string => getAt('a.test:80', path, fields);

async function entries(world: EdgeWorld, count = 1): Promise<Record<string, unknown>[]> {
  await until(
    () => world.accesses.length >= count,
    () => `${count} lines, not ${world.accesses.length}`,
  );
  return world.accesses.map(({ line }) => JSON.parse(line) as Record<string, unknown>);
}

describe('the access log', () => {
  it("has one line per request, with Caddy's field names", async () => {
    await using world = await startEdgeFor((request, response) => {
      request.resume().on('end', () => response.writeHead(201).end('hello'));
    });
    const fields = 'User-Agent: a "b"\\\r\nReferer: http://x.test/?token=abc\r\nCookie: c=d\r\n';
    const reply = await world.ask(
      `POST /app/x?password=p&q=1 HTTP/1.1\r\nHost: a.test:80\r\n${fields}Content-Length: 3\r\n` +
        'Connection: close\r\n\r\nabc',
    );
    const id = /X-Request-Id: (.*)\r/.exec(reply)?.[1];
    expect(world.accesses[0]?.app).toBe('app');
    expect(await entries(world)).toEqual([
      {
        level: 'info',
        ts: expect.closeTo(Date.now() / 1000, -2) as number,
        request_id: id,
        app: 'app',
        instance: 'app-1',
        request: {
          remote_ip: '127.0.0.1',
          client_ip: '127.0.0.1',
          proto: 'HTTP/1.1',
          method: 'POST',
          host: 'a.test:80',
          uri: '/app/x?password=(secret)&q=1',
          headers: { 'User-Agent': ['a "b"\\'], Referer: ['http://x.test/?token=(secret)'] },
        },
        bytes_read: 3,
        duration: expect.any(Number) as number,
        size: 5,
        status: 201,
      },
    ]);
  });

  it('writes a fraction even for whole seconds, as GoAccess requires', async () => {
    vi.useFakeTimers({ now: 1_700_000_000_000, toFake: ['Date'] });
    try {
      await using world = await startEdgeFor((_, response) => response.end());
      await world.ask(get('/app/'));
      await entries(world);
      expect(world.accesses[0]?.line).toContain('"ts":1700000000.000,');
    } finally {
      vi.useRealTimers();
    }
  });

  it('records the cause and the instance of a 502', async () => {
    await using world = await startEdge();
    const { target } = await world.net((socket) => {
      socket.once('data', () => socket.end('HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n'));
    });
    world.routes.publish('app', [target]);
    const reply = await world.ask(get('/app/'));
    const [entry] = await entries(world);
    expect(entry).toMatchObject({
      level: 'error',
      app: 'app',
      instance: 'app-1',
      status: 502,
      size: reply.length - reply.indexOf('\r\n\r\n') - 4,
      error: {
        code: 'MESH_ERR_EDGE_RESPONSE_MALFORMED',
        message: expect.stringContaining('Content-Length') as string,
      },
    });
  });

  it('includes requests that match no app or cannot be parsed', async () => {
    await using world = await startEdge();
    await world.ask(get('/none/'));
    await world.ask('get / HTTP/1.1\r\n\r\n');
    const [unknown, unreadable] = await entries(world, 2);
    expect(unknown).toMatchObject({ status: 404, error: { code: 'MESH_ERR_EDGE_APP_UNKNOWN' } });
    expect(unreadable).toMatchObject({ status: 400, request: { remote_ip: '127.0.0.1' } });
    expect(world.accesses.map(({ app }) => app)).toEqual([null, null]);
  });

  it('records client disconnects and truncated responses', async () => {
    await using world = await startEdge();
    const { target, received } = await world.net((socket) => {
      socket.on('data', (chunk) => {
        if (chunk.includes('/whole'))
          socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok');
        if (chunk.includes('/half')) socket.end('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc');
      });
    });
    world.routes.publish('app', [target]);
    await world.ask(get('/app/whole'));
    // It comes by the same connection, which has carried a response.
    const client = world.client().send(get('/app/never'));
    await until(() => received().includes('/never'), 'the request');
    client.socket.destroy();
    expect((await entries(world, 2))[1]).toMatchObject({
      status: 499,
      size: 0,
      error: { message: expect.stringContaining('client') as string },
    });
    await world.ask(get('/app/half'));
    expect((await entries(world, 3))[2]).toMatchObject({
      status: 200,
      size: 3,
      error: {
        code: 'MESH_ERR_EDGE_RESPONSE_MALFORMED',
        message: expect.stringContaining('closed'),
      },
    });
  });
});
