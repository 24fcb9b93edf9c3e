import type { Origin } from './origin.ts';
import type { BodyReader, WritableSocket } from './wire/body.ts';

/**
 * The interface that the edge needs from a client connection, which is a socket or an HTTP/2
 * stream.
 */
export interface ClientSocket extends WritableSocket {
  readonly destroyed: boolean;
  on(event: 'data', listener: (chunk: Buffer) => void): this;
  on(event: 'close' | 'drain' | 'end' | 'error', listener: () => void): this;
  pause(): unknown;
  resume(): unknown;
  end(): unknown;
  destroy(): unknown;
  /** Destroys the socket once all output is written. */
  destroySoon(): unknown;
  resetAndDestroy(): unknown;
  /**
   * Forwards the trailers of the `upstream` socket. Present only if the client can
   * receive trailers.
   */
  passTrailersOf?(upstream: object): void;
}

/** The view of a `ClientConnection` that the handlers of its current request get. */
export interface Client {
  readonly socket: ClientSocket;
  readonly origin: Origin;
  readonly isHttp2: boolean;
  readonly body: BodyReader;
  readonly requestId: string;
  readonly startMs: number;
  setDeadline(afterMs: number): void;
  pauseReading(): void;
  resumeReading(): void;
}
