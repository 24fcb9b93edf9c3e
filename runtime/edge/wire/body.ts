/** Finds the end of message bodies, and batches the bytes of one read for forwarding. */
import {
  CHUNK_DATA,
  CHUNK_DATA_CR,
  CHUNK_EXTENSION,
  CHUNK_SIZE,
  CHUNK_SIZE_FIRST,
  CHUNK_TABLE,
  hexValue,
} from './chunk-table.ts';
import { DONE, FAILED, FIELD_START, TABLE } from './head-table.ts';

/** How a body is delimited (RFC 9112 §6.3). */
export type Framing = 'none' | 'length' | 'chunked' | 'untilClose';

/** Receives the parts of a read that are forwarded. The bytes are valid only during the call. */
export interface SpanSink {
  span(bytes: Buffer, start: number, end: number): void;
}

/**
 * The maximum hex digits in a chunk size. 2^48 bytes is plenty, and overflows no recipient's
 * integers.
 */
const SIZE_DIGITS_MAX = 12;
/** The size limit of all chunk extensions in one body. Extensions are dropped anyway. */
const EXTENSION_BYTES_MAX = 16 * 1024;
/** The size limit of a trailer section, which is also dropped. */
const TRAILER_BYTES_MAX = 16 * 1024;

const CR = 13;
const CRLF = Buffer.from('\r\n');

/**
 * Parses successive bodies incrementally and passes on the bytes to forward. Chunk extensions and
 * trailers are dropped. With `payloadOnly` the chunk framing is removed too, as HTTP/1.0 clients
 * need.
 */
export class BodyReader {
  done = true;
  /** Set if the chunked encoding is invalid or exceeds a limit. The body is then unusable. */
  failed: string | null = null;
  /** Payload bytes so far. */
  payloadBytes = 0;
  #framing: Framing = 'none';
  #payloadOnly = false;
  /** The remaining bytes of the body or the current chunk. */
  #left = 0;
  #state = CHUNK_SIZE_FIRST;
  #digits = 0;
  #extensionBytes = 0;
  /** The head table's state while trailers are being read, or -1. */
  #trailer = -1;
  #trailerBytes = 0;

  get framing(): Framing {
    return this.#framing;
  }

  begin(framing: Framing, length = 0, payloadOnly = false): void {
    this.#framing = framing;
    this.#left = framing === 'length' ? length : 0;
    this.#payloadOnly = payloadOnly;
    this.done = framing === 'none' || (framing === 'length' && length === 0);
    this.failed = null;
    this.payloadBytes = 0;
    this.#state = CHUNK_SIZE_FIRST;
    this.#digits = 0;
    this.#extensionBytes = 0;
    this.#trailer = -1;
    this.#trailerBytes = 0;
  }

  /** Reads from `start` and returns the offset after the last byte of the body. */
  feed(bytes: Buffer, start: number, end: number, sink: SpanSink): number {
    if (this.done || this.failed !== null || start >= end) return start;
    if (this.#framing === 'chunked') return this.#feedChunked(bytes, start, end, sink);
    const stop = this.#framing === 'length' ? Math.min(end, start + this.#left) : end;
    if (this.#framing === 'length') this.#left -= stop - start;
    this.payloadBytes += stop - start;
    sink.span(bytes, start, stop);
    this.done = this.#framing === 'length' && this.#left === 0;
    return stop;
  }

  #feedChunked(bytes: Buffer, start: number, end: number, sink: SpanSink): number {
    /**
     * The start of the framed bytes that have not been passed on yet, or -1 inside an extension.
     */
    let run = this.#isDropping() ? -1 : start;
    let at = start;
    while (at < end && !this.done && this.failed === null) {
      if (this.#trailer !== -1) {
        const wasDropping = this.#isDropping();
        at = this.#feedTrailer(bytes, at, end);
        if (!wasDropping && this.#isDropping() && run !== -1) {
          this.#pass(bytes, run, at, sink);
          run = -1;
        }
        continue;
      }
      if (this.#state === CHUNK_DATA) {
        const stop = Math.min(end, at + this.#left);
        this.payloadBytes += stop - at;
        if (this.#payloadOnly) sink.span(bytes, at, stop);
        this.#left -= stop - at;
        if (this.#left === 0) this.#state = CHUNK_DATA_CR;
        at = stop;
        continue;
      }
      const wasDropping = this.#isDropping();
      this.#step(bytes[at] as number);
      if (!wasDropping && this.#isDropping()) {
        this.#pass(bytes, run, at, sink);
        run = -1;
      } else if (wasDropping && !this.#isDropping()) run = at;
      at++;
    }
    if (this.failed !== null) return at;
    if (run !== -1) this.#pass(bytes, run, at, sink);
    else if (this.done && !this.#payloadOnly) sink.span(CRLF, 0, 2);
    return at;
  }

  /** Whether the current byte is part of a chunk extension or a trailer. */
  #isDropping(): boolean {
    return this.#trailerBytes > 0 || this.#state >= CHUNK_EXTENSION;
  }

  #pass(bytes: Buffer, start: number, end: number, sink: SpanSink): void {
    if (!this.#payloadOnly && end > start) sink.span(bytes, start, end);
  }

  /** Processes one byte of a chunk size line, or of the CR LF after chunk data. */
  #step(byte: number): void {
    const next = CHUNK_TABLE[(this.#state << 8) | byte] as number;
    if (next === 0) {
      this.failed = 'an invalid chunk size, extension or line ending';
      return;
    }
    if (next === CHUNK_SIZE) {
      this.#left = this.#left * 16 + hexValue(byte);
      if (++this.#digits > SIZE_DIGITS_MAX) this.failed = 'a chunk size with too many digits';
    } else if (next >= CHUNK_EXTENSION) {
      if (++this.#extensionBytes > EXTENSION_BYTES_MAX)
        this.failed = 'chunk extensions that are too long';
    } else if (next === CHUNK_DATA) {
      this.#digits = 0;
      if (this.#left === 0) this.#trailer = FIELD_START;
    }
    this.#state = next;
  }

  /**
   * Reads the trailer section. An empty section is forwarded as it is, and one with fields is
   * dropped entirely.
   */
  #feedTrailer(bytes: Buffer, start: number, end: number): number {
    if (this.#trailer === FIELD_START && this.#trailerBytes === 0 && bytes[start] !== CR) {
      this.#trailerBytes = 1;
      return start;
    }
    let at = start;
    while (at < end) {
      this.#trailer = TABLE[(this.#trailer << 8) | (bytes[at++] as number)] as number;
      if (this.#trailer >= FAILED) this.failed = 'a malformed trailer';
      else if (this.#trailerBytes > 0 && ++this.#trailerBytes > TRAILER_BYTES_MAX)
        this.failed = 'trailers that are too long';
      if (this.failed !== null) return at;
      if (this.#trailer === DONE) {
        this.done = true;
        return at;
      }
    }
    return at;
  }
}

/** The part of `net.Socket` that is needed to write with backpressure. */
export interface WritableSocket {
  readonly writableHighWaterMark: number;
  readonly writableLength: number;
  readonly writableNeedDrain: boolean;
  /** Returns `false` if the caller should wait for `drain`. */
  write(piece: string, encoding: 'latin1'): boolean;
  write(piece: Uint8Array): boolean;
}

/**
 * Above this size, copying into one Buffer is cheaper than a latin1 string. Node writes shorter
 * strings from the stack without allocating.
 */
const STRING_BYTES_MAX = 16 * 1024;
const NONE: never[] = [];

/**
 * Collects the output of one read and writes it with one system call. The spans are valid only
 * during the read callback, so the caller must flush before it returns.
 */
export class WriteBatch implements SpanSink {
  #text = '';
  /** Empty while everything fits in `#text`. */
  #spans: { bytes: Buffer; start: number; end: number }[] = NONE;
  #bytes = 0;

  /** Adds a head, or other latin1 text, ahead of the spans. */
  text(text: string): void {
    this.#text += text;
  }

  span(bytes: Buffer, start: number, end: number): void {
    if (end <= start) return;
    if (this.#spans === NONE) {
      if (this.#text.length + end - start <= STRING_BYTES_MAX) {
        this.#text += bytes.toString('latin1', start, end);
        return;
      }
      this.#spans = [];
    }
    this.#spans.push({ bytes, start, end });
    this.#bytes += end - start;
  }

  /** Copies the contents to another sink and empties the batch. */
  moveTo(sink: SpanSink): void {
    const text = Buffer.from(this.#text, 'latin1');
    sink.span(text, 0, text.length);
    for (const { bytes, start, end } of this.#spans) sink.span(bytes, start, end);
    this.clear();
  }

  clear(): void {
    this.#text = '';
    this.#spans = NONE;
    this.#bytes = 0;
  }

  /** Returns `head` and the contents as one piece that outlives the read, and empties the batch. */
  take(head = ''): string | Buffer {
    if (head !== '') this.#text = head + this.#text;
    const piece = this.#spans === NONE ? this.#text : this.#copy();
    this.clear();
    return piece;
  }

  /**
   * Writes the contents. Returns `false` if the caller should wait for `drain`. With `isStable`, a
   * long span is written without copying, and `true` means that its buffer is free again.
   */
  flush(socket: WritableSocket, isStable = false): boolean {
    if (this.#bytes === 0 && this.#text === '') return !socket.writableNeedDrain;
    const [span] = this.#spans;
    // Only a write of at least this length is guaranteed to be followed by `drain`.
    if (isStable && span && this.#text === '' && this.#bytes >= socket.writableHighWaterMark) {
      if (this.#spans.length === 1) {
        this.clear();
        socket.write(span.bytes.subarray(span.start, span.end));
        return socket.writableLength === 0;
      }
    }
    const piece = this.take();
    return typeof piece === 'string' ? socket.write(piece, 'latin1') : socket.write(piece);
  }

  #copy(): Buffer {
    const piece = Buffer.allocUnsafeSlow(this.#text.length + this.#bytes);
    let at = piece.write(this.#text, 0, 'latin1');
    for (const { bytes, start, end } of this.#spans) at += bytes.copy(piece, at, start, end);
    return piece;
  }
}
