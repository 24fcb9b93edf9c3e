/**
 * Carries messages and bytes between a local and a remote `mesh`, over the stdin and stdout of
 * `mesh receive`.
 *
 *     MAGIC                              sent once by the receiver; earlier shell output is discarded
 *     frame: 1 byte type, 4 bytes length (big-endian), payload
 *       j   a JSON message
 *       b   bytes
 *       z   deflated bytes
 *       .   an empty keep-alive
 */
import { type Readable, type Writable } from 'node:stream';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { type z } from 'zod';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { parseStrictJsonBytes } from '../../../machines/workload/strict-json.ts';
import { systemClock } from '../../system/clock.system.ts';
import { cliError } from '../errors.ts';

const MAGIC = Buffer.from('\nmesh-receive 1\n');
/** Limits the banner that a login shell may print before MAGIC. */
const GREETING_MAX = 64 * 1024;

const FRAME_MAX = 64 * 1024;
const MESSAGE_MAX = 1024 * 1024;
const HEADER_BYTES = 5;

/** The keep-alive interval, and the idle timeout after which either side gives up. */
const KEEP_ALIVE_MS = 10_000;
const IDLE_TIMEOUT_MS = 60_000;

/**
 * Most of a package is already compressed. After an incompressible frame, this many frames are sent
 * without trying.
 */
const PLAIN_FRAMES = 15;
const COMPRESSION_RATIO_MAX = 0.9;

type FrameType = 'j' | 'b' | 'z' | '.';

export interface ChannelOptions {
  /** The name of the other side, for error messages. */
  readonly peer: string;
  readonly idleTimeoutMs?: number;
}

export class Channel implements Disposable {
  /** Bytes sent so far, including headers. */
  sentBytes = 0;
  readonly #output: Writable;
  readonly #input: Readable;
  readonly #chunks: AsyncIterator<Buffer>;
  readonly peer: string;
  readonly #idleTimeoutMs: number;
  readonly #keepAlive: NodeJS.Timeout;
  #plainFrames = 0;
  /** Resolved and replaced whenever the output drains, closes or fails. */
  #drained = Promise.withResolvers<void>();
  #buffered: Buffer = Buffer.alloc(0);
  /** Bytes from data frames that have been read but not yet consumed. */
  #rest: Buffer = Buffer.alloc(0);

  constructor(input: Readable, output: Writable, options: ChannelOptions) {
    this.#output = output;
    this.#input = input;
    this.#chunks = (input as AsyncIterable<Buffer>)[Symbol.asyncIterator]();
    this.peer = options.peer;
    this.#idleTimeoutMs = options.idleTimeoutMs ?? IDLE_TIMEOUT_MS;
    this.#keepAlive = setInterval(() => {
      if (!output.writableNeedDrain) this.#put('.', Buffer.alloc(0));
    }, KEEP_ALIVE_MS).unref();
    const onDrain = (): void => {
      this.#drained.resolve();
      this.#drained = Promise.withResolvers();
    };
    // Wake a blocked writer on errors too, so that it notices the closed connection.
    output.on('error', onDrain).on('close', onDrain).on('drain', onDrain);
  }

  /** Announces the receiver to the other side. */
  greet(): void {
    this.#output.write(MAGIC);
  }

  /** Resolves when the other side's greeting arrives. */
  async awaitGreeting(): Promise<void> {
    for (;;) {
      const at = this.#buffered.indexOf(MAGIC);
      if (at !== -1) {
        this.#buffered = this.#buffered.subarray(at + MAGIC.length);
        return;
      }
      if (this.#buffered.length > GREETING_MAX)
        throw this.#corruptError('the remote program is not `mesh`');
      if (!(await this.#readChunk())) throw this.#corruptError('the connection closed immediately');
    }
  }

  async send(message: object): Promise<void> {
    await this.#write('j', Buffer.from(JSON.stringify(message)));
  }

  async sendBytes(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length; at += FRAME_MAX) {
      const frame = bytes.subarray(at, at + FRAME_MAX);
      const deflated = this.#plainFrames-- > 0 ? frame : deflateRawSync(frame, { level: 1 });
      if (deflated.length < frame.length * COMPRESSION_RATIO_MAX) await this.#write('z', deflated);
      else await this.#write('b', frame);
      if (this.#plainFrames < 0 && deflated.length >= frame.length * COMPRESSION_RATIO_MAX)
        this.#plainFrames = PLAIN_FRAMES;
    }
  }

  /**
   * Returns undefined if the other side has closed. Rejects with an error sent by the other side,
   * or with MESH_ERR_CLI_TRANSFER.
   */
  async receive<Message>(schema: z.ZodType<Message>): Promise<Message | undefined> {
    if (this.#rest.length > 0) throw this.#corruptError('received more bytes than expected');
    const frame = await this.#readFrame();
    if (frame === undefined) return undefined;
    if (frame.type !== 'j') throw this.#corruptError('expected a message but received bytes');
    let message: unknown;
    try {
      message = parseStrictJsonBytes(frame.payload);
    } catch (cause) {
      throw this.#corruptError('a message is not valid JSON', cause);
    }
    if (typeof message === 'object' && message !== null && 'error' in message)
      throw CodedError.fromJSON(message.error);
    const parsed = schema.safeParse(message);
    if (parsed.success) return parsed.data;
    throw this.#corruptError('received an unknown message', parsed.error);
  }

  /**
   * Discards one frame, but rejects if it is an error from the other side. Returns undefined at the
   * end of the stream.
   */
  async skip(): Promise<true | undefined> {
    this.#rest = Buffer.alloc(0);
    // The caller already has an error, and is only looking for a more specific one.
    const frame = await this.#readFrame().catch(() => undefined);
    if (frame?.type === 'j' && frame.payload.includes('"error"'))
      throw CodedError.fromJSON(
        (JSON.parse(frame.payload.toString()) as { error?: unknown }).error,
      );
    return frame && true;
  }

  async receiveBytes(length: number): Promise<Buffer> {
    const parts = [this.#rest];
    let bytes = this.#rest.length;
    while (bytes < length) {
      const frame = await this.#readFrame();
      if (frame === undefined) throw this.#corruptError('the connection closed too early');
      if (frame.type === 'j') throw this.#corruptError('expected bytes but received a message');
      parts.push(frame.type === 'z' ? this.#inflate(frame.payload) : frame.payload);
      bytes += parts.at(-1)?.length ?? 0;
    }
    const all = parts.length === 1 ? this.#rest : Buffer.concat(parts);
    this.#rest = all.subarray(length);
    return all.subarray(0, length);
  }

  [Symbol.dispose](): void {
    clearInterval(this.#keepAlive);
    this.#input.destroy();
    this.#output.end();
  }

  /** Returns the next frame that is not a keep-alive, or undefined at the end of the stream. */
  async #readFrame(): Promise<{ readonly type: FrameType; readonly payload: Buffer } | undefined> {
    for (;;) {
      if (!(await this.#fill(HEADER_BYTES))) {
        if (this.#buffered.length === 0) return undefined;
        throw this.#corruptError('the connection closed too early');
      }
      const type = String.fromCharCode(this.#buffered[0] ?? 0);
      const length = this.#buffered.readUInt32BE(1);
      if (!isFrameType(type) || length > (type === 'j' ? MESSAGE_MAX : FRAME_MAX))
        throw this.#corruptError('received an invalid frame');
      if (!(await this.#fill(HEADER_BYTES + length)))
        throw this.#corruptError('the connection closed too early');
      const payload = this.#buffered.subarray(HEADER_BYTES, HEADER_BYTES + length);
      this.#buffered = this.#buffered.subarray(HEADER_BYTES + length);
      if (type !== '.') return { type, payload };
    }
  }

  async #fill(bytes: number): Promise<boolean> {
    while (this.#buffered.length < bytes) if (!(await this.#readChunk())) return false;
    return true;
  }

  /**
   * Returns false at the end of the stream. Throws MESH_ERR_CLI_TRANSFER after the idle timeout.
   */
  async #readChunk(): Promise<boolean> {
    const reading = this.#chunks.next().catch((cause: unknown) => {
      throw cause instanceof CodedError
        ? cause
        : this.#corruptError('the connection closed', cause);
    });
    const next = await withTimeout(systemClock, this.#idleTimeoutMs, reading);
    if (next === undefined) {
      this.#input.destroy();
      throw this.#corruptError(`nothing was received for ${this.#idleTimeoutMs / 1_000} s`);
    }
    if (next.done === true) return false;
    this.#buffered =
      this.#buffered.length === 0 ? next.value : Buffer.concat([this.#buffered, next.value]);
    return true;
  }

  #inflate(payload: Buffer): Buffer {
    try {
      return inflateRawSync(payload, { maxOutputLength: FRAME_MAX });
    } catch (cause) {
      throw this.#corruptError('the compressed data is corrupt', cause);
    }
  }

  async #write(type: FrameType, payload: Uint8Array): Promise<void> {
    if (this.#output.destroyed || this.#output.writableEnded)
      throw this.#corruptError('the connection closed');
    if (this.#put(type, payload)) return;
    const isDrained = await withTimeout(
      systemClock,
      this.#idleTimeoutMs,
      this.#drained.promise.then(() => true),
    );
    if (!isDrained) throw this.#corruptError('the other side stopped reading');
  }

  #put(type: FrameType, payload: Uint8Array): boolean {
    const header = Buffer.allocUnsafe(HEADER_BYTES);
    header.write(type, 'latin1');
    header.writeUInt32BE(payload.length, 1);
    this.sentBytes += HEADER_BYTES + payload.length;
    return this.#output.write(Buffer.concat([header, payload]));
  }

  #corruptError(reason: string, cause?: unknown): CodedError {
    return cliError(
      'MESH_ERR_CLI_TRANSFER',
      `The transfer to or from ${this.peer} failed: ${reason}.`,
      {
        cause,
      },
    );
  }
}

const isFrameType = (type: string): type is FrameType => 'jbz.'.includes(type);
