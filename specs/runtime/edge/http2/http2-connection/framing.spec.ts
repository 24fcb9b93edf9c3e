/** @module-tag slow */
import { connect as connectTcp } from 'node:net';
import { describe, expect, it } from 'vitest';
import type { EdgeLimits } from '../../../../../runtime/edge/limits.ts';
import { seededRandom } from '../../../../support/supervised.ts';
import { until } from '../../../../support/until.ts';
import { startEdgeFor } from '../../edge-world.ts';
import { END_HEADERS, END_STREAM, FRAME, FrameClient, fields, frame, request } from '../frames.ts';

const PADDED = 8;
const ACK = 1;
const [PROTOCOL, FLOW_CONTROL, STREAM_CLOSED, FRAME_SIZE, COMPRESSION] = [1, 3, 5, 6, 9];

const bytes = (...values: number[]): Buffer => Buffer.from(values);
const head = (flags: number, id = 1, entries = request('/app/')): Buffer =>
  frame(FRAME.headers, flags, id, fields(entries));
const get = (id: number): Buffer => head(END_HEADERS + END_STREAM, id);
const post = head(END_HEADERS);
const setting = (name: number, value: number): Buffer => {
  const payload = Buffer.alloc(6);
  payload.writeUInt16BE(name);
  payload.writeUInt32BE(value, 2);
  return frame(FRAME.settings, 0, 0, payload);
};
const wider = (id: number, by: number): Buffer => {
  const payload = Buffer.alloc(4);
  payload.writeUInt32BE(by);
  return frame(FRAME.windowUpdate, 0, id, payload);
};
const reset = (id: number): Buffer => frame(FRAME.reset, 0, id, Buffer.alloc(4));
const data = (flags: number, id: number, payload: Uint8Array = Buffer.from('x')): Buffer =>
  frame(FRAME.data, flags, id, payload);

/** Its instance answers all but `/wait`. */
const start = (limits?: Partial<EdgeLimits>) =>
  startEdgeFor((incoming, response) => {
    if (incoming.url !== '/wait') response.end('hello');
  }, limits);

const open = ({ port }: { readonly port: number }, begins = true): FrameClient =>
  new FrameClient(connectTcp({ port, host: '127.0.0.1' }), begins);

/** A priority, and a request behind it. */
const OWN_PARENT = Buffer.concat([bytes(0, 0, 0, 1, 255), fields(request('/'))]);

const BREAKS_CONNECTION: Record<string, readonly [number, ...Buffer[]]> = {
  'a frame over 16 KiB': [FRAME_SIZE, post, data(0, 1, Buffer.alloc(16_385))],
  'another frame within a head': [PROTOCOL, head(0), frame(FRAME.ping, 0, 0, Buffer.alloc(8))],
  'the rest of another head': [PROTOCOL, head(0), frame(FRAME.continuation, 4, 3)],
  'a rest without a head': [PROTOCOL, get(1), frame(FRAME.continuation, 4, 1)],
  'fields that cannot be read': [COMPRESSION, frame(FRAME.headers, 5, 1, bytes(0x80))],
  'a stream of the server': [PROTOCOL, get(2)],
  'a head for no stream': [PROTOCOL, get(0)],
  'data for no stream': [PROTOCOL, data(0, 0)],
  'data before a head': [PROTOCOL, data(0, 1)],
  'a reset before a head': [PROTOCOL, frame(FRAME.reset, 0, 1, Buffer.alloc(4))],
  'a window before a head': [PROTOCOL, wider(1, 1)],
  'more padding than data': [PROTOCOL, post, data(PADDED, 1, bytes(5, 0))],
  'padding without a length': [PROTOCOL, post, data(PADDED, 1, Buffer.alloc(0))],
  'a pushed response': [PROTOCOL, get(1), frame(5, 4, 1, Buffer.alloc(4))],
  'settings of a stream': [PROTOCOL, frame(FRAME.settings, 0, 1)],
  'settings that break off': [FRAME_SIZE, frame(FRAME.settings, 0, 0, Buffer.alloc(5))],
  'settings in an acknowledgement': [FRAME_SIZE, frame(FRAME.settings, ACK, 0, Buffer.alloc(6))],
  'a push setting of 2': [PROTOCOL, setting(2, 2)],
  'a frame size of 1': [PROTOCOL, setting(5, 1)],
  'a first window of 2 GiB': [FLOW_CONTROL, setting(4, 2 ** 31)],
  'a short ping': [FRAME_SIZE, frame(FRAME.ping, 0, 0, Buffer.alloc(7))],
  'a window that grows by 0': [PROTOCOL, wider(0, 0)],
  'a window over 2 GiB': [FLOW_CONTROL, wider(0, 2 ** 31 - 1)],
  'a lower stream than the last': [PROTOCOL, get(5), get(3)],
  'data behind a reset': [STREAM_CLOSED, post, reset(1), data(0, 1)],
  'a head behind a reset': [PROTOCOL, post, reset(1), get(1)],
  'a head over 16 KiB': [FRAME_SIZE, frame(FRAME.headers, 5, 1, Buffer.alloc(16_385))],
  'more padding than fields': [PROTOCOL, frame(FRAME.headers, 5 + PADDED, 1, bytes(2, 0x82))],
  'a priority of no stream': [PROTOCOL, frame(FRAME.priority, 0, 0, Buffer.alloc(5))],
  'a head that depends on itself': [PROTOCOL, frame(FRAME.headers, 37, 1, OWN_PARENT)],
  'a stream that depends on itself': [PROTOCOL, frame(FRAME.priority, 0, 1, bytes(0, 0, 0, 1, 9))],
  'a short priority': [FRAME_SIZE, frame(FRAME.priority, 0, 1, Buffer.alloc(4))],
  'a short reset': [FRAME_SIZE, post, frame(FRAME.reset, 0, 1, Buffer.alloc(3))],
  'a frame size of 16 MiB': [PROTOCOL, setting(5, 2 ** 24)],
  'a farewell to a stream': [PROTOCOL, frame(FRAME.goaway, 0, 1, Buffer.alloc(8))],
  'a ping to a stream': [PROTOCOL, frame(FRAME.ping, 0, 1, Buffer.alloc(8))],
  'a short window': [FRAME_SIZE, frame(FRAME.windowUpdate, 0, 0, Buffer.alloc(3))],
};

const BREAKS_STREAM: Record<string, readonly [number, ...Buffer[]]> = {
  'data behind its end': [STREAM_CLOSED, head(5, 1, request('/app/wait')), data(0, 1)],
  'fields behind its end': [STREAM_CLOSED, head(5, 1, request('/app/wait')), get(1)],
  'a second head': [PROTOCOL, post, head(END_HEADERS)],
  'a path behind the body': [PROTOCOL, post, head(END_HEADERS + END_STREAM)],
  'a window that grows by 0': [PROTOCOL, post, wider(1, 0)],
  'a window over 2 GiB': [FLOW_CONTROL, post, wider(1, 2 ** 31 - 1)],
  'no method': [PROTOCOL, head(5, 1, request('/app/').slice(1))],
  'an empty path': [PROTOCOL, head(5, 1, request(''))],
  'a status': [PROTOCOL, head(5, 1, [[':status', '200'], ...request('/')])],
  'a path behind a field': [PROTOCOL, head(5, 1, [['x', 'y'], ...request('/')])],
  'other trailers than it may ask for': [PROTOCOL, head(5, 1, request('/', [['te', 'gzip']]))],
  'a name in capitals': [PROTOCOL, head(5, 1, request('/', [['X', 'y']]))],
  'a field of one connection': [PROTOCOL, head(5, 1, request('/', [['connection', 'close']]))],
  'an unknown pseudo field': [PROTOCOL, head(5, 1, [[':test', 'y'], ...request('/')])],
  'two paths': [PROTOCOL, head(5, 1, [[':path', '/'], ...request('/')])],
  'no scheme': [PROTOCOL, head(5, 1, request('/').toSpliced(1, 1))],
  'no path': [PROTOCOL, head(5, 1, request('/').slice(0, 3))],
  'less data than it told': [
    PROTOCOL,
    head(4, 1, request('/app/', [['content-length', '2']])),
    data(1, 1),
  ],
  'more data than it told': [
    PROTOCOL,
    head(4, 1, request('/app/', [['content-length', '1']])),
    data(0, 1),
    data(1, 1),
  ],
};

describe('frames that RFC 9113 does not allow', () => {
  it('close the connection with GOAWAY on a connection error', async () => {
    await using world = await start();
    for (const [about, [code, ...frames]] of Object.entries(BREAKS_CONNECTION)) {
      const client = open(world);
      client.send(...frames);
      const { payload } = await client.receives(FRAME.goaway);
      expect([about, payload.readUInt32BE(4)]).toEqual([about, code]);
      await client.closed();
    }
    const noHttp2 = open(world, false);
    noHttp2.send(Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), get(1));
    expect((await noHttp2.receives(FRAME.goaway)).payload.readUInt32BE(4)).toBe(PROTOCOL);
  });

  it('reset only their own stream on a stream error', async () => {
    await using world = await start();
    for (const [about, [code, ...frames]] of Object.entries(BREAKS_STREAM)) {
      const client = open(world);
      client.send(...frames, get(3));
      const { payload } = await client.receives(FRAME.reset, 1);
      expect([about, payload.readUInt32BE()]).toEqual([about, code]);
      expect((await client.receives(FRAME.data, 3)).payload.toString()).toBe('hello');
      client.end();
    }
  });
});

describe('a client that was sent GOAWAY', () => {
  it('can have a body in flight without harming other requests', async () => {
    let reply: (() => void) | undefined;
    await using world = await startEdgeFor((_, response) => {
      reply = () => void response.end('done');
    });
    const client = open(world);
    client.send(get(1));
    await until(() => reply !== undefined, 'a request under way');
    const closed = world.edge.close(10_000);
    await client.receives(FRAME.goaway);
    client.send(head(END_HEADERS, 3), data(0, 3), reset(3), head(END_HEADERS, 5), data(1, 5));
    client.send(frame(FRAME.ping, 0, 0, Buffer.alloc(8)));
    await client.receives(FRAME.ping);
    reply?.();
    expect((await client.receives(FRAME.data, 1)).payload.toString()).toBe('done');
    expect(await closed).toEqual({ cancelled: 0 });
  });
});

describe('frames that RFC 9113 allows', () => {
  it('are parsed however they are fragmented, padded and mixed with unknown frames', async () => {
    await using world = await start();
    const block = fields(request('/app/', [['x', 'y'.repeat(100)]]));
    const priority = Buffer.alloc(5);
    const frames = Buffer.concat([
      frame(0x77, 0xff, 0, Buffer.from('unknown')),
      setting(0x7777, 5),
      frame(FRAME.ping, 0, 0, Buffer.from('12345678')),
      frame(FRAME.priority, 0, 9, priority),
      frame(
        FRAME.headers,
        0x28,
        1,
        Buffer.concat([bytes(3), priority, block.subarray(0, 20), bytes(0, 0, 0)]),
      ),
      frame(FRAME.continuation, 0, 1, block.subarray(20, 21)),
      frame(FRAME.continuation, END_HEADERS, 1, block.subarray(21)),
      data(PADDED, 1, bytes(2, 0x61, 0, 0)),
      head(END_HEADERS + END_STREAM, 1, [['x-trailer', 'z']]),
    ]);
    for (const size of [1, 7, frames.length]) {
      const client = open(world);
      for (let at = 0; at < frames.length; at += size) client.send(frames.subarray(at, at + size));
      expect((await client.receives(FRAME.data, 1)).payload.toString()).toBe('hello');
      expect((await client.receives(FRAME.ping)).payload.toString()).toBe('12345678');
      client.end();
    }
    expect(world.upstream.received()).toContain('\r\nContent-Length: 1\r\n');
  });

  it('may end a request stream after its response has finished', async () => {
    await using world = await start();
    const client = open(world);
    client.send(head(END_HEADERS, 1, request('/app/', [['content-length', '1']])), data(0, 1));
    await client.receives(FRAME.data, 1, END_STREAM);
    client.send(data(END_STREAM, 1, Buffer.alloc(0)), get(3));
    await client.receives(FRAME.data, 3, END_STREAM);
    expect(client.frames.filter(({ type }) => type === FRAME.reset)).toEqual([]);
  });

  it('may carry a body after an early response, which is sent before RST_STREAM', async () => {
    await using world = await start({ bodyBytesMax: 9 });
    const client = open(world);
    client.send(head(END_HEADERS, 1, request('/app/', [['content-length', '99']])), data(0, 1));
    const reset = await client.receives(FRAME.reset, 1);
    expect(reset.payload.readUInt32BE()).toBe(0);
    expect(reset.read).toBeGreaterThan((await client.receives(FRAME.data, 1, END_STREAM)).read);
  });

  it('get responses within the flow control windows, even if a window becomes negative', async () => {
    await using world = await start();
    const client = open(world);
    client.send(setting(4, 3), get(1));
    const isData = ({ type }: { readonly type: number }): boolean => type === FRAME.data;
    expect((await client.receives(FRAME.data, 1)).payload.toString()).toBe('hel');
    client.send(setting(4, 0), wider(1, 3), setting(4, 1), wider(1, 9));
    await client.receives(FRAME.data, 1, END_STREAM);
    const sent = client.frames.filter(isData).map(({ payload }) => payload.toString());
    expect(sent).toEqual(['hel', 'l', 'o']);
  });
});

describe('random frames', () => {
  it('harm no other connection', async () => {
    await using world = await start();
    const random = seededRandom(7);
    const below = (end: number): number => Math.floor(random.fraction() * end);
    const block = fields(request('/app/', [['x', 'y'.repeat(50)]]));
    const anyFrame = (): Buffer => {
      const payload =
        below(2) === 0 ? Buffer.from(block) : Buffer.from(random.hex(below(40)), 'hex');
      for (let count = below(3); count > 0 && payload.length > 0; count--)
        payload[below(payload.length)] = below(256);
      const end = below(3) === 0 ? below(payload.length + 1) : payload.length;
      const flags = below(2) === 0 ? below(256) : END_HEADERS + below(2);
      return frame(below(11), flags, below(6), payload.subarray(0, end));
    };
    for (let count = 0; count < 300; count++) {
      const client = open(world);
      client.send(post, ...Array.from({ length: 1 + below(12) }, anyFrame));
      await client.receives(FRAME.settings);
      client.end();
    }
    const client = open(world);
    client.send(get(1));
    expect((await client.receives(FRAME.data, 1)).payload.toString()).toBe('hello');
    client.end();
  });
});
