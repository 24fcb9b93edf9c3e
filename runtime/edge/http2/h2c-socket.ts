import { connect, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2';
import type { OnReadOpts } from 'node:net';
import { Duplex } from 'node:stream';
import { urlHost } from '../listen-address.ts';
import { BodyReader } from '../wire/body.ts';
import { END_STREAM } from './frames.ts';
import { LAST_CHUNK, chunkOf, requestFields, responseText, type FieldList } from './heads.ts';

const HEAD_END = '\r\n\r\n';

/**
 * Adapts a cleartext HTTP/2 connection to an instance so that it looks like an HTTP/1.1 socket. It
 * carries one request at a time, each on a new stream.
 */
export class H2cSocket extends Duplex {
  /** The trailers of the last response. */
  trailers: FieldList = [];
  readonly #onread: OnReadOpts;
  readonly #session: ClientHttp2Session;
  #stream: ClientHttp2Stream | null = null;
  readonly #body = new BodyReader();

  constructor(
    { host, port }: { readonly host: string; readonly port: number },
    onread: OnReadOpts,
  ) {
    super();
    this.#onread = onread;
    this.#session = connect(`http://${urlHost(host)}:${port}`)
      .on('connect', () => this.emit('connect'))
      .on('goaway', () => {
        if (this.#stream === null) this.destroy();
      })
      .on('error', (error) => this.destroy(error))
      .on('close', () => this.destroy());
  }

  override _read(): void {}

  override _write(chunk: Buffer, _: BufferEncoding, done: (error?: Error | null) => void): void {
    const bodyStart = this.#body.done ? this.#begin(chunk) : 0;
    const stream = this.#stream;
    if (stream === null) return done();
    const span = (bytes: Buffer, start: number, end: number): void =>
      void stream.write(Buffer.from(bytes.subarray(start, end)));
    this.#body.feed(chunk, bodyStart, chunk.length, { span });
    if (this.#body.done) stream.end();
    if (!stream.writableNeedDrain || this.#body.done) return done();
    return void stream.once('drain', done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#session.destroy();
    done(error);
  }

  override pause(): this {
    this.#stream?.pause();
    return this;
  }

  override resume(): this {
    this.#stream?.resume();
    return this;
  }

  /** Sends the head at the start of `piece` and returns the offset of the body. */
  #begin(piece: Buffer): number {
    const end = piece.indexOf(HEAD_END);
    const { fields, length, isChunked } = requestFields(piece.toString('latin1', 0, end));
    this.#body.begin(isChunked ? 'chunked' : length > 0 ? 'length' : 'none', length, true);
    this.trailers = [];
    const stream = this.#session.request(fields, { endStream: this.#body.done });
    this.#stream = stream;
    let isChunkedResponse = false;
    stream
      .on('headers', (_headers, _flags, given) => this.#deliver(responseText(given, true)))
      .on('response', (_headers, flags, given) => {
        const text = responseText(given, isLast(flags));
        isChunkedResponse = text.includes('\r\ntransfer-encoding: chunked\r\n');
        this.#deliver(text);
      })
      .on('trailers', (_headers, _flags, given) => (this.trailers = given))
      .on('data', (data: Buffer) => this.#deliver(isChunkedResponse ? chunkOf(data) : data))
      .on('end', () => {
        if (this.#stream === stream) this.#stream = null;
        if (isChunkedResponse) this.#deliver(LAST_CHUNK);
      })
      .on('error', (error) => this.destroy(error))
      .on('close', () => {
        // The stream closed early, so the rest of the response will never arrive.
        if (this.#stream === stream) this.destroy();
      });
    return end + HEAD_END.length;
  }

  #deliver(piece: string | Buffer): void {
    const bytes = typeof piece === 'string' ? Buffer.from(piece, 'latin1') : piece;
    const { buffer, callback } = this.#onread;
    for (let start = 0; start < bytes.length && !this.destroyed;) {
      const target = typeof buffer === 'function' ? buffer() : buffer;
      const end = Math.min(bytes.length, start + target.length);
      target.set(bytes.subarray(start, end));
      if (!callback(end - start, target)) this.#stream?.pause();
      start = end;
    }
  }
}

const isLast = (flags: number): boolean => (flags & END_STREAM) !== 0;
