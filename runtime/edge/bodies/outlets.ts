import { constants, createGzip, createZstdCompress, type Gzip, type ZstdCompress } from 'node:zlib';
import type { Client } from '../client.ts';
import type { EdgeContext } from '../edge-context.ts';
import type { UpstreamConnection } from '../upstream-connection.ts';
import type { Encoding, ResponseHead } from '../wire/response-head.ts';
import { SpooledBody } from './spool.ts';

/** The total time that an instance waits for a slow client. After that, the response is spooled. */
const PAUSED_MS_MAX = 200;
const EVENT_STREAM = /^content-type: *text\/event-stream/im;

interface OutletOptions {
  readonly context: EdgeContext;
  readonly client: Client;
  readonly upstream: UpstreamConnection;
  readonly response: ResponseHead;
  /** Called when the client has received the complete response. */
  readonly onTaken: () => void;
  /** Called when the buffered response is lost. */
  readonly onLost: () => void;
}

/** Delivers a response to its client. */
export interface Outlet {
  /** Whether the response is read at the instance's speed and buffered for the client. */
  readonly isAhead: boolean;
  /** The payload size after transformation, if the outlet transforms the response. */
  readonly bytesOut?: number;
  /** Called when the client's buffer is full. The instance waits, but only briefly. */
  pauseUpstream(): void;
  clientDrained(): void;
  /**
   * Starts spooling after the instance has waited long enough. Returns false if the instance was
   * not waiting.
   */
  takeAhead(): boolean;
  /** Buffers the contents of the batch. Returns false if there is no room for more. */
  keep(): boolean;
  /** Called when the instance has sent the whole response. */
  end(): void;
  close(): void;
}

/** Delivers a response to a client that could not take it all at once. */
export class ClientOutlet implements Outlet {
  readonly #options: OutletOptions;
  readonly #mayRunAhead: boolean;
  #spooled: SpooledBody | null = null;
  #pausedSinceMs = 0;
  #pausedMs = 0;
  #hasEnded = false;

  constructor(options: OutletOptions) {
    this.#options = options;
    // Never spool an event stream. It does not finish, and the app needs to feel the backpressure.
    this.#mayRunAhead =
      options.context.limits.spoolMemoryBytesMax > 0 && !EVENT_STREAM.test(options.response.lines);
  }

  get isAhead(): boolean {
    return this.#spooled !== null;
  }

  pauseUpstream(): void {
    if (!this.#mayRunAhead) return;
    const { context, client } = this.#options;
    if (this.#pausedSinceMs === 0) this.#pausedSinceMs = context.nowMs;
    client.setDeadline(Math.max(0, PAUSED_MS_MAX - this.#pausedMs));
  }

  clientDrained(): void {
    const { context, upstream } = this.#options;
    if (this.#pausedSinceMs !== 0) this.#pausedMs += context.nowMs - this.#pausedSinceMs;
    this.#pausedSinceMs = 0;
    if (this.#spooled === null) upstream.resume();
    else this.#spooled.pump();
  }

  takeAhead(): boolean {
    if (this.#pausedSinceMs === 0 || this.#spooled !== null) return false;
    const { context, client, upstream, onLost } = this.#options;
    this.#spooled = new SpooledBody(context.spools, {
      caughtUp: () => this.#caughtUp(),
      ready: () => {
        if (!this.#hasEnded) upstream.resume();
      },
      failed: onLost,
    });
    this.#spooled.sendTo(client.socket);
    upstream.leaveBuffer();
    upstream.resume();
    return true;
  }

  keep(): boolean {
    const spooled = this.#spooled;
    if (spooled === null) return true;
    this.#options.context.batch.moveTo(spooled.spool);
    spooled.pump();
    return !spooled.spool.isFull && !spooled.spool.isBehind;
  }

  end(): void {
    this.#hasEnded = true;
    this.#spooled?.pump();
  }

  close(): void {
    this.#spooled?.close();
  }

  #caughtUp(): void {
    const spooled = this.#spooled;
    if (this.#hasEnded) this.#options.onTaken();
    else if (spooled?.forget() === true) {
      this.#spooled = null;
      spooled.close();
      this.#options.upstream.resume();
    }
  }
}

/** Limits the memory of one encoder to about 300 KiB. */
const ZSTD_WINDOW_LOG = 17;

/**
 * With `isLive`, each piece is flushed immediately, so that streamed pages render progressively.
 */
function createEncoder(encoding: Encoding, isLive: boolean): Gzip | ZstdCompress {
  if (encoding === 'gzip')
    return createGzip({ level: 5, ...(isLive && { flush: constants.Z_SYNC_FLUSH }) });
  return createZstdCompress({
    params: {
      [constants.ZSTD_c_compressionLevel]: 3,
      [constants.ZSTD_c_windowLog]: ZSTD_WINDOW_LOG,
    },
    ...(isLive && { flush: constants.ZSTD_e_flush }),
  });
}

/** Compresses a response and delivers it. The response is read at the instance's speed. */
export class CompressedOutlet implements Outlet {
  readonly isAhead = true;
  bytesOut = 0;
  readonly #options: OutletOptions;
  readonly #encoder: Gzip | ZstdCompress;
  readonly #encoded: SpooledBody;
  #hasEnded = false;
  #isEncoded = false;

  constructor(options: OutletOptions, encoding: Encoding) {
    const { context, client, upstream, onLost } = options;
    this.#options = options;
    this.#encoded = new SpooledBody(context.spools, {
      caughtUp: () => this.#caughtUp(),
      ready: () => this.#resumeIfRoom(),
      failed: onLost,
    });
    this.#encoder = createEncoder(encoding, options.response.framing !== 'length')
      .on('data', (piece: Buffer) => this.#take(piece))
      .on('drain', () => {
        if (!this.#hasEnded) upstream.resume();
      })
      .on('end', () => {
        this.#isEncoded = true;
        this.#encoded.pump();
      })
      .on('error', onLost);
    this.#encoded.sendTo(client.socket, true);
  }

  pauseUpstream(): void {}

  takeAhead(): boolean {
    return false;
  }

  clientDrained(): void {
    this.#encoded.pump();
  }

  keep(): boolean {
    const piece = this.#options.context.batch.take();
    if (piece.length > 0)
      this.#encoder.write(typeof piece === 'string' ? Buffer.from(piece, 'latin1') : piece);
    return !this.#encoder.writableNeedDrain;
  }

  end(): void {
    this.#hasEnded = true;
    this.#encoder.end();
  }

  close(): void {
    this.#encoder.destroy();
    this.#encoded.close();
  }

  #take(piece: Buffer): void {
    this.bytesOut += piece.length;
    const { spool } = this.#encoded;
    spool.span(piece, 0, piece.length);
    this.#encoded.pump();
    if (spool.isFull || spool.isBehind) this.#encoder.pause();
  }

  #resumeIfRoom(): void {
    const { spool } = this.#encoded;
    if (!spool.isFull && !spool.isBehind) this.#encoder.resume();
  }

  #caughtUp(): void {
    if (this.#isEncoded) {
      this.#encoded.finish();
      this.#options.onTaken();
    } else if (this.#encoded.forget()) this.#resumeIfRoom();
  }
}
