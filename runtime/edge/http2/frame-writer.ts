import type { Socket } from 'node:net';
import type { StreamBuffers } from '../bodies/stream-buffers.ts';
import {
  END_HEADERS,
  END_STREAM,
  FRAME,
  FRAME_BYTES_MAX,
  FRAME_HEAD_BYTES,
  frameHead,
} from './frames.ts';

/**
 * Buffered output above this size is flushed immediately instead of on the next event loop turn.
 */
const TEXT_BYTES_MAX = 64 * 1024;

/** Writes frames, batching those of one event loop turn into a single write. */
export class FrameWriter {
  readonly #socket: Socket;
  readonly #buffers: StreamBuffers;
  #text = '';
  #isScheduled = false;

  constructor(socket: Socket, buffers: StreamBuffers) {
    this.#socket = socket;
    this.#buffers = buffers;
  }

  /** Whether the socket must drain before more is written. */
  get isFull(): boolean {
    return this.#socket.writableNeedDrain;
  }

  /** `payload` is a latin1 string. */
  frame(type: number, flags: number, id: number, payload = ''): void {
    this.#text += frameHead(payload.length, type, flags, id) + payload;
    if (this.#text.length > TEXT_BYTES_MAX) this.flush();
    else if (!this.#isScheduled) setImmediate(this.flush);
    this.#isScheduled = this.#text !== '';
  }

  /** Writes a header block, split into as many frames as needed. */
  head(id: number, block: string, isLast: boolean): void {
    let flags = isLast ? END_STREAM : 0;
    let type: number = FRAME.headers;
    let at = 0;
    for (; block.length - at > FRAME_BYTES_MAX; at += FRAME_BYTES_MAX) {
      this.frame(type, flags, id, block.slice(at, at + FRAME_BYTES_MAX));
      type = FRAME.continuation;
      flags = 0;
    }
    this.frame(type, flags | END_HEADERS, id, at === 0 ? block : block.slice(at));
  }

  /** Writes part of a body, split into as many frames as needed. A string must fit in one frame. */
  data(id: number, piece: string | Buffer, isLast: boolean): void {
    const flags = isLast ? END_STREAM : 0;
    if (typeof piece === 'string') return this.frame(FRAME.data, flags, id, piece);
    if (piece.length <= FRAME_BYTES_MAX)
      return this.frame(FRAME.data, flags, id, piece.toString('latin1'));
    const frames = Math.ceil(piece.length / FRAME_BYTES_MAX);
    const own = this.#buffers.take();
    const bytes = own ?? Buffer.allocUnsafeSlow(piece.length + frames * FRAME_HEAD_BYTES);
    let end = 0;
    for (let at = 0; at < piece.length; at += FRAME_BYTES_MAX) {
      const payload = piece.subarray(at, at + FRAME_BYTES_MAX);
      const isEnd = at + payload.length === piece.length;
      const head = frameHead(payload.length, FRAME.data, isEnd ? flags : 0, id);
      end += bytes.write(head, end, 'latin1');
      end += payload.copy(bytes, end);
    }
    this.flush();
    this.#socket.write(bytes.subarray(0, end), (error) => {
      if (own !== null) this.#buffers.release(own, !error);
    });
    return undefined;
  }

  readonly flush = (): void => {
    this.#isScheduled = false;
    if (this.#text !== '' && !this.#socket.writableEnded) this.#socket.write(this.#text, 'latin1');
    this.#text = '';
  };
}
