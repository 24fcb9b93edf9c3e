/** @module-tag slow */
import { createHash, randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { until } from '../../../support/until.ts';
import {
  startEdge,
  startEdgeFor,
  startRawEdge,
  statusesOf,
  type EdgeWorld,
  type Upstream,
} from '../edge-world.ts';

const MIB = 2 ** 20;
/** What the edge reads at once. */
const READ_BYTES = 64 * 1024;
const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');
const POST = 'POST /app/ HTTP/1.1\r\nHost: localhost\r\n';

describe('a slow client', () => {
  it('reaches no instance before its request is complete', async () => {
    await using world = await startEdgeFor((incoming, response) => void incoming.pipe(response));
    const client = world.client().send(`${POST}Content-Length: 10\r\n\r\nxyz`);
    const other = await fetch(`http://127.0.0.1:${world.port}/app/`, { method: 'POST', body: 'x' });
    expect(await other.text()).toBe('x');
    expect(world.upstream.received()).not.toContain('xyz');
    client.send('defghij');
    await client.receives(/\r\n\r\n(?:a\r\n)?xyzdefghij/);
    expect(world.upstream.received()).toContain('xyzdefghij');
  });

  it('gets 100 Continue on request, and its chunked body is forwarded with a length', async () => {
    await using world = await startEdgeFor((incoming, response) => void incoming.pipe(response));
    const client = world
      .client()
      .send(`${POST}Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n`);
    await client.receives('HTTP/1.1 100 Continue\r\n\r\n');
    client.send('3\r\nabc\r\n');
    client.send('2\r\nde\r\n0\r\n\r\n');
    await client.receives('abcde');
    // What follows asks the service how it treats bodies that it does not read.
    const [request] = world.upstream.received().split('abcde');
    expect(request).toMatch(/\r\nContent-Length: 5\r\n[^]*\r\n\r\n$/);
    expect(request).not.toMatch(/expect|chunked/i);
  });

  it.each([
    ['memory and disk', {}],
    ['memory only', { spoolDiskBytesMax: 0 }],
    ['buffers smaller than the body', { spoolMemoryBytesMax: 2 * MIB, spoolDiskBytesMax: 4 * MIB }],
  ])('has its bodies buffered intact: %s', async (_, limits) => {
    await using world = await startEdgeFor((incoming, response) => {
      const chunks: Buffer[] = [];
      incoming.on('data', (chunk: Buffer) => chunks.push(chunk));
      incoming.on('end', () => response.end(Buffer.concat(chunks)));
    }, limits);
    for (const size of [70_000, MIB + 1, 9 * MIB])
      for (const chunked of [false, true]) {
        const body = randomBytes(size);
        const response = await fetch(`http://127.0.0.1:${world.port}/app/`, {
          method: 'POST',
          body: chunked ? new Blob([body]).stream() : body,
          duplex: 'half',
        });
        expect(sha256(Buffer.from(await response.arrayBuffer()))).toBe(sha256(body));
      }
  });

  it('is still served if other clients have filled the buffer space', async () => {
    const limits = { spoolMemoryBytesMax: 50_000, spoolDiskBytesMax: 0 };
    const timeouts = { bodyIdleTimeoutMs: 9_000, streamIdleTimeoutMs: 9_000 };
    await using world = await startEdgeFor(
      (incoming, response) => {
        response.setHeader('Content-Type', 'text/plain');
        incoming.toArray().then(
          (pieces) => response.end(Buffer.concat(pieces)),
          () => {},
        );
      },
      { ...limits, ...timeouts },
    );
    const body = randomBytes(150_000).toString('hex');
    const uploads = Array.from({ length: 20 }, async () => {
      const response = await fetch(`http://127.0.0.1:${world.port}/app/`, { method: 'POST', body });
      return (await response.text()) === body;
    });
    expect(new Set(await Promise.all(uploads))).toEqual(new Set([true]));
  });

  it('does not block an instance that has sent its response', async () => {
    const body = randomBytes(32 * MIB);
    let isSent = false;
    await using world = await startEdgeFor((_, response) => {
      response.end(body, () => (isSent = true));
    });
    const client = world.client();
    const chunks: Buffer[] = [];
    client.socket.removeAllListeners('data').on('data', (chunk: Buffer) => chunks.push(chunk));
    client.socket.pause();
    client.send(`GET /app/ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n`);
    await until(() => isSent, 'the whole response');
    await until(
      () => world.routes.inFlight(world.upstream.target.instance) === 0,
      'a free instance',
    );
    client.socket.resume();
    await client.closed();
    const received = Buffer.concat(chunks);
    expect(sha256(received.subarray(received.indexOf('\r\n\r\n') + 4))).toBe(sha256(body));
    expect(world.edge.counters().apps['app']).toMatchObject({ requests: 1, bytesOut: body.length });
  });

  it('gets only its own bytes while many clients share the buffer memory', async () => {
    let responded = 0;
    await using world = await startEdgeFor(
      (incoming, response) => {
        void incoming
          .toArray()
          .then((pieces) => response.end(Buffer.concat(pieces), () => responded++));
      },
      { responseTimeoutMs: 3_600_000 },
    );
    const clients = Array.from({ length: 8 }, () => {
      const [client, body] = [world.client(), randomBytes(8 * MIB)];
      const chunks: Buffer[] = [];
      client.socket.removeAllListeners('data').on('data', (chunk: Buffer) => chunks.push(chunk));
      client.send(`${POST}Connection: close\r\nContent-Length: ${body.length}\r\n\r\n`);
      client.socket.pause().write(body);
      return { client, body, chunks };
    });
    await until(() => responded === clients.length, 'all responses');
    for (const { client } of clients) client.socket.resume();
    for (const { client, body, chunks } of clients) {
      await client.closed();
      expect(sha256(Buffer.concat(chunks).subarray(-body.length))).toBe(sha256(body));
    }
  });

  it('has its request retried with the whole body', async () => {
    await using world = await startEdge();
    const dying = await world.net((socket) => socket.once('data', () => socket.destroy()));
    const steady = await world.http((incoming, response) => void incoming.pipe(response));
    world.routes.publish('app', [steady.target, dying.target]);
    const body = 'x'.repeat(300_000);
    for (let times = 0; times < 4; times++) {
      const response = await fetch(`http://127.0.0.1:${world.port}/app/`, { method: 'PUT', body });
      expect(response.status).toBe(200);
      expect(await response.text()).toBe(body);
    }
    expect(world.edge.counters().apps['app']?.retries).toBeGreaterThan(0);
  });
});

describe('leftover data on a connection to an instance', () => {
  const NEXT =
    'GET /app/next HTTP/1.1\r\nHost: localhost\r\nCookie: secret\r\nConnection: close\r\n\r\n';

  it.each([
    [
      'an unread body',
      'POST',
      'Content-Length: 40\r\n\r\nPOST /steal HTTP/1.1\r\nContent-Length: 99\r\n\r\n',
    ],
    ['an unread body of a GET', 'GET', 'Content-Length: 3\r\n\r\nabc'],
    ['an unread chunk', 'POST', 'Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n'],
  ])('never mixes with the next request: %s', async (_, method, rest) => {
    const connections: string[] = [];
    await using world = await startRawEdge((socket) => {
      const at = connections.push('') - 1;
      socket.on('data', (chunk: Buffer) => {
        connections[at] += chunk.toString('latin1');
        socket.write('HTTP/1.1 404 No\r\nContent-Length: 2\r\n\r\nno');
      });
    });
    await world
      .client()
      .send(`${method} /app/ HTTP/1.1\r\nHost: localhost\r\n${rest}`)
      .receives(/no$/);
    await world.ask(NEXT);
    expect(connections.filter((text) => text.includes('secret'))).toHaveLength(1);
    expect(connections.at(-1)).toMatch(/^GET \/next /);
  });

  /** Connections to an instance after as many uploads as its clients sent. */
  const connectionsFor = async (world: EdgeWorld, { server }: Upstream, uploads: number) => {
    let connections = 0;
    server.on('connection', () => connections++);
    for (let count = 0; count < uploads; count++) {
      const body = 'x'.repeat(2_000 * (count % 2) + 10);
      const reply = await fetch(`http://127.0.0.1:${world.port}/app/`, { method: 'POST', body });
      expect(await reply.text()).toBe('POST');
    }
    return connections;
  };

  it('does not prevent connection reuse if the app discards unread bodies', async () => {
    await using world = await startEdgeFor((incoming, response) => response.end(incoming.method), {
      connectTimeoutMs: 60_000,
    });
    await until(
      async () => (await connectionsFor(world, world.upstream, 10)) <= 1,
      'ten uploads on one connection',
    );
  });

  it('prevents connection reuse if the app responds to a request hidden in a body', async () => {
    await using world = await startRawEdge((socket) => {
      let text = '';
      socket.on('data', (chunk: Buffer) => {
        text += chunk.toString('latin1');
        for (let end = text.indexOf('\r\n\r\n'); end !== -1; end = text.indexOf('\r\n\r\n')) {
          const head = text.slice(0, end);
          const method = /\w+(?= \/)/.exec(head)?.[0] ?? '?';
          text = text.slice(end + 4);
          socket.write(`HTTP/1.1 200 OK\r\nContent-Length: ${method.length}\r\n\r\n${method}`);
          if (head.includes('Connection: close')) socket.end();
        }
      });
    });
    await connectionsFor(world, world.upstream, 2);
    await until(
      () =>
        world.upstream.received().includes('Connection: close') &&
        world.upstream.sockets.size === 0,
      'a look at what it does with bodies',
    );
    expect(await connectionsFor(world, world.upstream, 10)).toBe(10);
  });

  it.each([
    ['HEAD', 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n'],
    ['GET', 'HTTP/1.1 304 Not Modified\r\n\r\n'],
    ['GET', 'HTTP/1.1 204 No Content\r\n\r\n'],
  ])('never becomes the next response: a late body for %s after %s', async (method, head) => {
    await using world = await startRawEdge((socket) =>
      socket.on('data', (chunk: Buffer) => {
        if (chunk.includes('/next'))
          socket.write('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ngood');
        else {
          socket.write(head);
          setImmediate(() => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil'));
        }
      }),
    );
    for (let times = 0; times < 10; times++) {
      const client = world.client().send(`${method} /app/ HTTP/1.1\r\nHost: localhost\r\n\r\n`);
      await client.receives(/\r\n\r\n$/);
      expect(statusesOf(client.received)).toHaveLength(1);
      expect(await world.ask(NEXT)).toMatch(/good$/);
    }
  });

  it('never becomes the next response: excess bytes after a full read buffer', async () => {
    const evil = 'HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil';
    await using world = await startRawEdge((socket) =>
      socket.on('data', (chunk: Buffer) => {
        if (chunk.includes('/next')) socket.write(evil.replace('evil', 'good'));
        else {
          const head = 'HTTP/1.1 200 OK\r\nContent-Length: 65000\r\nX: ';
          const rest = `\r\n\r\n${'x'.repeat(65_000)}`;
          const filled = 'y'.repeat(READ_BYTES - head.length - rest.length);
          socket.write(head + filled + rest + evil);
        }
      }),
    );
    for (let times = 0; times < 10; times++)
      expect(await world.ask(`GET /app/ HTTP/1.1\r\nHost: localhost\r\n\r\n${NEXT}`)).toMatch(
        /good$/,
      );
  });
});
