/** @module-tag slow */
import { once } from 'node:events';
import { connect, type IncomingHttpStatusHeader } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { needs } from '../../../../support/needs.ts';
import { until } from '../../../../support/until.ts';
import { RawClient, codeIn } from '../../edge-world.ts';
import { FRAME, FrameClient, frame, request } from '../frames.ts';
import { ask, start, echoRequest } from '../http2-world.ts';

describe('HTTP/2 at a public address', needs('openssl'), () => {
  it('forwards a request and its response', async () => {
    const lines: string[] = [];
    const accessLog = { write: (_: string | null, line: string) => void lines.push(line) };
    await using world = await start({ accessLog, hstsSeconds: 60 }, echoRequest);
    const session = await world.session();
    const asked = { ':path': '/x?y=1', ':method': 'POST', cookie: ['c=1', 'd=2'], te: 'trailers' };
    const { headers, body, code } = await ask(session, asked, 'a body');
    expect(headers).toMatchObject({
      ':status': 200,
      'set-cookie': ['a=1', 'b=2'],
      'strict-transport-security': 'max-age=60',
      'x-request-id': expect.any(String),
    });
    expect(headers).not.toHaveProperty('connection');
    expect(code).toBe(0);
    expect(JSON.parse(body)).toEqual({
      method: 'POST',
      url: '/x?y=1',
      body: 'a body',
      headers: {
        host: 'a.test:443',
        cookie: 'c=1; d=2',
        'content-length': '6',
        via: '2.0 mycelium',
        'x-request-id': headers['x-request-id'],
        'x-forwarded-for': '127.0.0.1',
        'x-forwarded-proto': 'https',
        'x-forwarded-host': 'a.test:443',
      },
    });
    expect(JSON.parse(lines[0] ?? '')).toMatchObject({
      request: { proto: 'HTTP/2.0', method: 'POST', uri: '/x?y=1' },
      bytes_read: 6,
      status: 200,
    });
  });

  it('rejects the same requests as HTTP/1.1', async () => {
    await using world = await start(
      { limits: { bodyBytesMax: 10, headBytesMax: 2_000 } },
      echoRequest,
    );
    const session = await world.session();
    const codes = [
      [{ ':path': '/', ':authority': 'b.example' }, 'MESH_ERR_EDGE_HOST_UNKNOWN'],
      [{ ':path': '/', ':authority': 'a.test', host: 'b.test' }, 'MESH_ERR_EDGE_HOST_INVALID'],
      [{ ':path': '/a/..%2f../b' }, 'MESH_ERR_EDGE_TARGET_FORM'],
      [{ ':path': '/', ':method': 'BREW' }, 'MESH_ERR_EDGE_METHOD_UNKNOWN'],
      [{ ':path': '/', 'x-long': 'x'.repeat(2_000) }, 'MESH_ERR_EDGE_HEAD_TOO_LARGE'],
      [{ ':path': '/', ':method': 'POST' }, 'MESH_ERR_EDGE_BODY_TOO_LARGE'],
    ] as const;
    for (const [headers, code] of codes) {
      expect(codeIn((await ask(session, headers, 'x'.repeat(11))).body)).toBe(code);
      // Twice: what is known of the fields of one head must not be used for another.
      expect(codeIn((await ask(session, headers, 'x'.repeat(11))).body)).toBe(code);
      expect((await ask(session, { ':path': '/good' })).headers[':status']).toBe(200);
    }
    const paths = [...world.upstream.received().matchAll(/^[A-Z]+ (.*) HTTP/gm)];
    expect(paths.map(([, path]) => path)).toEqual(codes.map(() => '/good'));
  });

  it('resets the stream of a truncated response', async () => {
    await using world = await start({}, (_, response) => {
      response.write('half', () => response.destroy());
    });
    const { body, code } = await ask(await world.session(), { ':path': '/' });
    expect({ body, code }).toEqual({ body: 'half', code: 2 });
  });

  it('forwards early hints and each server-sent event immediately', async () => {
    await using world = await start({}, (_, response) => {
      response.writeEarlyHints({ link: '</a.css>; rel=preload' });
      response.writeHead(200, { 'Content-Type': 'text/event-stream' });
      response.write('data: 1\n\n');
    });
    const stream = (await world.session()).request({ ':path': '/' });
    stream.on('error', () => {});
    const [hints] = (await once(stream, 'headers')) as [IncomingHttpStatusHeader];
    expect(hints).toMatchObject({ ':status': 103, link: '</a.css>; rel=preload' });
    const [event] = (await once(stream, 'data')) as [Buffer];
    expect(event.toString()).toBe('data: 1\n\n');
    stream.close();
    await until(
      () => world.routes.inFlight('app-1') === 0,
      'the end of the request at the instance',
    );
  });

  it('carries a WebSocket on a stream (RFC 8441)', async () => {
    await using world = await start({});
    world.upstream.server.on('upgrade', (incoming, socket) => {
      expect(incoming.headers).toMatchObject({
        upgrade: 'websocket',
        'sec-websocket-protocol': 'p',
      });
      socket.write(
        'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n' +
          'Sec-WebSocket-Accept: x\r\nSec-WebSocket-Protocol: p\r\n\r\n',
      );
      socket.pipe(socket);
    });
    const session = await world.session();
    await once(session, 'remoteSettings');
    const stream = session.request(
      {
        ':method': 'CONNECT',
        ':protocol': 'websocket',
        ':path': '/chat',
        'sec-websocket-version': '13',
        'sec-websocket-protocol': 'p',
      },
      { endStream: false },
    );
    const [reply] = (await once(stream, 'response')) as [IncomingHttpStatusHeader];
    expect(reply).toMatchObject({ ':status': 200, 'sec-websocket-protocol': 'p' });
    expect(reply).not.toHaveProperty('sec-websocket-accept');
    const message = Buffer.from([0x81, 0x82, 0, 0, 0, 0, 0x68, 0x69]);
    stream.write(message);
    expect(((await once(stream, 'data')) as [Buffer])[0]).toEqual(message);
    const closed = world.edge.close(0);
    expect(((await once(stream, 'data')) as [Buffer])[0]).toEqual(Buffer.from([0x88, 2, 3, 0xe9]));
    stream.end();
    expect(await closed).toEqual({ cancelled: 1 });
  });

  it('ends a WebSocket stream after both close frames, and keeps serving requests', async () => {
    await using world = await start({});
    const close = Buffer.from([0x88, 2, 3, 0xe8]);
    world.upstream.server.on('upgrade', (_, socket) => {
      socket.write(
        'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
      );
      socket.once('data', () => socket.end(close));
    });
    const session = await world.session();
    await once(session, 'remoteSettings');
    for (let count = 0; count < 3; count++) {
      const asked = { ':method': 'CONNECT', ':protocol': 'websocket', ':path': '/' };
      const stream = session.request(asked, { endStream: false });
      // As browsers do: the stream ends with the close frame.
      stream.end(Buffer.from([0x88, 0x82, 0, 0, 0, 0, 3, 0xe8]));
      expect(await buffer(stream)).toEqual(close);
      expect(stream.rstCode).toBe(0);
      expect((await ask(session, { ':path': '/x' })).body).toBe('https /x');
    }
  });

  it('finishes in-flight requests before it closes, and accepts no new ones', async () => {
    let reply: (() => void) | undefined;
    await using world = await start({}, (_, response) => {
      reply = () => void response.end('done');
    });
    const session = await world.session();
    const responded = ask(session, { ':path': '/' });
    await until(() => reply !== undefined, 'a request under way');
    const goaway = once(session, 'goaway');
    const closed = world.edge.close(10_000);
    expect((await goaway)[0]).toBe(0);
    reply?.();
    expect(await responded).toMatchObject({ body: 'done', code: 0 });
    expect(await closed).toEqual({ cancelled: 0 });
  });

  it('serves the first concurrent requests of a connection that was opened before closing', async () => {
    await using world = await start();
    const socket = connectTcp({ port: world.port, host: '127.0.0.1' });
    await until(() => world.edge.counters().accepted === 1, 'the connection');
    const closed = world.edge.close(10_000, 5_000);
    const session = await world.session({ socket });
    const goaway = once(session, 'goaway');
    const asked = Array.from({ length: 5 }, () => ask(session, { ':path': '/' }));
    expect((await Promise.all(asked)).map(({ code }) => code)).toEqual([0, 0, 0, 0, 0]);
    await goaway;
    expect(await closed).toEqual({ cancelled: 0 });
  });

  it('works without TLS on the local port for a client with prior knowledge', async () => {
    await using world = await start({}, echoRequest);
    const session = connect(`http://127.0.0.1:${world.localPort}`);
    const asked = { ':path': '/app/x', ':method': 'POST' };
    const { body } = await ask(session, asked, 'a body');
    expect(JSON.parse(body)).toMatchObject({
      url: '/x',
      body: 'a body',
      headers: { 'x-forwarded-proto': 'http', 'x-forwarded-prefix': '/app' },
    });
    session.close();
  });

  it('is rejected after an HTTP/1.1 request on the same connection', async () => {
    await using world = await start();
    const client = new RawClient(world.localPort).send(
      'GET /app/x HTTP/1.1\r\nHost: localhost\r\n\r\n',
    );
    await client.receives('http /x');
    const reply = await client.send('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n').closed();
    expect(codeIn(reply)).toBe('MESH_ERR_EDGE_VERSION');
  });

  it('closes a connection that is idle or whose client does not read', async () => {
    const limits = { keepAliveTimeoutMs: 500, streamIdleTimeoutMs: 500, lingerTimeoutMs: 50 };
    await using world = await start({ limits }, (_, response) => {
      response.end(Buffer.alloc(50_000_000));
    });
    await world.frames();
    const socket = await world.secure('a.test', { ALPNProtocols: ['h2'] });
    const client = new FrameClient(socket);
    const widest = Buffer.from([0x7f, 0, 0, 0]);
    client.send(
      client.get(1, request('/')),
      frame(FRAME.windowUpdate, 0, 0, widest),
      frame(FRAME.windowUpdate, 0, 1, widest),
    );
    await client.receives(FRAME.data, 1);
    socket.pause();
    await until(
      () => world.edge.counters().connections === 0,
      () => `the end of ${JSON.stringify(world.edge.counters())}`,
    );
  });

  it("counts each request against the client's connection limit", async () => {
    await using world = await start({ limits: { connectionsMax: 8 } }, () => {});
    const session = await world.session();
    const codes: (number | undefined)[] = [];
    for (let count = 0; count < 4; count++)
      void ask(session, { ':path': '/' }).then(({ code }) => codes.push(code));
    // Half of the connections: one, and three requests.
    await until(() => codes.length > 0, 'a refusal');
    expect(codes).toEqual([7]);
    expect(world.edge.counters().refusals).toEqual({ MESH_ERR_EDGE_CONNECTIONS_LIMIT: 1 });
  });
});
