import type { Socket } from 'node:net';
import type { Cancelled, EdgeContext } from './edge-context.ts';
import { Origin } from './origin.ts';
import { BareSocket } from './sockets/bare-socket.ts';
import { readProxyHeader } from './wire/proxy-header.ts';

export type AcceptedSocket = Socket | BareSocket;

/** A connection that is ready for its first request. */
export interface Opened {
  readonly socket: AcceptedSocket;
  /** The client's origin. The address comes from the PROXY header if a trusted proxy sent one. */
  readonly origin: Origin;
}

export interface Opening {
  /** The socket's remote address. */
  readonly address: string;
  /** Whether the connection must start with a PROXY header. */
  readonly isProxied: boolean;
  /**
   * Starts TLS on a socket whose first bytes are still unread. Null if this port does not serve
   * TLS.
   */
  readonly secure: ((socket: Socket, onSecure: (socket: Socket) => void) => void) | null;
  readonly onOpened: (opened: Opened) => void;
  /** Called if a required PROXY header is missing. */
  readonly onRefused: () => void;
}

/** The first byte of a TLS handshake record (RFC 8446 §5.1). */
const HANDSHAKE = 0x16;

/** The size of a TLS record header: type, version and length. */
const RECORD_HEAD_BYTES = 5;

/**
 * Whether enough bytes have arrived to choose the protocol. TLS needs the whole first record,
 * because a ClientHello with its ALPN list often spans two packets.
 */
function hasFirstRecord(bytes: Buffer): boolean {
  if (bytes[0] !== HANDSHAKE) return bytes.length > 0;
  return (
    bytes.length >= RECORD_HEAD_BYTES && bytes.length >= RECORD_HEAD_BYTES + bytes.readUInt16BE(3)
  );
}

/**
 * A new connection that is waiting for the bytes that identify its protocol. It is closed at its
 * deadline.
 */
export class OpeningConnection {
  listedAt = -1;
  deadlineMs: number;
  readonly #context: EdgeContext;
  readonly #socket: AcceptedSocket;
  readonly #opening: Opening;
  #address: string;
  #isProxied: boolean;
  #isOver = false;
  #bytes: Buffer = Buffer.alloc(0);

  constructor(context: EdgeContext, socket: AcceptedSocket, opening: Opening) {
    const { nowMs, limits, readBuffer } = context;
    this.#context = context;
    this.deadlineMs = nowMs + limits.headTimeoutMs;
    this.#socket = socket;
    this.#opening = opening;
    this.#address = opening.address;
    this.#isProxied = opening.isProxied;
    // The error can be ignored, because `close` always follows.
    socket.on('error', () => {});
    const callback = (end: number): boolean => {
      this.#read(Buffer.from(readBuffer.subarray(0, end)));
      return !this.#isOver;
    };
    if (socket instanceof BareSocket) socket.readBy({ buffer: readBuffer, callback });
    else socket.on('data', this.#read);
  }

  deadlinePassed(): void {
    this.#socket.destroy();
  }

  endWhenIdle(idleMs = 0): void {
    if (idleMs === 0) this.#socket.destroy();
    else this.deadlineMs = Math.min(this.deadlineMs, this.#context.nowMs + idleMs);
  }

  cancel(what: Cancelled = 'all'): number {
    if (what === 'all') this.#socket.destroy();
    return 0;
  }

  readonly #read = (chunk: Buffer): void => {
    this.#bytes = Buffer.concat([this.#bytes, chunk]);
    if (this.#isProxied) {
      const header = readProxyHeader(this.#bytes);
      if (header === 'more') return undefined;
      if (header === 'none') return this.#handOver(this.#opening.onRefused);
      this.#address = header.address ?? this.#address;
      this.#bytes = this.#bytes.subarray(header.length);
      this.#isProxied = false;
    }
    const { secure } = this.#opening;
    if (secure !== null && !hasFirstRecord(this.#bytes)) return undefined;
    const isSecure = secure !== null && this.#bytes[0] === HANDSHAKE;
    if (isSecure) this.#renewDeadline();
    return this.#handOver(() => {
      if (isSecure) secure(nodeSocket(this.#socket), (socket) => this.#opened(socket, true));
      else this.#opened(this.#socket, false);
    });
  };

  /**
   * A stalled edge reads the ClientHello late, and the client cannot continue before the reply. Its
   * time for the handshake therefore starts now.
   */
  #renewDeadline(): void {
    const { clock, limits, firstRequestMs } = this.#context;
    const renewedMs = clock.monotonicNow() + Math.min(limits.headTimeoutMs, firstRequestMs);
    this.deadlineMs = Math.max(this.deadlineMs, renewedMs);
  }

  #opened(socket: AcceptedSocket, isSecure: boolean): void {
    const { trustedProxies } = this.#context;
    const origin = new Origin(this.#address, isSecure ? 'https' : 'http', trustedProxies);
    this.#opening.onOpened({ socket, origin });
  }

  /** Pushes the buffered bytes back, so that the next handler reads them from the start. */
  #handOver(next: () => void): void {
    const socket = this.#socket;
    this.#isOver = true;
    if (!(socket instanceof BareSocket)) socket.off('data', this.#read);
    socket.pause();
    if (this.#bytes.length > 0) socket.unshift(this.#bytes);
    next();
  }
}

/** Converts to a Node socket, which TLS and HTTP/2 require. */
export const nodeSocket = (socket: AcceptedSocket): Socket =>
  socket instanceof BareSocket ? socket.toSocket() : socket;
