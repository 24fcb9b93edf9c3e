/**
 * Sockets without Node's stream layer, which accounts for half the CPU time of a short connection.
 * If the internal handles are unavailable, the edge falls back to the slower `node:net`.
 */
import { Socket, isIP, type OnReadOpts, type Server } from 'node:net';
import { Duplex } from 'node:stream';
import { getSystemErrorName } from 'node:util';
import type { ClientSocket } from '../client.ts';
import { BACKLOG } from '../listen-address.ts';
import { duplicate } from './duplicate.ts';
import {
  CONNECTION,
  bindings,
  missingPart,
  type Handle,
  type Listening,
  type ListeningHandle,
  type Peer,
  type Request,
} from './node-handles.ts';

const { streamBaseState: state, kReadBytesOrError, kLastWriteWasAsync } = bindings;
const HIGH_WATER_BYTES = 64 * 1024;

type Listener = (given: never) => void;

/** Longer strings, and all buffers, are written immediately instead of being batched. */
const TEXT_CHARS_MAX = 16 * 1024;
/** The maximum number of sockets in one write batch, which keeps the added latency negligible. */
const BATCH_SOCKETS_MAX = 16;

/**
 * Sockets with batched output, which is flushed by the end of this event loop turn. Interleaving
 * reads, processing and writes costs 10% more CPU time, because each evicts the others from the
 * cache.
 */
let unsent: BareSocket[] = [];

function sendAll(): void {
  const sockets = unsent;
  // Swap the list first, because a failed write can queue further writes.
  unsent = [];
  for (const socket of sockets) socket.flush();
}

/** Reused for every connection, because creating these fields is slower than filling them. */
const peer: Peer = { address: undefined, family: undefined, port: undefined };

/** A reusable write request. Most writes complete synchronously and leave it untouched. */
let spare: Request | null = null;

/**
 * The subset of `net.Socket` that the edge uses. It emits the same events except `data`. See
 * `readBy`.
 */
export class BareSocket implements ClientSocket {
  destroyed = false;
  writableNeedDrain = false;
  readonly writableHighWaterMark = HIGH_WATER_BYTES;
  /** If this returns true, a failed write does not destroy the socket, so reading can continue. */
  survivesFailedWrite: (() => boolean) | null = null;
  readonly #handle: Handle;
  /** Not an `EventEmitter`, which would cost more than accepting the connection. */
  readonly #listeners: Record<string, Listener | undefined> = {
    drain: undefined,
    end: undefined,
    error: undefined,
    close: undefined,
  };
  /** Batched output. While it is not empty, the socket is in `unsent`. */
  #text = '';
  /** The number of bytes that the kernel has not accepted yet. */
  #pendingBytes = 0;
  #callback: OnReadOpts['callback'] | null = null;
  #buffer: Uint8Array | null = null;
  /** Supplies the buffer for the next read. Null if the buffer is fixed. */
  #nextBuffer: (() => Uint8Array) | null = null;
  #unshifted: Buffer | null = null;
  #isReading = false;
  #isEnding = false;
  /** Whether the peer has closed its side. */
  #hasEnded = false;
  /** Whether the write side has been shut down. */
  #isShut = false;
  #closesSoon = false;

  constructor(handle: Handle) {
    this.#handle = handle;
    handle.onread = () => this.#read();
  }

  on(event: string, listener: Listener): this {
    const first = this.#listeners[event];
    this.#listeners[event] = first === undefined ? listener : both(first, listener);
    return this;
  }

  emit(event: string, error?: Error): void {
    this.#listeners[event]?.(error as never);
  }

  get writableLength(): number {
    return this.#pendingBytes + this.#text.length;
  }

  get remoteAddress(): string | undefined {
    peer.address = undefined;
    this.#handle.getpeername?.(peer);
    return peer.address;
  }

  /** Starts reading, like the `onread` option of `net.connect`. */
  readBy({ buffer, callback }: OnReadOpts): void {
    this.#callback = callback;
    if (typeof buffer === 'function') this.#nextBuffer = buffer;
    if (this.#buffer === null) {
      this.#buffer = typeof buffer === 'function' ? buffer() : buffer;
      this.#handle.useUserBuffer(this.#buffer);
    }
    this.resume();
  }

  /** Pushes bytes back, so that the next reader receives them first. */
  unshift(bytes: Buffer): void {
    this.#unshifted = bytes;
  }

  /** Delivers the bytes from `unshift` until the reader pauses. */
  #readAgain(): void {
    const [buffer, callback] = [this.#buffer as Buffer, this.#callback];
    while (this.#unshifted !== null && this.#isReading && !this.destroyed) {
      const before = this.#unshifted;
      const end = before.copy(buffer);
      this.#unshifted = end < before.length ? before.subarray(end) : null;
      if (callback?.(end, buffer) !== true) this.pause();
    }
    if (this.#isReading && !this.destroyed) this.#handle.readStart();
  }

  pause(): void {
    if (!this.#isReading || this.destroyed) return;
    this.#isReading = false;
    this.#handle.readStop();
  }

  resume(): void {
    if (this.#isReading || this.destroyed || this.#hasEnded) return;
    this.#isReading = true;
    if (this.#unshifted === null) this.#handle.readStart();
    else process.nextTick(() => this.#readAgain());
  }

  /** Handles a read. Returns the buffer for the next read if it differs from the current one. */
  #read(): Uint8Array | undefined {
    const length = state[kReadBytesOrError] ?? 0;
    if (length === 0 || this.destroyed) return undefined;
    if (length < 0) {
      this.#readEnded(length);
      return undefined;
    }
    const callback = this.#callback;
    const buffer = this.#buffer;
    if (callback === null || buffer === null) return undefined;
    // Do not pause if the callback installed a new reader, which wants more data.
    if (!callback(length, buffer) && this.#callback === callback) this.pause();
    if (this.#nextBuffer === null) return undefined;
    this.#buffer = this.#nextBuffer();
    return this.#buffer === buffer ? undefined : this.#buffer;
  }

  #readEnded(status: number): void {
    if (getSystemErrorName(status) !== 'EOF') return this.failed(status);
    this.pause();
    this.#hasEnded = true;
    this.emit('end');
    if (this.#isShut) this.destroy();
    else this.end();
    return undefined;
  }

  write(piece: string | Uint8Array, _encoding?: 'latin1'): boolean {
    if (this.destroyed || this.#isEnding) return false;
    if (typeof piece === 'string' && this.#text.length + piece.length <= TEXT_CHARS_MAX) {
      if (this.#text === '') this.#sendSoon();
      this.#text += piece;
    } else {
      this.flush();
      this.#write(piece);
    }
    return !this.writableNeedDrain;
  }

  #sendSoon(): void {
    if (unsent.length === BATCH_SOCKETS_MAX) sendAll();
    if (unsent.push(this) === 1) setImmediate(sendAll);
  }

  /** Writes the batched output. */
  flush(): void {
    const text = this.#text;
    this.#text = '';
    if (text !== '' && !this.destroyed) this.#write(text);
    if (this.#closesSoon && this.#pendingBytes === 0) this.destroy();
  }

  #write(piece: string | Uint8Array): void {
    const request = (spare ??= new bindings.WriteWrap());
    const status =
      typeof piece === 'string'
        ? this.#handle.writeLatin1String(request, piece)
        : this.#handle.writeBuffer(request, piece);
    if (status === 0 && state[kLastWriteWasAsync] === 0) return;
    spare = null;
    if (status === 0) this.#wait(request, piece);
    else this.#writeFailed(status);
  }

  /** Tracks a write that the kernel did not accept in full. */
  #wait(request: Request, piece: string | Uint8Array): void {
    if (typeof piece !== 'string') request.piece = piece;
    this.#pendingBytes += piece.length;
    this.writableNeedDrain = this.#pendingBytes >= HIGH_WATER_BYTES;
    request.oncomplete = (status) => {
      this.#pendingBytes -= piece.length;
      if (this.destroyed) return;
      if (status !== 0) this.#writeFailed(status);
      if (this.#closesSoon) this.flush();
      if (this.#pendingBytes > 0 || !this.writableNeedDrain) return;
      this.writableNeedDrain = false;
      if (!this.destroyed) this.emit('drain');
    };
  }

  #writeFailed(status: number): void {
    if (this.survivesFailedWrite?.() !== true) this.failed(status);
  }

  /** Closes once all output is written and the peer has closed its side. */
  end(): void {
    if (this.#isEnding || this.destroyed) return;
    this.flush();
    this.#isEnding = true;
    if (this.#hasEnded && this.#pendingBytes === 0) return this.destroy();
    const request = new bindings.ShutdownWrap();
    request.oncomplete = () => {
      this.#isShut = true;
      if (this.#hasEnded) this.destroy();
    };
    if (this.#handle.shutdown(request) !== 0) this.destroy();
    return undefined;
  }

  /** Closes once all output is written, without waiting for the peer. */
  destroySoon(): void {
    this.#closesSoon = true;
    if (this.#text === '') this.flush();
  }

  failed(status: number): void {
    const code = getSystemErrorName(status);
    this.destroy(Object.assign(new Error(`The connection failed with ${code}.`), { code }));
  }

  destroy(error?: Error): void {
    if (this.destroyed) return;
    this.#closesSoon = false;
    this.flush();
    this.destroyed = true;
    this.#handle.close();
    process.nextTick(() => {
      if (error !== undefined) this.emit('error', error);
      this.emit('close');
    });
  }

  /** Sends a TCP reset, so that the peer does not mistake the close for the end of the data. */
  resetAndDestroy(): void {
    this.flush();
    this.#handle.reset?.();
    this.destroy();
  }

  /**
   * Wraps the connection in a `net.Socket`. From then on, this object only mirrors that socket's
   * closing.
   */
  toSocket(): Socket {
    this.pause();
    this.flush();
    const buffer = this.#buffer as Buffer;
    const callback = (end: number): boolean => {
      socket.emit('data', Buffer.from(buffer.subarray(0, end)));
      return !socket.isPaused();
    };
    // Node's types only allow the handles of bound sockets.
    const options = { handle: this.#handle, onread: { buffer, callback } } as object;
    const socket = new Socket(options);
    socket.on('close', () => this.emit('close'));
    this.destroy = () => void socket.destroy();
    if (this.#unshifted !== null) socket.unshift(this.#unshifted);
    return socket;
  }
}

const both =
  (first: Listener, second: Listener): Listener =>
  (error) => {
    first(error);
    second(error);
  };

/**
 * Makes a listening server emit `BareSocket` connections. Returns false if this Node version does
 * not support that.
 */
export function acceptBare(server: Server): boolean {
  const listener = server as unknown as Listening;
  const { _handle: handle } = listener;
  if (missingPart || !handle?.onconnection) return false;
  // Accepted connections inherit this option.
  handle.setNoDelay?.(true);
  handle.onconnection = (status, accepted) => {
    if (accepted === undefined) {
      server.emit('error', new Error(getSystemErrorName(status)));
      return;
    }
    if (listener._connections >= server.maxConnections) {
      accepted.close();
      server.emit('drop');
      return;
    }
    listener._connections++;
    const socket = new BareSocket(accepted);
    socket.on('close', () => {
      listener._connections--;
      listener._emitCloseIfDrained();
    });
    server.emit('connection', socket);
  };
  void acceptTwice(listener, handle, handle.onconnection);
  return true;
}

/**
 * Also accepts on a duplicate handle, because libuv accepts only one connection per handle per
 * event loop turn. More than two handles are no faster.
 */
async function acceptTwice(
  listener: Listening,
  handle: ListeningHandle,
  accept: ListeningHandle['onconnection'],
): Promise<void> {
  const second = await duplicate(handle);
  if (second === null) return;
  if (listener._handle !== handle) return second.close();
  second.onconnection = accept;
  const close = handle.close.bind(handle);
  handle.close = () => {
    second.close();
    close();
  };
  second.listen(BACKLOG);
  return undefined;
}

/** Connects a `BareSocket`. Returns null if the caller must use `net.connect` instead. */
export function connectBare(
  address: { readonly host: string; readonly port: number; readonly path?: string | undefined },
  onread: OnReadOpts,
): BareSocket | null {
  const { host, port, path } = address;
  const version = isIP(host);
  if (missingPart || (path === undefined && version === 0)) return null;
  const isPipe = path !== undefined;
  const handle = isPipe ? new bindings.Pipe(CONNECTION) : new bindings.TCP(CONNECTION);
  const request = isPipe ? new bindings.PipeConnectWrap() : new bindings.TCPConnectWrap();
  const socket = new BareSocket(handle);
  const connected = (status: number): void => {
    if (status !== 0) return socket.failed(status);
    handle.setNoDelay?.(true);
    socket.readBy(onread);
    return socket.emit('connect');
  };
  request.oncomplete = connected;
  const status = isPipe
    ? handle.connect(request, path)
    : version === 6
      ? handle.connect6(request, host, port)
      : handle.connect(request, host, port);
  if (status !== 0) connected(status);
  return socket;
}

/**
 * Ignores write errors while `survives` returns true. An app may respond and close without reading
 * the whole request, and the failed write would otherwise destroy the socket along with the unread
 * response.
 */
export function surviveFailedWrites(socket: object, survives: () => boolean): void {
  if (socket instanceof BareSocket) socket.survivesFailedWrite = survives;
  if (!(socket instanceof Duplex)) return;
  const ignoring =
    (callback: (error?: Error | null) => void) =>
    (error?: Error | null): void =>
      callback(error && survives() ? null : error);
  const write = socket._write.bind(socket);
  const writev = socket._writev?.bind(socket);
  socket._write = (chunk, encoding, callback) => write(chunk, encoding, ignoring(callback));
  if (writev) socket._writev = (chunks, callback) => writev(chunks, ignoring(callback));
}
