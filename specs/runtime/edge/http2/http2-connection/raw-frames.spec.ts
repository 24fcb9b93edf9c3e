/**
 * Clients that send frames by themselves, some of which nobody may send.
 * @module-tag slow
 */
import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { needs } from '../../../../support/needs.ts';
import { until } from '../../../../support/until.ts';
import {
  END_HEADERS,
  END_STREAM,
  FRAME,
  fields,
  frame,
  request,
  type FrameClient,
} from '../frames.ts';
import { ask, start, echoRequest } from '../http2-world.ts';

const PROTOCOL_ERROR = 1;

describe('a request that RFC 9113 does not allow', needs('openssl'), () => {
  const refused = {
    'another framing': request('/', [['transfer-encoding', 'chunked']]),
    'a line end in a path': request('/ HTTP/1.1\r\nx: y'),
    'a line end in a value': request('/', [['x', 'y\r\nz: evil']]),
    'a length without a body': request('/', [['content-length', '5']]),
  };

  it('reaches no instance, while other requests on its connection do', async () => {
    await using world = await start();
    const client = await world.frames();
    let id = 1;
    for (const [about, entries] of Object.entries(refused)) {
      client.send(client.get(id, entries));
      const { payload } = await client.receives(FRAME.reset, id);
      expect([about, payload.readUInt32BE()]).toEqual([about, PROTOCOL_ERROR]);
      id += 2;
    }
    client.send(client.get(id, request('/good')));
    await client.receives(FRAME.headers, id);
    expect(world.upstream.received().match(/ HTTP\/1.1\r\n/g)).toHaveLength(1);
  });

  it('is reset if its body does not match its Content-Length', async () => {
    await using world = await start({}, echoRequest, { streamsRequests: true });
    const post = (length: string): Buffer[] => [
      frame(FRAME.headers, END_HEADERS, 1, fields(request('/', [['content-length', length]]))),
      frame(FRAME.data, END_STREAM, 1, Buffer.from('1234567')),
    ];
    const [short, long] = [await world.frames(), await world.frames()];
    short.send(...post('9'));
    long.send(...post('5'));
    for (const client of [short, long])
      expect((await client.receives(FRAME.reset, 1)).payload.readUInt32BE()).toBe(PROTOCOL_ERROR);
    expect(world.upstream.received()).not.toContain('67\r\n');
  });
});

describe('an HTTP/2 upload', needs('openssl'), () => {
  const piece = frame(FRAME.data, 0, 1, Buffer.alloc(16_384));
  const post = frame(
    FRAME.headers,
    END_HEADERS,
    1,
    fields([[':method', 'POST'], ...request('/').slice(1)]),
  );
  const credited = ({ frames }: FrameClient): number =>
    frames
      .filter(({ type, stream }) => type === FRAME.windowUpdate && stream === 1)
      .reduce((sum, { payload }) => sum + payload.readUInt32BE(), 256 * 1024);

  it('gets a growing flow control window while its data is consumed promptly', async () => {
    await using world = await start({}, echoRequest);
    const client = await world.frames();
    client.send(post);
    let sent = 0;
    const ahead = (): number => credited(client) - sent;
    while (ahead() < 4 * 1024 * 1024 && sent < 64 * 1024 * 1024) {
      await until(
        () => ahead() >= 16_384,
        () => `credit after ${sent} bytes`,
      );
      client.send(piece);
      sent += 16_384;
      await new Promise((resolve) => void setImmediate(resolve));
    }
    expect(ahead()).toBeGreaterThanOrEqual(4 * 1024 * 1024);
    expect(ahead()).toBeLessThanOrEqual(8 * 1024 * 1024);
  });

  it('reaches a slow app intact, in pieces of any size', async () => {
    const sizes = [1, 2, 1, 100, 16_384, 3_000, 7, 40_000];
    const pieces = Array.from({ length: 1_600 }, (_, at) =>
      Buffer.alloc(sizes[at % sizes.length] ?? 0, `${at} `),
    );
    await using world = await start(
      {},
      (incoming, response) => {
        const hash = createHash('sha256');
        incoming.on('data', (chunk: Buffer) => {
          hash.update(chunk);
          incoming.pause();
          setImmediate(() => incoming.resume());
        });
        incoming.on('end', () => response.end(hash.digest('hex')));
      },
      { streamsRequests: true },
    );
    const stream = (await world.session()).request({ ':method': 'POST', ':path': '/' });
    for (const one of pieces) stream.write(one);
    stream.end();
    const expected = createHash('sha256').update(Buffer.concat(pieces)).digest('hex');
    expect((await buffer(stream)).toString()).toBe(expected);
  });
});

describe('frame flood protection', needs('openssl'), () => {
  const entries = fields(request('/'));
  const open = frame(FRAME.headers, END_HEADERS, 1, entries);
  const started = frame(FRAME.headers, END_STREAM, 1, entries);
  const reset = (id: number): Buffer[] => [
    frame(FRAME.headers, END_HEADERS + END_STREAM, id, entries),
    frame(FRAME.reset, 0, id, Buffer.from([0, 0, 0, 8])),
  ];
  const floods: Record<string, readonly [Buffer[], (id: number) => Buffer[]]> = {
    resets: [[], reset],
    pings: [[], () => [frame(FRAME.ping, 0, 0, Buffer.alloc(8))]],
    settings: [[], () => [frame(FRAME.settings, 0, 0)]],
    priorities: [[], () => [frame(FRAME.priority, 0, 1, Buffer.alloc(5, 9))]],
    'empty data': [[open], () => [frame(FRAME.data, 0, 1)]],
    'data behind the end': [[...reset(1)], () => [frame(FRAME.data, 0, 1, Buffer.from('x'))]],
    windows: [[], () => [frame(FRAME.windowUpdate, 0, 0, Buffer.from([0, 0, 0, 1]))]],
    continuations: [[started], () => [frame(FRAME.continuation, 0, 1, fields([['x', 'y']]))]],
  };

  it('closes only the flooding connection', async () => {
    await using world = await start();
    const session = await world.session();
    for (const [about, [before, next]] of Object.entries(floods)) {
      const client = await world.frames();
      client.send(...before);
      for (let id = 1; !client.isClosed && id < 500_000;) {
        const frames: Buffer[] = [];
        for (let count = 0; count < 200; count++, id += 2) frames.push(...next(id));
        client.send(...frames);
        await new Promise((resolve) => void setImmediate(resolve));
      }
      await client.closed();
      const reply = await ask(session, { ':path': '/x' });
      expect([about, reply]).toMatchObject([about, { body: 'https /x', code: 0 }]);
    }
  });

  it('tolerates frames that were in flight when a stream was reset', async () => {
    await using world = await start();
    const client = await world.frames();
    const late = frame(FRAME.data, 0, 1, Buffer.alloc(1_024));
    const tooShort = fields(request('/', [['content-length', '5']]));
    client.send(frame(FRAME.headers, END_HEADERS, 1, tooShort));
    client.send(...Array.from({ length: 1_500 }, () => late));
    client.send(client.get(3, request('/')));
    await client.receives(FRAME.headers, 3);
  });

  it('tolerates pings while a response is streaming', async () => {
    await using world = await start({}, (_, response) => {
      const timer = setInterval(() => response.write('x'.repeat(1_000)), 1);
      response.on('close', () => clearInterval(timer));
    });
    const client = await world.frames();
    client.send(client.get(1, request('/')));
    const window = frame(FRAME.windowUpdate, 0, 0, Buffer.from([0, 0, 9, 0]));
    const streamWindow = frame(FRAME.windowUpdate, 0, 1, Buffer.from([0, 0, 9, 0]));
    const ping = frame(FRAME.ping, 0, 0, Buffer.alloc(8));
    const received = (): number => client.frames.filter(({ type }) => type === FRAME.data).length;
    for (let pings = 0; pings < 1_500;) {
      const before = received();
      await until(() => received() > before, 'more of the response');
      const more = (received() - before) * 5;
      client.send(window, streamWindow, ...Array.from({ length: more }, () => ping));
      pings += more;
    }
    expect(client.isClosed).toBe(false);
  });
});
