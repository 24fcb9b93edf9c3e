import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import {
  createHealthProbe,
  HEALTH_BODY_BYTES_MAX,
} from '../../../../runtime/workload/process/health.http.ts';

const health = createHealthProbe({ clock: systemClock });
const NEVER = new AbortController().signal;

/** Answers each connection as told, byte by byte, and keeps what it was asked. */
async function responding(respond: (socket: Socket) => void) {
  const requests: string[] = [];
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => socket.destroy());
    socket.once('data', (data) => {
      requests.push(data.toString('latin1'));
      respond(socket);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  const port = address !== null && typeof address === 'object' ? address.port : 0;
  return {
    port,
    requests,
    [Symbol.dispose](): void {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}

async function probeOf(
  respond: (socket: Socket) => void,
  { timeoutMs = 2_000, path = '/health' } = {},
) {
  using server = await responding(respond);
  return await health.probe({ port: server.port, path, timeoutMs }, NEVER);
}

const PASSED = { ok: true, status: 200 };

describe('HealthProbe', () => {
  it('requests the path on a new connection', async () => {
    using server = await responding((socket) => socket.end('HTTP/1.1 200 OK\r\n\r\n'));
    await health.probe({ port: server.port, path: '/ready?deep=1', timeoutMs: 2_000 }, NEVER);
    expect(server.requests).toHaveLength(1);
    expect(server.requests[0]).toMatch(/^GET \/ready\?deep=1 HTTP\/1\.1\r\n/);
    expect(server.requests[0]).toMatch(/\r\nconnection: close\r\n/i);
  });

  it.each([
    ['a body of known length', 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'],
    ['chunks', 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n'],
    ['an early hint before', 'HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\n\r\n'],
  ])('accepts status 200 with %s', async (_, respond) => {
    expect(await probeOf((socket) => socket.end(respond))).toEqual(PASSED);
  });

  it('accepts any 2xx, and any status below 500 for the root path', async () => {
    const created = 'HTTP/1.1 204 No Content\r\n\r\n';
    expect(await probeOf((socket) => socket.end(created))).toEqual({ ok: true, status: 204 });
    const found = 'HTTP/1.1 302 Found\r\nLocation: /login\r\n\r\n';
    expect(await probeOf((socket) => socket.end(found), { path: '/' })).toEqual({
      ok: true,
      status: 302,
    });
  });

  it('only connects to a TCP service, and closes the connection cleanly', async () => {
    const server = createServer();
    const left = once(server, 'connection').then(async ([socket]: Socket[]) => {
      socket?.write('hello');
      socket?.resume();
      await once(socket as Socket, 'end');
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as { port: number };
    const seen = await health.probe({ port, path: null, timeoutMs: 2_000 }, NEVER);
    expect(seen).toEqual({ ok: true, status: null });
    await left;
    server.close();
  });

  it('does not wait for the end of an enormous body', async () => {
    const head = 'HTTP/1.1 200 OK\r\n\r\n';
    const body = 'x'.repeat(HEALTH_BODY_BYTES_MAX + 1);
    expect(await probeOf((socket) => socket.write(head + body))).toEqual(PASSED);
  });

  it.each([
    ['HTTP/1.1 302 Found\r\nLocation: /health2\r\n\r\n', 302, 'HTTP 302'],
    ['HTTP/1.1 500 Oh\r\n\r\n', 500, 'HTTP 500'],
    ['HTTP/1.1 101 Up\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n', 101, 'HTTP 101'],
    ['HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok', 200, 'HTTP 200, but the body was truncated'],
    ['hello\r\n', null, 'no valid response (HPE_INVALID_CONSTANT)'],
    [
      `HTTP/1.1 200 OK\r\nx: ${'x'.repeat(20_000)}\r\n\r\n`,
      null,
      'no valid response (HPE_HEADER_OVERFLOW)',
    ],
    ['', null, 'connection reset before a response'],
  ])('fails for %j', async (respond, status, message) => {
    expect(await probeOf((socket) => socket.end(respond))).toEqual({ ok: false, status, message });
  });

  it.each([
    ['', null, 'no response within 30 ms'],
    ['HTTP/1.1 200 OK\r\n', null, 'no response within 30 ms'],
    ['HTTP/1.1 200 OK\r\n\r\nx', 200, 'HTTP 200, but the body was not complete within 30 ms'],
  ])('times out if the response stops after %j', async (respond, status, message) => {
    const result = await probeOf((socket) => socket.write(respond), { timeoutMs: 30 });
    expect(result).toEqual({ ok: false, status, message });
  });

  it('reports "connection refused" if nothing listens before the timeout', async () => {
    using server = await responding(() => {});
    const { port } = server;
    server[Symbol.dispose]();
    for (const timeoutMs of [15, 200]) {
      const request = { port, path: '/', timeoutMs, connectWithinMs: 30 };
      const result = await health.probe(request, NEVER);
      const refused = { ok: false, status: null, message: 'connection refused' };
      expect(result).toEqual({ ...refused, isRefused: true });
    }
  });

  it('rejects immediately when it is aborted', async () => {
    const abort = new AbortController();
    using server = await responding(() => abort.abort(new Error('enough')));
    const request = { port: server.port, path: '/', timeoutMs: 60_000 };
    await expect(health.probe(request, abort.signal)).rejects.toThrow('enough');
  });
});
