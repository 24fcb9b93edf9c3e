/** @module-tag slow */
import { createHash, randomBytes } from 'node:crypto';
import type { RequestListener } from 'node:http';
import { describe, expect, it } from 'vitest';
import { until } from '../../../support/until.ts';
import { startEdgeFor, startRawEdge } from '../edge-world.ts';

const GET = 'GET /app/ HTTP/1.1\r\nHost: a\r\n\r\n';
const MIB = 2 ** 20;
/** What the kernel holds for two loopback connections, both ends, and what the edge adds. */
const IN_TRANSIT_MAX = 24 * MIB;

const NO_SPOOL = { spoolMemoryBytesMax: 0, spoolDiskBytesMax: 0 };
const STREAMS = { streamsRequests: true };

const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

describe('a resumable upload', () => {
  const head = (method: string) =>
    `${method} /app/ HTTP/1.1\r\nHost: a\r\nTus-Resumable: 1.0.0\r\n`;

  it.each([
    ['POST', 'Content-Length: 8\r\n\r\nhalf', 'rest'],
    ['HEAD', 'Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n', '4\r\nrest\r\n0\r\n\r\n'],
  ])(
    'is not held back once the app has answered %s as a tus server',
    async (method, half, rest) => {
      let received = '';
      await using world = await startEdgeFor((request, response) => {
        response.writeHead(request.method === 'POST' ? 201 : 204, { 'Tus-Resumable': '1.0.0' });
        request.on('data', (chunk) => (received += chunk)).on('end', () => response.end());
      });
      const answered = () => world.edge.counters().apps['app']?.requests;

      world.client().send(`${head('PATCH')}Content-Length: 99\r\n\r\nheld back`);
      await until(() => world.edge.counters().apps['app']?.inFlight === 1, 'the early upload');
      const client = world.client();
      client.send(`${head(method)}\r\n`);
      await until(() => answered() === 1, 'the first answer');

      client.send(head('PATCH') + half);
      await until(() => received.includes('half'), 'the first half');
      client.send(rest);
      await until(() => answered() === 2, 'the second answer');
      expect(received).toBe('halfrest');
    },
  );
});

describe('streaming', () => {
  it('applies backpressure to a response if the client reads slowly', async () => {
    const total = 64 * MIB;
    let written = 0;
    await using world = await startEdgeFor((_, response) => {
      const chunk = Buffer.alloc(64 * 1024, 'x');
      response.setHeader('Content-Length', total);
      const more = (): void => {
        while (written < total) {
          written += chunk.length;
          if (!response.write(chunk)) return void response.once('drain', more);
        }
        response.end();
      };
      more();
    }, NO_SPOOL);
    const client = world.client();
    let received = 0;
    client.socket.removeAllListeners('data').on('data', (chunk: Buffer) => {
      received += chunk.length;
    });
    client.socket.pause();
    client.send(GET);
    let before = -1;
    await until(() => {
      const isStill = written > 0 && written === before;
      before = written;
      return isStill && performance.now() % 50 < 5;
    }, 'the upstream to stand still');
    expect(written).toBeLessThan(IN_TRANSIT_MAX);
    client.socket.resume();
    await until(() => received > total, 'the rest');
    expect(world.edge.counters().apps['app']).toMatchObject({ requests: 1, bytesOut: total });
  });

  it('applies backpressure to a request if the instance reads slowly', async () => {
    const total = 64 * MIB;
    let read = 0;
    let start = (): void => {};
    await using world = await startEdgeFor(
      (incoming, response) => {
        start = () => {
          incoming.on('data', (chunk: Buffer) => {
            read += chunk.length;
          });
          incoming.on('end', () => response.end('taken'));
        };
      },
      NO_SPOOL,
      STREAMS,
    );
    const client = world.client();
    client.send(`PUT /app/ HTTP/1.1\r\nHost: a\r\nContent-Length: ${total}\r\n\r\n`);
    const chunk = Buffer.alloc(64 * 1024, 'y');
    let sent = 0;
    const more = (): void => {
      while (sent < total) {
        sent += chunk.length;
        if (!client.socket.write(chunk)) return void client.socket.once('drain', more);
      }
    };
    more();
    let before = -1;
    await until(() => {
      const isStill = world.upstream.received().length > 0 && sent === before;
      before = sent;
      return isStill && performance.now() % 50 < 5;
    }, 'the client to stand still');
    expect(sent).toBeLessThan(IN_TRANSIT_MAX);
    start();
    await client.receives('taken');
    expect(read).toBe(total);
    expect(world.edge.counters().apps['app']?.bytesIn).toBe(total);
  });

  it('passes binary bodies unchanged in both directions', async () => {
    await using world = await startEdgeFor((incoming, response) => void incoming.pipe(response));
    for (const size of [1, 255, 5_000, 16_384, 70_000, 3_000_000]) {
      const body = randomBytes(size);
      for (const chunked of [false, true]) {
        const response = await fetch(`http://127.0.0.1:${world.port}/app/`, {
          method: 'POST',
          body: chunked ? new Blob([body]).stream() : body,
          duplex: 'half',
        });
        expect(sha256(Buffer.from(await response.arrayBuffer()))).toBe(sha256(body));
      }
    }
  });

  it('passes each server-sent event when it is sent', async () => {
    const senders: ((text: string) => void)[] = [];
    await using world = await startEdgeFor((_, response) => {
      response.setHeader('Content-Type', 'text/event-stream');
      response.flushHeaders();
      senders.push((text) => response.write(text));
    });
    const client = world.client().send(GET);
    await client.receives('text/event-stream');
    for (const event of ['data: one\n\n', 'data: two\n\n', 'data: three\n\n']) {
      senders[0]?.(event);
      await client.receives(event);
    }
  });

  it('streams the request and the response at the same time', async () => {
    const echo: RequestListener = (incoming, response) => void incoming.pipe(response);
    await using world = await startEdgeFor(echo, {}, STREAMS);
    const client = world.client();
    client.send('POST /app/ HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n');
    for (const word of ['ping', 'pong', 'done']) {
      client.send(`4\r\n${word}\r\n`);
      await client.receives(`4\r\n${word}\r\n`);
    }
    client.send('0\r\n\r\n');
    // The answer began before the request had ended, so it had to say this.
    expect(await client.closed()).toMatch(/\r\nConnection: close\r\n[^]*\r\n0\r\n\r\n$/);
  });

  it.each(['before the head', 'within the body'])(
    'aborts the request to the instance if the client disconnects %s',
    async (when) => {
      let hasLeft = false;
      await using world = await startEdgeFor((_, response) => {
        response.on('close', () => {
          hasLeft = !response.writableEnded;
        });
        if (when === 'within the body') response.write('some');
      });
      const client = world.client().send(GET);
      await until(() => world.upstream.received() !== '', 'the request');
      if (when === 'within the body') await client.receives('some');
      client.socket.destroy();
      await until(() => hasLeft, 'the end of the work');
      await until(() => world.routes.inFlight(world.upstream.target.instance) === 0, 'none');
      expect(world.edge.counters().apps['app']).toMatchObject({ inFlight: 0, aborted: 1 });
    },
  );

  it.each([
    ['a length', 'Content-Length: 100\r\n\r\nsome', false],
    ['chunks', 'Transfer-Encoding: chunked\r\n\r\n4\r\nsome\r\n', false],
    ['neither', '\r\nsome', true],
  ])('never makes a truncated body look complete (framing: %s)', async (_, rest, isReset) => {
    await using world = await startRawEdge((socket) =>
      socket.once('data', () => {
        socket.write(`HTTP/1.1 200 OK\r\n${rest}`);
      }),
    );
    const client = world.client();
    let wasReset = false;
    client.socket.on('error', () => {
      wasReset = true;
    });
    client.send(GET);
    await client.receives('some');
    for (const socket of world.upstream.sockets) socket.resetAndDestroy();
    expect(await client.closed()).toMatch(/some(?:\r\n)?$/);
    if (isReset) expect(wasReset).toBe(true);
  });

  it('forwards a response that arrives before the request ends, then closes', async () => {
    const refuse: RequestListener = (_, response) => {
      response.statusCode = 413;
      response.end('too much');
    };
    await using world = await startEdgeFor(refuse, {}, STREAMS);
    const client = world.client();
    client.send('POST /app/ HTTP/1.1\r\nHost: a\r\nContent-Length: 1000\r\n\r\nstart');
    const reply = await client.closed();
    expect(reply).toMatch(/^HTTP\/1\.1 413 [^]*\r\nConnection: close\r\n[^]*too much$/);
  });

  it('forwards the response of an instance that closed without reading the request', async () => {
    await using world = await startRawEdge(
      (socket) => {
        socket.pause();
        // Unread bytes turn this into a reset, which the edge meets while it writes.
        socket.write('HTTP/1.1 401 No\r\nContent-Length: 4\r\n\r\nwho?');
        setImmediate(() => socket.destroy());
      },
      {},
      STREAMS,
    );
    for (let times = 0; times < 20; times++) {
      const client = world.client();
      client.send('POST /app/ HTTP/1.1\r\nHost: a\r\nContent-Length: 10000000\r\n\r\n');
      const chunk = Buffer.alloc(100_000);
      for (let sent = 0; sent < 100; sent++) client.socket.write(chunk);
      expect(await client.closed()).toMatch(/^HTTP\/1\.1 401 [^]*who\?$/);
    }
  });
});

describe('an instance that is being replaced', () => {
  it('has its streams closed early only if the app has no other instance and no drain time', async () => {
    const serve: RequestListener = ({ url = '', headers }, response) => {
      if (headers.upgrade) response.writeHead(101, { Connection: 'Upgrade', Upgrade: 'websocket' });
      else response.writeHead(200, { 'Content-Type': url.slice(1) });
      response.flushHeaders();
    };
    await using single = await startEdgeFor(serve, { closeGraceMs: 10 }, { waitMs: 30_000 });
    await using paired = await startEdgeFor(serve, {}, { waitMs: 30_000 });
    await using patient = await startEdgeFor(
      serve,
      { closeGraceMs: 10 },
      { waitMs: 30_000, drainsStreams: true },
    );
    const open = async (world, type, fields = '') => {
      const client = world.client().send(`GET /app/${type} HTTP/1.1\r\nHost: a\r\n${fields}\r\n`);
      await client.receives('\r\n\r\n');
      return client;
    };
    const kept = [
      await open(paired, 'text/event-stream'),
      await open(single, 'text/csv'),
      await open(patient, 'text/event-stream'),
    ];
    const streams = [
      await open(single, 'text/event-stream'),
      await open(single, 'multipart/x-mixed-replace'),
      await open(single, 'ws', 'Connection: Upgrade\r\nUpgrade: websocket\r\n'),
    ];
    paired.routes.publish('app', [(await paired.http(serve)).target]);
    // These are the settings of the next version.
    patient.routes.publish('app', [], { waitMs: 30_000 });
    single.routes.publish('app', []);
    for (const client of streams) await client.closed();
    expect(kept.map(({ isClosed }) => isClosed)).toEqual([false, false, false]);
  });
});
