import { once } from 'node:events';
import {
  connect,
  createServer,
  type AddressInfo,
  type OnReadOpts,
  type Server,
  type Socket,
} from 'node:net';
import { describe, expect, it } from 'vitest';
import {
  BareSocket,
  acceptBare,
  connectBare,
} from '../../../../runtime/edge/sockets/bare-socket.ts';
import {
  ownListeners,
  ownListenersAt,
} from '../../../../runtime/workload/process/tcp-listeners.ts';
import { until } from '../../../support/until.ts';

/** Two ends of one connection: that of the edge and that of a client. */
class Pair {
  readonly server: Server = createServer();
  readonly events: string[] = [];
  bare!: BareSocket;
  client!: Socket;
  read = '';
  received = 0;

  async open(): Promise<this> {
    this.server.listen(0, '127.0.0.1');
    await once(this.server, 'listening');
    expect(acceptBare(this.server)).toBe(true);
    const accepted = once(this.server, 'connection');
    this.client = connect((this.server.address() as AddressInfo).port, '127.0.0.1');
    [this.bare] = (await accepted) as [BareSocket];
    for (const event of ['drain', 'end', 'error', 'close'])
      this.bare.on(event, () => this.events.push(event));
    return this;
  }

  /** Reads four bytes at once, and waits after `stopAt` of them. */
  onread(stopAt = Infinity): OnReadOpts {
    const callback = (end: number, bytes: Uint8Array): boolean => {
      this.read += Buffer.from(bytes.subarray(0, end)).toString('latin1');
      return this.read.length !== stopAt;
    };
    return { buffer: Buffer.alloc(4), callback };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.bare.destroy();
    this.client.destroy();
    await new Promise((resolve) => this.server.close(resolve));
  }
}

describe('BareSocket', () => {
  it('is supported by this Node version', async () => {
    await using pair = await new Pair().open();
    expect(pair.bare).toBeInstanceOf(BareSocket);
    expect(pair.bare.remoteAddress).toBe('127.0.0.1');
  });

  it('reads into the given buffer, pauses and resumes', async () => {
    await using pair = await new Pair().open();
    pair.bare.unshift(Buffer.from('before '));
    pair.bare.readBy(pair.onread(11));
    pair.client.write('hello world');
    await until(() => pair.read.length >= 11);
    expect(pair.read).toBe('before hell');
    pair.bare.resume();
    pair.client.end();
    await until(() => pair.events.includes('close'));
    expect(pair.read).toBe('before hello world');
    expect(pair.events).toEqual(['end', 'close']);
  });

  it('delivers unshifted bytes only while it is not paused', async () => {
    await using pair = await new Pair().open();
    pair.bare.unshift(Buffer.from('before '));
    pair.bare.readBy(pair.onread(4));
    pair.client.write('hello');
    for (let turns = 0; turns < 10; turns++) await new Promise(setImmediate);
    expect(pair.read).toBe('befo');
    pair.bare.resume();
    await until(() => pair.read === 'before hello');
  });

  it('counts unsent bytes, and emits drain when they are sent', async () => {
    await using pair = await new Pair().open();
    const piece = Buffer.alloc(1024 * 1024, 'x');
    let written = 0;
    for (let wantsMore = true; wantsMore; written += piece.length)
      wantsMore = pair.bare.write(piece);
    expect(pair.bare.writableLength).toBeGreaterThan(0);
    expect(pair.bare.write('last', 'latin1')).toBe(false);
    pair.client.on('data', ({ length }) => (pair.received += length));
    await until(() => pair.events.includes('drain'));
    expect(pair.bare.writableLength).toBe(0);
    await until(() => pair.received === written + 4);
  });

  it('flushes all writes before it ends', async () => {
    await using pair = await new Pair().open();
    pair.bare.readBy(pair.onread());
    const piece = Buffer.alloc(8 * 1024 * 1024, 'x');
    pair.bare.write(piece);
    pair.bare.end();
    pair.client.on('data', ({ length }) => (pair.received += length));
    await until(() => pair.events.includes('close'));
    expect(pair.received).toBe(piece.length);
  });

  it('keeps deferred string writes and immediate buffer writes in order', async () => {
    await using pair = await new Pair().open();
    let received = '';
    pair.client.on('data', (bytes) => (received += bytes.toString()));
    for (const piece of ['a', 'b', Buffer.from('c'), 'd', 'e'.repeat(20_000), 'f'])
      pair.bare.write(piece);
    expect(pair.bare.writableLength).toBe(1);
    const all = `abcd${'e'.repeat(20_000)}f`;
    await until(() => received.length === all.length);
    expect(received).toBe(all);
  });

  it('flushes and closes on destroySoon, without waiting for the other end', async () => {
    await using pair = await new Pair().open();
    pair.client.on('data', ({ length }) => (pair.received += length));
    const piece = Buffer.alloc(8 * 1024 * 1024, 'x');
    pair.bare.write(piece);
    pair.bare.write('last');
    pair.bare.destroySoon();
    expect(pair.bare.destroyed).toBe(false);
    await once(pair.client, 'close');
    expect(pair.received).toBe(piece.length + 4);
    expect(pair.events).toEqual(['close']);
  });

  it('reports a reset as an error, then closes', async () => {
    await using pair = await new Pair().open();
    pair.bare.readBy(pair.onread());
    pair.client.resetAndDestroy();
    await until(() => pair.events.includes('close'));
    expect(pair.events).toEqual(['error', 'close']);
  });

  it('resets a connection when asked to', async () => {
    await using pair = await new Pair().open();
    const failed = once(pair.client, 'error');
    pair.bare.resetAndDestroy();
    expect((await failed)[0]).toMatchObject({ code: 'ECONNRESET' });
  });

  it('keeps its server open until it is closed', async () => {
    await using pair = await new Pair().open();
    let isClosed = false;
    pair.server.close(() => (isClosed = true));
    await new Promise(setImmediate);
    expect(isClosed).toBe(false);
    pair.bare.destroy();
    await until(() => isClosed);
  });

  it('accepts connections on two handles of one socket, and closes both', async () => {
    await using pair = await new Pair().open();
    const { port } = pair.server.address() as AddressInfo;
    const handles = (): number => ownListeners().filter((one) => one.port === port).length;
    await until(() => handles() === 2);
    let accepted = 0;
    pair.server.on('connection', (socket: BareSocket) => {
      accepted++;
      socket.destroy();
    });
    for (let count = 0; count < 50; count++) connect(port, '127.0.0.1').on('error', () => {});
    await until(() => accepted === 50);
    expect(ownListenersAt([{ host: '127.0.0.1', port }])).toHaveLength(1);
    pair.server.close();
    expect(handles()).toBe(0);
  });

  it('leaks no second handle if its server closes immediately', async () => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    acceptBare(server);
    server.close();
    await using later = await new Pair().open();
    const other = (later.server.address() as AddressInfo).port;
    await until(() => ownListeners().filter((one) => one.port === other).length === 2);
    expect(ownListeners().filter((one) => one.port === port)).toEqual([]);
  });

  it.each(['127.0.0.1', '::1'])('connects to %s', async (host) => {
    const server = createServer((socket) => socket.end('hello')).listen(0, host);
    await once(server, 'listening');
    let read = '';
    const callback = (end: number, bytes: Uint8Array): boolean => {
      read += Buffer.from(bytes.subarray(0, end)).toString();
      return true;
    };
    const { port } = server.address() as AddressInfo;
    connectBare({ host, port }, { buffer: Buffer.alloc(64), callback });
    await until(() => read === 'hello');
    server.close();
  });

  it('reports why it could not connect', async () => {
    const onread = { buffer: Buffer.alloc(4), callback: () => true };
    const errors: unknown[] = [];
    connectBare({ host: '', port: 0, path: '/nowhere/at/all' }, onread)?.on('error', (error) =>
      errors.push(error),
    );
    await until(() => errors.length > 0);
    expect(errors).toMatchObject([{ code: 'ENOENT' }]);
  });
});
