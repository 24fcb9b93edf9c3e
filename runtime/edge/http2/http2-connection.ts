import type { Socket } from 'node:net';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { ClientConnection } from '../client-connection.ts';
import { countRefusal, type Cancelled, type EdgeContext } from '../edge-context.ts';
import { nodeSocket, type Opened } from '../opening-connection.ts';
import { HeadParser } from '../wire/head-parser.ts';
import type { RequestFields } from '../wire/request-head.ts';
import { FrameReader, type Frame } from './frame-reader.ts';
import { FrameWriter } from './frame-writer.ts';
import {
  ACK,
  END_STREAM,
  ERROR,
  FRAME,
  SETTING,
  WINDOW_MAX,
  setting,
  settingError,
  uint32,
} from './frames.ts';
import { requestText } from './heads.ts';
import { FIELD_OVERHEAD_BYTES, FieldDecoder, FieldEncoder } from './hpack.ts';
import { StreamSocket, WINDOW_BYTES, type StreamOwner } from './stream-socket.ts';

const DEFAULT_WINDOW_BYTES = 65_535;
/** The maximum number of concurrent requests per connection. */
const STREAMS_MAX = 100;
/**
 * The receive window for all request bodies together. It is refilled as data arrives, so only
 * stream windows apply backpressure.
 */
const CONNECTION_WINDOW_BYTES = 16 * 1024 * 1024;
/**
 * The total by which stream windows may grow beyond `WINDOW_BYTES`, across all connections. This
 * limits how much clients can make the edge buffer. One step may take only a share of the
 * remainder, so a window grows to at most 8 MiB and leaves room for others.
 */
const WIDENED_BYTES_MAX = 64 * 1024 * 1024;
const WIDENED_SHARE = 1 / 8;
/**
 * The time that a client that connects during shutdown gets to notice GOAWAY. Requests sent
 * meanwhile are answered.
 */
const GOAWAY_GRACE_MS = 1_000;
/** Reading from a client pauses while more than this much output is waiting for it. */
const UNSENT_BYTES_MAX = 256 * 1024;
/** The maximum number of stream objects kept for reuse. */
const IDLE_STREAMS_MAX = 16;

/**
 * A smaller DATA frame on a closed stream costs the edge more than the client, so it counts toward
 * the flood limit.
 */
const SMALL_BYTES = 1024;

const NOTHING = Buffer.alloc(0);

interface Stream {
  readonly socket: StreamSocket;
  readonly client: ClientConnection;
  /** Releases the request's admission slot. */
  leave: () => void;
}

/**
 * An HTTP/2 client connection. To the rest of the edge, each stream looks like a separate HTTP/1.1
 * connection.
 */
export class Http2Connection implements StreamOwner {
  /** The index in the edge's client list. Only the edge sets it. */
  listedAt = -1;
  readonly encoder = new FieldEncoder();
  readonly writer: FrameWriter;
  readonly #reader: FrameReader;
  readonly #context: EdgeContext;
  readonly #opened: Opened;
  readonly #socket: Socket;
  readonly #isPublic: boolean;
  readonly #parser: HeadParser<RequestFields>;
  readonly #decoder: FieldDecoder;
  readonly #streams = new Map<number, Stream>();
  readonly #idle: Stream[] = [];
  #lastId = 0;
  /**
   * The highest stream id that the edge refused or reset. Frames for streams up to this id may
   * still be in transit.
   */
  #refusedId = 0;
  #hasSettings = false;
  /** The send window of the connection, and the initial send window of each stream. */
  #window = DEFAULT_WINDOW_BYTES;
  #streamWindow = DEFAULT_WINDOW_BYTES;
  /** The streams that have data to send, in round-robin order. */
  readonly #waiting: StreamSocket[] = [];
  #isSending = false;
  /** Request body bytes received since the last connection-level WINDOW_UPDATE. */
  #receivedBytes = 0;
  /** Whether new requests are refused. */
  #isClosing = false;
  /**
   * Whether the connection opened after the edge began to close, and has not been sent GOAWAY yet.
   */
  #isLast: boolean;
  #idleUntilMs: number;
  /** The time at which the last request began. */
  #lastRequestAtMs = 0;
  readonly #floods: FloodGuard;

  constructor(context: EdgeContext, opened: Opened, isPublic: boolean) {
    const socket = nodeSocket(opened.socket);
    const { nowMs, routes } = context;
    this.#context = context;
    this.#opened = opened;
    this.#socket = socket;
    this.#isPublic = isPublic;
    this.#isLast = context.isClosing;
    this.#idleUntilMs = nowMs + context.firstRequestMs;
    this.#floods = new FloodGuard(context.clock, socket);
    const { headBytesMax, fieldsMax } = routes.headLimits;
    const listBytesMax = headBytesMax + fieldsMax * FIELD_OVERHEAD_BYTES;
    this.#parser = new HeadParser('request', routes.headLimits);
    this.#decoder = new FieldDecoder(listBytesMax);
    this.#reader = new FrameReader(listBytesMax, (frame) => this.#take(frame));
    this.writer = new FrameWriter(socket, context.streamBuffers);
    socket
      .on('data', (chunk: Buffer) => this.read(chunk))
      .on('drain', () => this.#drained())
      .on('end', () => socket.destroy())
      // The error can be ignored, because `close` always follows.
      .on('error', () => {})
      .on('close', () => this.#closeStreams())
      .resume();
    const settings =
      setting(SETTING.maxConcurrentStreams, STREAMS_MAX) +
      setting(SETTING.initialWindowSize, WINDOW_BYTES) +
      setting(SETTING.maxHeaderListSize, listBytesMax) +
      setting(SETTING.enableConnectProtocol, 1);
    this.writer.frame(FRAME.settings, 0, 0, settings);
    this.sendCredit(0, CONNECTION_WINDOW_BYTES - DEFAULT_WINDOW_BYTES);
  }

  /**
   * Each request has its own deadline, so the connection is checked on every tick while it has
   * streams.
   */
  get deadlineMs(): number {
    return this.#streams.size === 0 ? this.#idleUntilMs : 0;
  }

  deadlinePassed(): void {
    const { nowMs, limits } = this.#context;
    for (const { client, socket } of this.#streams.values()) {
      if (client.deadlineMs <= nowMs) client.deadlinePassed();
      socket.endStalled(nowMs, limits);
    }
    if (this.#streams.size > 0 || this.#idleUntilMs > nowMs) return;
    if (this.#isClosing) this.#socket.destroy();
    else this.endWhenIdle();
  }

  /**
   * Sends GOAWAY and lets running requests finish. With `idleMs`, new requests are still accepted
   * until none has arrived for that long, because the client may have sent them before it saw
   * GOAWAY (RFC 9113 §6.8).
   */
  endWhenIdle(idleMs = 0): void {
    const { clock } = this.#context;
    if (this.#isClosing) return undefined;
    if (idleMs === 0) return this.#close(ERROR.none);
    const check = (): void => {
      const leftMs = this.#lastRequestAtMs + idleMs - clock.monotonicNow();
      if (leftMs <= 0) this.endWhenIdle();
      else timer = clock.setTimeout(check, leftMs);
    };
    let timer = clock.setTimeout(check, idleMs);
    this.#socket.once('close', () => clock.clearTimeout(timer));
    return this.writer.frame(FRAME.goaway, 0, 0, uint32(WINDOW_MAX) + uint32(ERROR.none));
  }

  cancel(what: Cancelled = 'all'): number {
    let cancelled = 0;
    for (const { client } of this.#streams.values()) cancelled += client.cancel(what);
    if (what === 'all') this.endWhenIdle();
    return cancelled;
  }

  #close(code: number): void {
    this.#isClosing = true;
    this.writer.frame(FRAME.goaway, 0, 0, uint32(this.#lastId) + uint32(code));
    if (this.#streams.size === 0) this.#end();
  }

  /**
   * Closes after flushing. A client that does not close its side is disconnected after the linger
   * timeout.
   */
  #end(): void {
    this.#idleUntilMs = this.#context.nowMs + this.#context.limits.lingerTimeoutMs;
    this.writer.flush();
    this.#socket.end();
  }

  #closeStreams(): void {
    for (const { socket } of this.#streams.values()) socket.clientGone();
  }

  read(chunk: Buffer): void {
    if (this.#socket.writableEnded) return;
    const code = this.#reader.read(chunk);
    if (this.#socket.writableLength > UNSENT_BYTES_MAX) this.#socket.pause();
    if (code === ERROR.none) return;
    // A connection error is fatal, so drop all streams.
    this.#isClosing = false;
    this.#close(code);
    this.#closeStreams();
    this.#socket.destroySoon();
  }

  #drained(): void {
    this.#socket.resume();
    this.#send();
  }

  /** Handles a frame. Returns a connection error code, or `ERROR.none`. */
  #take(frame: Frame): number {
    const { type, id, flags, bytes, start } = frame;
    if (!this.#hasSettings && type !== FRAME.settings) return ERROR.protocol;
    const isOfStream = type <= FRAME.reset || type === FRAME.pushPromise;
    const isOfNone = type === FRAME.settings || type === FRAME.ping || type === FRAME.goaway;
    if ((isOfStream && id === 0) || (isOfNone && id !== 0)) return ERROR.protocol;
    if (type === FRAME.headers) return this.#takeHead(frame);
    const isIdle = id > this.#lastId && id > this.#refusedId && type !== FRAME.priority;
    if ((isIdle && type <= FRAME.windowUpdate) || type === FRAME.pushPromise) return ERROR.protocol;
    if (type === FRAME.data) return this.#takeData(frame);
    if (type === FRAME.reset) {
      this.#streams.get(id)?.socket.clientGone();
      return this.#floods.countReset();
    }
    if (type === FRAME.settings) {
      const isAck = (flags & ACK) !== 0;
      if (frame.size % (isAck ? Infinity : 6) !== 0) return ERROR.frameSize;
      const code = isAck ? ERROR.none : this.#takeSettings(frame);
      if (code !== ERROR.none) return code;
    } else if (type === FRAME.windowUpdate) {
      const code = this.#widen(id, bytes.readUInt32BE(start) & WINDOW_MAX);
      if (code !== ERROR.none) return code;
    } else if (type === FRAME.ping && (flags & ACK) === 0)
      this.writer.frame(FRAME.ping, ACK, 0, bytes.toString('latin1', start, frame.end));
    return this.#floods.countControlFrame();
  }

  #takeSettings({ bytes, start, end }: Frame): number {
    let streamWindow = this.#streamWindow;
    for (let at = start; at < end; at += 6) {
      const name = bytes.readUInt16BE(at);
      const value = bytes.readUInt32BE(at + 2);
      const code = settingError(name, value);
      if (code !== ERROR.none) return code;
      if (name === SETTING.headerTableSize) this.encoder.resize(value);
      if (name === SETTING.initialWindowSize) streamWindow = value;
    }
    const more = streamWindow - this.#streamWindow;
    this.#streamWindow = streamWindow;
    this.#hasSettings = true;
    this.writer.frame(FRAME.settings, ACK, 0);
    if (more !== 0)
      for (const { socket } of this.#streams.values()) {
        socket.window += more;
        if (socket.window > WINDOW_MAX) return ERROR.flowControl;
        if (socket.canSend) this.wait(socket);
      }
    return ERROR.none;
  }

  /** Handles a WINDOW_UPDATE for a stream or the connection (RFC 9113 §6.9). */
  #widen(id: number, more: number): number {
    const socket = this.#streams.get(id)?.socket;
    if (id === 0) this.#window += more;
    else if (socket === undefined) return ERROR.none;
    else socket.window += more;
    const isTooMuch = (socket?.window ?? this.#window) > WINDOW_MAX;
    const code = more === 0 ? ERROR.protocol : isTooMuch ? ERROR.flowControl : ERROR.none;
    if (code !== ERROR.none) return id === 0 ? code : this.#refuse(id, code);
    if (socket?.canSend === true) this.wait(socket);
    else this.#send();
    return code;
  }

  #takeHead({ id, flags, bytes, start, end }: Frame): number {
    const fields = this.#decoder.decode(bytes, start, end);
    if (fields === null) return ERROR.compression;
    const isLast = (flags & END_STREAM) !== 0;
    const socket = this.#streams.get(id)?.socket;
    if (socket !== undefined) {
      // A second header block must be trailers, which are dropped.
      const isAllowed = isLast && fields.every(({ name, isValid }) => isValid && name[0] !== ':');
      const isReceived = isAllowed || socket.isRead;
      const code = isReceived ? socket.receive(NOTHING, 0, true) : ERROR.protocol;
      return code === ERROR.none ? code : this.#refuse(id, code);
    }
    const isOld = id <= this.#lastId;
    if (id % 2 === 0 || (isOld && id > this.#refusedId)) return ERROR.protocol;
    // The request was in transit when GOAWAY was sent.
    if (this.#isClosing) this.#refusedId = Math.max(id, this.#refusedId);
    if (isOld || this.#isClosing) return this.#floods.countControlFrame();
    this.#lastId = id;
    const text = requestText(fields, !isLast);
    if (text === null) return this.#refuse(id, ERROR.protocol);
    if (this.#streams.size >= STREAMS_MAX) return this.#refuse(id, ERROR.refusedStream);
    this.#begin(id, text, !isLast);
    return ERROR.none;
  }

  #begin(id: number, text: string, hasBody: boolean): void {
    const context = this.#context;
    const leave = context.admission.enter(this.#opened.origin.address);
    if (leave === null) {
      countRefusal(context, 'MESH_ERR_EDGE_CONNECTIONS_LIMIT');
      // The request was not processed, so the client may retry it (RFC 9113 §8.7).
      this.sendReset(id, ERROR.refusedStream);
      return;
    }
    let stream = this.#idle.pop();
    while (stream?.socket.destroyed === true) stream = this.#idle.pop();
    stream ??= this.#open();
    stream.leave = leave;
    this.#streams.set(id, stream);
    stream.socket.begin(id, text, hasBody, this.#streamWindow);
    this.#lastRequestAtMs = context.nowMs;
    if (this.#isLast) this.endWhenIdle(GOAWAY_GRACE_MS);
    this.#isLast = false;
  }

  #open(): Stream {
    const socket = new StreamSocket(this);
    const opened = { socket, origin: this.#opened.origin, parser: this.#parser };
    const client = new ClientConnection(this.#context, opened, this.#isPublic);
    return { socket, client, leave: () => {} };
  }

  #takeData({ id, flags, bytes, start, end, size }: Frame): number {
    this.#receivedBytes += size;
    if (this.#receivedBytes >= CONNECTION_WINDOW_BYTES / 2) {
      this.sendCredit(0, this.#receivedBytes);
      this.#receivedBytes = 0;
    }
    const socket = this.#streams.get(id)?.socket;
    if (socket === undefined && id > this.#refusedId) return ERROR.streamClosed;
    const isLast = (flags & END_STREAM) !== 0;
    const code = socket?.receive(bytes.subarray(start, end), size, isLast) ?? ERROR.none;
    if (code !== ERROR.none) return this.#refuse(id, code);
    // After a reset, a full window of data may still be in transit.
    const least = socket === undefined ? SMALL_BYTES : isLast ? 0 : 1;
    return end - start < least ? this.#floods.countControlFrame() : ERROR.none;
  }

  /** Resets a stream because of a client error. */
  #refuse(id: number, code: number): number {
    this.sendReset(id, code);
    this.#streams.get(id)?.socket.clientGone();
    return this.#floods.countReset();
  }

  sendReset(id: number, code: number): void {
    this.#refusedId = Math.max(id, this.#refusedId);
    this.writer.frame(FRAME.reset, 0, id, uint32(code));
  }

  sendCredit(id: number, bytes: number): void {
    this.writer.frame(FRAME.windowUpdate, 0, id, uint32(bytes));
  }

  /**
   * Reserves `bytes` of extra receive window until the stream closes. Returns false if too little
   * is left.
   */
  mayWiden(bytes: number): boolean {
    const context = this.#context;
    if (bytes > (WIDENED_BYTES_MAX - context.widenedBytes) * WIDENED_SHARE) return false;
    context.widenedBytes += bytes;
    return true;
  }

  wait(socket: StreamSocket): void {
    if (!socket.isWaiting) this.#waiting.push(socket);
    socket.isWaiting = true;
    this.#send();
  }

  /** Sends from each waiting stream in turn until the window or the socket is full. */
  #send(): void {
    if (this.#isSending) return;
    this.#isSending = true;
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      if (this.writer.isFull || (this.#window <= 0 && next.writableLength > 0)) break;
      this.#waiting.shift();
      next.isWaiting = false;
      if (next.canSend) this.#window -= next.sendNext(this.#window);
    }
    this.#isSending = false;
  }

  /** Called when a stream is closed in both directions, or reset. */
  ended({ id, destroyed, isTunnel, readWindow }: StreamSocket): void {
    const stream = this.#streams.get(id);
    if (stream === undefined) return;
    this.#streams.delete(id);
    stream.leave();
    this.#context.widenedBytes -= readWindow - WINDOW_BYTES;
    const isReusable = !destroyed && !isTunnel && this.#idle.length < IDLE_STREAMS_MAX;
    if (isReusable) this.#idle.push(stream);
    if (this.#streams.size > 0) return;
    this.#idleUntilMs = this.#context.nowMs + this.#context.limits.keepAliveTimeoutMs;
    if (this.#isClosing) this.#end();
  }
}

/**
 * The allowed burst and sustained rate of stream resets, against Rapid Reset attacks
 * (CVE-2023-44487).
 */
const RESETS_MAX = 200;
const RESETS_PER_SECOND = 33;
/**
 * The limit on control frames per 10 seconds. It does not apply while responses are flowing,
 * because a client may measure the connection as it reads. A PING reply is smaller than
 * `BYTES_PER_CONTROL_FRAME`.
 */
const CONTROL_FRAMES_MAX = 1_000;
const CONTROL_PERIOD_MS = 10_000;
const BYTES_PER_CONTROL_FRAME = 64;

/**
 * Rate-limits frames that cost the edge more than the client. Each method returns a connection
 * error code, or `ERROR.none`.
 */
class FloodGuard {
  readonly #clock: Clock;
  readonly #socket: Socket;
  readonly #resets = { count: 0, atMs: 0 };
  /** The count since the last check. */
  #controlFrames: { count: number; sinceMs: number; bytesWritten: number };

  constructor(clock: Clock, socket: Socket) {
    this.#clock = clock;
    this.#socket = socket;
    this.#controlFrames = { count: 0, sinceMs: clock.monotonicNow(), bytesWritten: 0 };
  }

  countReset(): number {
    const resets = this.#resets;
    const nowMs = this.#clock.monotonicNow();
    const forgotten = ((nowMs - resets.atMs) * RESETS_PER_SECOND) / 1000;
    resets.count = Math.max(0, resets.count - forgotten) + 1;
    resets.atMs = nowMs;
    return resets.count > RESETS_MAX ? ERROR.enhanceYourCalm : ERROR.none;
  }

  countControlFrame(): number {
    if (++this.#controlFrames.count < CONTROL_FRAMES_MAX) return ERROR.none;
    const { count, sinceMs, bytesWritten: before } = this.#controlFrames;
    const nowMs = this.#clock.monotonicNow();
    const { bytesWritten } = this.#socket;
    this.#controlFrames = { count: 0, sinceMs: nowMs, bytesWritten };
    const isFlood =
      nowMs - sinceMs < CONTROL_PERIOD_MS &&
      bytesWritten - before < count * BYTES_PER_CONTROL_FRAME;
    return isFlood ? ERROR.enhanceYourCalm : ERROR.none;
  }
}
