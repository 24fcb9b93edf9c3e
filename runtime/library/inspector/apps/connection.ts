/** An app's socket to the inspector. It batches frames, retries, and never keeps Node running. */
import type { Socket } from 'node:net';
import type { AppFrame, InspectorFrame } from './frames.types.ts';

const RETRY_MS = 2_000;
const POLL_MS = 10;
/** The socket is given up after this many periods of `RETRY_MS` in which it neither opens nor sends. */
const STALLS_MAX = 2;
/** Past these limits, the frames are dropped, and the inspector gets the present states later. */
const QUEUED_MAX = 1_000;
const BUFFERED_BYTES_MAX = 8 * 1024 * 1024;
/** A longer batch is sent at once. */
const BATCH_CHARS_MAX = 256 * 1024;

// A test's fake timers must not see these timers.
const { setTimeout } = globalThis;

export function later(run: () => void, delayMs = RETRY_MS): void {
  const timer: { unref?: () => unknown } = setTimeout(run, delayMs);
  timer.unref?.();
}

interface VitestWorker {
  onCleanup?(wait: () => Promise<void>): void;
}

export interface Peer {
  /** Sends everything that a new connection must know. */
  introduce(): void;
  /** Called when nobody gets the frames any more. */
  forget(): void;
  receive(frame: InspectorFrame): void;
  hasActors(): boolean;
}

export class Connection {
  readonly #url: string;
  readonly #peer: Peer;
  #socket: WebSocket | undefined;
  /** Node's TCP socket below the WebSocket. */
  #tcp: Socket | undefined;
  #isRetrying = false;
  #isGuarded = false;
  /** The frames that have not been sent. Undefined while nobody would get them. */
  #batch: Set<{ readonly text: string }> | undefined;
  #batchChars = 0;

  constructor(url: string, peer: Peer) {
    this.#url = url;
    this.#peer = peer;
    // Vitest kills its worker after the last test, often before the socket has opened.
    const vitest: VitestWorker | undefined = Reflect.get(globalThis, '__vitest_worker__');
    vitest?.onCleanup?.(() => this.#untilSent());
  }

  get isRecording(): boolean {
    return this.#batch !== undefined;
  }

  /** Connects unless that is under way, and keeps the frames until the socket opens. */
  start(): void {
    if (this.#socket || this.#isRetrying) return;
    this.#begin();
    this.#openWhenReal();
  }

  /** Returns a function that takes the frame back, and says whether it was still unsent. */
  send(frame: AppFrame): () => boolean {
    const entry = { text: JSON.stringify(frame) };
    const batch = this.#batch?.add(entry);
    this.#batchChars += entry.text.length;

    const isOpen = this.#socket?.readyState === WebSocket.OPEN;
    if (isOpen && this.#batchChars > BATCH_CHARS_MAX) this.#write();
    else if (!isOpen && (batch?.size ?? 0) > QUEUED_MAX) this.#batch = undefined;
    return () => batch === this.#batch && batch?.delete(entry) === true;
  }

  flush(): void {
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    this.#write();
    // Where a socket cannot be unreferenced, as in Deno and Bun, it would keep the program running.
    if (!this.#tcp && !('document' in globalThis) && !this.#peer.hasActors()) this.#drop();
  }

  async #untilSent(): Promise<void> {
    if (this.#isRetrying) this.#open();
    const isSending = (socket = this.#socket): boolean =>
      socket !== undefined && (socket.readyState !== WebSocket.OPEN || socket.bufferedAmount > 0);
    for (let waitedMs = 0; waitedMs < RETRY_MS && isSending(); waitedMs += POLL_MS)
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }

  #begin(): void {
    this.#batch = new Set();
    this.#batchChars = 0;
    this.#peer.introduce();
  }

  #write(): void {
    const socket = this.#socket;
    if (!socket || !this.#batch?.size) return;
    const texts = Array.from(this.#batch, ({ text }) => text);
    this.#batch = new Set();
    this.#batchChars = 0;
    if (socket.bufferedAmount > BUFFERED_BYTES_MAX) return this.#drop();

    // Before the socket opened, the batch could grow past the limit of a message.
    let message = '';
    for (const [index, text] of texts.entries()) {
      message += `${message ? ',' : '['}${text}`;
      if (message.length <= BATCH_CHARS_MAX && index < texts.length - 1) continue;
      socket.send(`${message}]`);
      message = '';
    }
    this.#guard();
  }

  /** Node's WebSocket sets timers, which a test with a fake clock would count, and fire too early. */
  #openWhenReal(): void {
    if ('process' in globalThis && 'clock' in globalThis.setTimeout) this.#retry();
    else this.#open();
  }

  #retry(): void {
    this.#isRetrying = true;
    later(() => this.#isRetrying && this.#openWhenReal());
  }

  #open(): void {
    this.#isRetrying = false;
    const path = `/${Math.random().toString(36).slice(2)}`;
    const forget = onTcpSocket(path, (tcp) => (this.#tcp = tcp));
    let socket: WebSocket;
    try {
      socket = new WebSocket(this.#url.replace(/\/$/, '') + path);
    } catch {
      // The runtime has no WebSocket, or the page's policy forbids this one, so no retry is due.
      this.#batch = undefined;
      this.#isRetrying = true;
      return forget();
    }
    this.#socket = socket;
    this.#guard();

    const on = (type: string, handle: (event: MessageEvent) => void): void =>
      socket.addEventListener(type, (event) => {
        forget();
        try {
          if (socket === this.#socket) handle(event as MessageEvent);
        } catch {
          // A message that is not from an inspector must not reach the app as an error.
          this.#drop();
        }
      });
    on('open', () => {
      this.#tcp?.unref();
      if (!this.#batch) this.#begin();
      this.flush();
    });
    on('message', ({ data }) => this.#peer.receive(JSON.parse(String(data)) as InspectorFrame));
    on('error', () => this.#drop());
    on('close', () => this.#drop());
  }

  /** A handshake or a write to a suspended inspector would keep Node running for ever. */
  #guard(stalls = 0, buffered = Infinity): void {
    if (this.#isGuarded) return;
    this.#isGuarded = true;
    later(() => {
      this.#isGuarded = false;
      const socket = this.#socket;
      if (!socket || (socket.readyState === WebSocket.OPEN && !socket.bufferedAmount)) return;
      if (socket.bufferedAmount < buffered) this.#guard(1, socket.bufferedAmount);
      else if (stalls < STALLS_MAX) this.#guard(stalls + 1, buffered);
      else this.#drop(true);
    });
  }

  #drop(isStalled = false): void {
    const [socket, tcp] = [this.#socket, this.#tcp];
    if (!socket) return;
    this.#socket = this.#tcp = this.#batch = undefined;
    const hasBacklog = isStalled || socket.bufferedAmount > BUFFERED_BYTES_MAX;
    socket.close();
    if (hasBacklog) tcp?.destroy();

    this.#peer.forget();
    if (this.#peer.hasActors()) this.#retry();
  }
}

/** Node's WebSocket has no `unref`, but reports each request's socket. Returns a function that unsubscribes. */
function onTcpSocket(path: string, use: (socket: Socket) => void): () => void {
  const { process } = globalThis as { process?: Partial<NodeJS.Process> };
  const channel = process
    ?.getBuiltinModule?.('node:diagnostics_channel')
    .channel('undici:client:sendHeaders');
  const listener = (message: unknown): void => {
    const { request, socket } = message as { request: { path: string }; socket: Socket };
    if (request.path.endsWith(path)) use(socket);
  };
  channel?.subscribe(listener);
  return () => void channel?.unsubscribe(listener);
}
