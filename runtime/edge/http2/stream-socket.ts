import { EventEmitter } from 'node:events';
import type { ClientSocket } from '../client.ts';
import type { EdgeLimits } from '../limits.ts';
import { BodyReader, type SpanSink } from '../wire/body.ts';
import type { FrameWriter } from './frame-writer.ts';
import { ERROR, FRAME_BYTES_MAX } from './frames.ts';
import { H2cSocket } from './h2c-socket.ts';
import { GRPC, LAST_CHUNK, chunkOf, responseBlock, trailerBlock } from './heads.ts';
import type { FieldEncoder } from './hpack.ts';

/**
 * The initial receive window for a request body. It doubles while the edge keeps up with the
 * client.
 */
export const WINDOW_BYTES = 256 * 1024;
/** The most that one stream sends before the next stream gets a turn. */
const TURN_BYTES_MAX = 4 * FRAME_BYTES_MAX;
/** The UNAVAILABLE status, which gRPC clients retry. */
const UNAVAILABLE = [
  'grpc-status',
  '14',
  'grpc-message',
  'The service became unavailable during the call.',
];
const HEAD_END = '\r\n\r\n';

const lengthIn = (text: string): number =>
  Number(/\r\ncontent-length: (\d+)\r\n/.exec(text)?.[1] ?? -1);

/** The connection that all streams of a client share. */
export interface StreamOwner {
  readonly encoder: FieldEncoder;
  readonly writer: FrameWriter;
  sendReset(id: number, code: number): void;
  sendCredit(id: number, bytes: number): void;
  mayWiden(bytes: number): boolean;
  wait(socket: StreamSocket): void;
  ended(socket: StreamSocket): void;
}

/**
 * Presents successive HTTP/2 streams as one HTTP/1.1 connection, so that all of the edge's rules
 * apply to them unchanged.
 */
export class StreamSocket extends EventEmitter implements ClientSocket, SpanSink {
  id = 0;
  /** If true, the socket cannot be reused for another request. */
  destroyed = false;
  writableNeedDrain = false;
  writableLength = 0;
  /**
   * Zero, so no write is accepted until the previous one is sent. That makes it safe to write
   * borrowed buffers.
   */
  readonly writableHighWaterMark = 0;
  /** The stream's send window. */
  window = 0;
  /** Whether the stream is in the connection's send queue. */
  isWaiting = false;
  /** Whether the client has finished sending. */
  isRead = false;
  /** Whether the stream carries a WebSocket. */
  isTunnel = false;
  readonly #connection: StreamOwner;
  #isHead = false;
  /**
   * The remaining length of the request body (-1 if unknown), and the client's remaining
   * flow-control credit.
   */
  #toRead = -1;
  #credit = WINDOW_BYTES;
  /** The level to which the client's credit is refilled. */
  readWindow = WINDOW_BYTES;
  #isChunked = false;
  #isPaused = false;
  #unread: Buffer[] = [];
  /** How the next write is interpreted: as a head, a body, or data after a protocol switch. */
  #writing: 'head' | 'body' | 'chunks' | 'switched' = 'head';
  /**
   * The remaining length of the response body, or -1 if it is delimited by closing the connection.
   */
  #left = -1;
  readonly #chunks = new BodyReader();
  /** The upstream socket, if it can send trailers. */
  #upstream: H2cSocket | null = null;
  #isGrpc = false;
  readonly #queue: (string | Buffer)[] = [];
  /** Whether the whole response has been written to the queue, and whether it has been sent. */
  #hasEnded = false;
  #isSent = false;
  /**
   * The unsent bytes of a finished response, and the time since which that amount has not changed.
   */
  #unsent = { bytes: 0, sinceMs: 0 };

  constructor(connection: StreamOwner) {
    super();
    this.#connection = connection;
  }

  /** Starts a stream and emits its request head. */
  begin(id: number, text: string, hasBody: boolean, window: number): void {
    this.id = id;
    this.window = window;
    this.isRead = !hasBody;
    this.#isHead = text.startsWith('HEAD ');
    this.isTunnel = hasBody && text.includes('\r\nupgrade: websocket\r\n');
    this.#isChunked = hasBody && text.includes('\r\ntransfer-encoding: chunked\r\n');
    this.#toRead = hasBody ? lengthIn(text) : -1;
    this.#credit = WINDOW_BYTES;
    this.readWindow = WINDOW_BYTES;
    this.#writing = 'head';
    this.#upstream = null;
    this.#isGrpc = false;
    this.#hasEnded = false;
    this.#isSent = false;
    this.#unsent.sinceMs = 0;
    this.emit('data', Buffer.from(text, 'latin1'));
  }

  /**
   * Receives part of the request body. `size` counts against flow control. Returns an error code,
   * or `ERROR.none`.
   */
  receive(piece: Buffer, size: number, isLast: boolean): number {
    if (this.isRead) return ERROR.streamClosed;
    this.#credit -= size;
    if (this.#credit < 0) return ERROR.flowControl;
    if (this.#toRead !== -1) {
      this.#toRead -= piece.length;
      // Enforce Content-Length, or the excess would be parsed as another request.
      if (this.#toRead < 0 || (isLast && this.#toRead > 0)) return ERROR.protocol;
    }
    this.isRead = isLast;
    if (!this.#isPaused) this.#read(piece);
    else if (piece.length > 0 || isLast) this.#keep(piece);
    this.#giveCredit();
    if (isLast && this.#isSent) this.#connection.ended(this);
    return ERROR.none;
  }

  /**
   * Buffers a piece. Small pieces are merged to save overhead, but only with shorter ones, so that
   * no byte is copied often.
   */
  #keep(piece: Buffer): void {
    let kept = piece;
    for (let last = this.#unread.at(-1); last !== undefined; last = this.#unread.at(-1)) {
      if (last.length > kept.length || last.length >= FRAME_BYTES_MAX) break;
      this.#unread.pop();
      kept = Buffer.concat([last, kept]);
    }
    this.#unread.push(kept);
  }

  #read(piece: Buffer): void {
    if (piece.length > 0) this.emit('data', this.#isChunked ? chunkOf(piece) : piece);
    if (this.isRead && this.#isChunked && this.#unread.length === 0) this.emit('data', LAST_CHUNK);
  }

  #giveCredit(): void {
    if (this.isRead || this.#isPaused || this.#credit > this.readWindow / 2) return;
    // Less remaining credit means that the edge or the app is the bottleneck.
    const isTakenAtOnce = this.#credit > this.readWindow / 4;
    if (isTakenAtOnce && this.#connection.mayWiden(this.readWindow)) this.readWindow *= 2;
    this.#connection.sendCredit(this.id, this.readWindow - this.#credit);
    this.#credit = this.readWindow;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    while (this.#unread.length > 0 && !this.#isPaused) this.#read(this.#unread.shift() as Buffer);
    this.#giveCredit();
  }

  passTrailersOf(upstream: object): void {
    if (upstream instanceof H2cSocket) this.#upstream = upstream;
  }

  write(given: string | Uint8Array): boolean {
    const isText = typeof given === 'string' && given.length <= FRAME_BYTES_MAX;
    return this.#write(isText ? given : bytesOf(given));
  }

  #write(piece: string | Buffer): boolean {
    if (this.destroyed || this.#hasEnded) return true;
    if (this.#writing === 'head') return this.#writeHead(piece);
    if (this.#writing === 'chunks') {
      const bytes = bytesOf(piece);
      this.#chunks.feed(bytes, 0, bytes.length, this);
      return this.#chunks.done ? this.#finish() : this.#send();
    }
    this.#push(piece);
    if (this.#left !== -1) this.#left -= piece.length;
    this.#hasEnded = this.#left === 0;
    return this.#send();
  }

  #writeHead(piece: string | Buffer): boolean {
    const text = piece.toString('latin1');
    const end = text.indexOf(HEAD_END);
    const { encoder, writer } = this.#connection;
    const { status, block, length, isChunked } = responseBlock(text, end, encoder);
    const rest = from(piece, end + HEAD_END.length);
    const isInterim = status < 200 && status !== 101;
    const isEmpty = length === 0 || status === 204 || status === 304 || this.#isHead;
    writer.head(this.id, block, isEmpty && !isInterim);
    if (isInterim) return rest.length === 0 || this.#writeHead(rest);
    this.#hasEnded = isEmpty;
    this.#isGrpc = this.#upstream !== null && GRPC.test(text);
    if (isEmpty) this.#sent();
    this.#writing = status === 101 ? 'switched' : isChunked ? 'chunks' : 'body';
    this.#left = status === 101 ? -1 : length;
    if (isChunked) this.#chunks.begin('chunked', 0, true);
    return rest.length === 0 || this.#write(rest);
  }

  /** Receives the payload of a chunk. */
  span(bytes: Buffer, start: number, end: number): void {
    this.#push(bytes.subarray(start, end));
  }

  #push(piece: string | Buffer): void {
    this.#queue.push(piece);
    this.writableLength += piece.length;
  }

  #finish(): boolean {
    this.#hasEnded = true;
    this.#push('');
    return this.#send();
  }

  #send(): boolean {
    if (this.canSend) this.#connection.wait(this);
    this.writableNeedDrain = this.writableLength > 0;
    return !this.writableNeedDrain;
  }

  /** Whether there is queued output that the send window allows. */
  get canSend(): boolean {
    return this.#queue.length > 0 && (this.window > 0 || this.writableLength === 0);
  }

  /** Sends at most `bytesMax` bytes and returns the number sent. */
  sendNext(bytesMax: number): number {
    const { encoder, writer } = this.#connection;
    const first = this.#queue[0] ?? '';
    const length = Math.min(first.length, bytesMax, Math.max(this.window, 0), TURN_BYTES_MAX);
    if (length === first.length) this.#queue.shift();
    else this.#queue[0] = from(first, length);
    this.writableLength -= length;
    this.window -= length;
    const isLast = this.#hasEnded && this.#queue.length === 0;
    const trailers = isLast ? (this.#upstream?.trailers ?? []) : [];
    const isEnd = isLast && trailers.length === 0;
    if (length > 0 || isEnd) writer.data(this.id, from(first, 0, length), isEnd);
    if (trailers.length > 0) writer.head(this.id, trailerBlock(trailers, encoder), true);
    if (isLast) this.#sent();
    else if (this.canSend) this.#connection.wait(this);
    if (this.writableNeedDrain && this.#queue.length === 0) {
      this.writableNeedDrain = false;
      this.emit('drain');
    }
    return length;
  }

  #sent(): void {
    this.#isSent = true;
    this.#unsent.sinceMs = 0;
    if (this.isRead) this.#connection.ended(this);
  }

  end(): void {
    // Only a reset tells the client that a response is truncated.
    const isBroken = this.#writing === 'head' || this.#writing === 'chunks' || this.#left > 0;
    if (!this.#hasEnded && isBroken) return this.destroy();
    this.destroyed ||= !this.isTunnel;
    if (!this.#hasEnded) this.#finish();
    return undefined;
  }

  destroySoon(): void {
    this.end();
  }

  /**
   * If the response is complete, the client can still read the rest of it, but can no longer send.
   */
  destroy(): void {
    this.destroyed = true;
    if (this.#hasEnded && (!this.#isSent || this.isRead)) return;
    if (this.#hasEnded) this.#reset(ERROR.none);
    else if (this.#writing === 'head') this.#reset(ERROR.refusedStream);
    else if (this.#isGrpc) this.#failCall();
    else if (!this.isTunnel) this.#reset(ERROR.internal);
    else if (this.isRead) this.#finish();
    else this.#reset(ERROR.cancel);
  }

  resetAndDestroy(): void {
    this.destroy();
  }

  #failCall(): void {
    const { encoder, writer } = this.#connection;
    writer.head(this.id, trailerBlock(UNAVAILABLE, encoder), true);
    if (this.isRead) this.#close();
    else this.#reset(ERROR.none);
  }

  #reset(code: number): void {
    this.#connection.sendReset(this.id, code);
    this.#close();
  }

  #close(): void {
    this.destroyed = true;
    this.isRead = true;
    this.#hasEnded = true;
    this.#queue.length = 0;
    this.writableLength = 0;
    this.#connection.ended(this);
  }

  /** Called when the client resets the stream or disconnects. */
  clientGone(): void {
    this.#close();
    this.emit('close');
  }

  /**
   * Times out a client that has stopped reading a finished response. A client that has half-closed
   * a WebSocket gets time to receive the other side's close frame, because browsers half-close when
   * they send theirs.
   */
  endStalled(nowMs: number, { streamIdleTimeoutMs, closeGraceMs }: EdgeLimits): void {
    const hasLeft = this.isTunnel && this.isRead && !this.#hasEnded;
    if (this.#isSent) return this.#stopClient(nowMs);
    if (!(this.#hasEnded || hasLeft)) return;
    const timeoutMs = hasLeft ? closeGraceMs : streamIdleTimeoutMs;
    if (this.#unsent.sinceMs === 0 || this.writableLength < this.#unsent.bytes)
      this.#unsent = { bytes: this.writableLength, sinceMs: nowMs };
    else if (nowMs - this.#unsent.sinceMs < timeoutMs) return;
    else if (hasLeft) this.emit('end');
    else this.#reset(ERROR.cancel);
  }

  /**
   * Resets a client that keeps sending after the response (RFC 9113 §8.1). There is no reset if
   * only END_STREAM is missing, because some clients treat it as a failure. The reset is delayed by
   * a tick, because others, such as curl 7.88, lose a response that arrives together with it.
   */
  #stopClient(nowMs: number): void {
    if (this.isRead || this.#toRead === 0 || (this.isTunnel && !this.destroyed)) return;
    if (this.#unsent.sinceMs !== 0) this.#reset(ERROR.none);
    else this.#unsent.sinceMs = nowMs;
  }
}

const from = (piece: string | Buffer, start: number, end?: number): string | Buffer =>
  typeof piece === 'string' ? piece.slice(start, end) : piece.subarray(start, end);

const bytesOf = (piece: string | Uint8Array): Buffer =>
  typeof piece === 'string'
    ? Buffer.from(piece, 'latin1')
    : Buffer.from(piece.buffer, piece.byteOffset, piece.length);
