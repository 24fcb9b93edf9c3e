/**
 * Messages and bytes between `mesh` on two machines, over the standard input and output of `mesh receive`.
 *
 *     MAGIC                              once, by the machine that receives; what a shell prints before it is dropped
 *     frame: 1 byte type, 4 bytes length (big-endian), payload
 *       j   a message in JSON
 *       b   bytes
 *       z   bytes, deflated
 *       .   nothing: the other side still works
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
/** Of a greeting that a shell prints. */
const GREETING_MAX = 64 * 1024;

const FRAME_MAX = 64 * 1024;
const MESSAGE_MAX = 1024 * 1024;
const HEADER_BYTES = 5;

/** Each side says something at least so often, and gives up after so long without a word. */
const ALIVE_MS = 10_000;
const SILENCE_MS = 60_000;

/** Most of a package is deflated already; after a frame that gains nothing, so many are not tried. */
const PLAIN_FRAMES = 15;
const WORTHWHILE = 0.9;

type FrameType = 'j' | 'b' | 'z' | '.';

export interface ChannelOptions {
  /** Who is at the other end, for messages. */
  readonly peer: string;
  readonly silenceMs?: number;
}

export class Channel implements Disposable {
  /** Bytes that passed, with headers. */
  sentBytes = 0;
  readonly #output: Writable;
  readonly #input: Readable;
  readonly #chunks: AsyncIterator<Buffer>;
  readonly peer: string;
  readonly #silenceMs: number;
  readonly #alive: NodeJS.Timeout;
  #plainFrames = 0;
  /** Resolved, and made anew, when the output takes more, or nothing any more. */
  #room = Promise.withResolvers<void>();
  #ahead: Buffer = Buffer.alloc(0);
  /** Of frames with bytes that were read further than asked for. */
  #rest: Buffer = Buffer.alloc(0);

  constructor(input: Readable, output: Writable, options: ChannelOptions) {
    this.#output = output;
    this.#input = input;
    this.#chunks = (input as AsyncIterable<Buffer>)[Symbol.asyncIterator]();
    this.peer = options.peer;
    this.#silenceMs = options.silenceMs ?? SILENCE_MS;
    this.#alive = setInterval(() => {
      if (!output.writableNeedDrain) this.#put('.', Buffer.alloc(0));
    }, ALIVE_MS).unref();
    const go = (): void => {
      this.#room.resolve();
      this.#room = Promise.withResolvers();
    };
    // Whoever writes or waits for an answer then learns that nobody is there.
    output.on('error', go).on('close', go).on('drain', go);
  }

  /** Says that a receiver is here. */
  greet(): void {
    this.#output.write(MAGIC);
  }

  /** Resolves when the other side has greeted. */
  async awaitGreeting(): Promise<void> {
    for (;;) {
      const at = this.#ahead.indexOf(MAGIC);
      if (at !== -1) {
        this.#ahead = this.#ahead.subarray(at + MAGIC.length);
        return;
      }
      if (this.#ahead.length > GREETING_MAX) throw this.#damaged('it is not `mesh`');
      if (!(await this.#more())) throw this.#damaged('it ended at once');
    }
  }

  async send(message: object): Promise<void> {
    await this.#write('j', Buffer.from(JSON.stringify(message)));
  }

  async sendBytes(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length; at += FRAME_MAX) {
      const frame = bytes.subarray(at, at + FRAME_MAX);
      const deflated = this.#plainFrames-- > 0 ? frame : deflateRawSync(frame, { level: 1 });
      if (deflated.length < frame.length * WORTHWHILE) await this.#write('z', deflated);
      else await this.#write('b', frame);
      if (this.#plainFrames < 0 && deflated.length >= frame.length * WORTHWHILE)
        this.#plainFrames = PLAIN_FRAMES;
    }
  }

  /** Undefined where the other side has ended. Rejects with the error that it sent, and with MESH_ERR_CLI_TRANSFER. */
  async receive<Message>(schema: z.ZodType<Message>): Promise<Message | undefined> {
    if (this.#rest.length > 0) throw this.#damaged('bytes are left over');
    const frame = await this.#frame();
    if (frame === undefined) return undefined;
    if (frame.type !== 'j') throw this.#damaged('bytes came instead of a message');
    let message: unknown;
    try {
      message = parseStrictJsonBytes(frame.payload);
    } catch (cause) {
      throw this.#damaged('a message is not JSON', cause);
    }
    if (typeof message === 'object' && message !== null && 'error' in message)
      throw CodedError.fromJSON(message.error);
    const parsed = schema.safeParse(message);
    if (parsed.success) return parsed.data;
    throw this.#damaged('it sent an unknown message', parsed.error);
  }

  /** Drops what came, and rejects with the error that the other side has sent. Undefined where there is nothing more. */
  async skip(): Promise<true | undefined> {
    this.#rest = Buffer.alloc(0);
    // The caller has an error already; this only looks for a better one.
    const frame = await this.#frame().catch(() => undefined);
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
      const frame = await this.#frame();
      if (frame === undefined) throw this.#damaged('it ended too early');
      if (frame.type === 'j') throw this.#damaged('a message came instead of bytes');
      parts.push(frame.type === 'z' ? this.#inflated(frame.payload) : frame.payload);
      bytes += parts.at(-1)?.length ?? 0;
    }
    const all = parts.length === 1 ? this.#rest : Buffer.concat(parts);
    this.#rest = all.subarray(length);
    return all.subarray(0, length);
  }

  [Symbol.dispose](): void {
    clearInterval(this.#alive);
    this.#input.destroy();
    this.#output.end();
  }

  /** The next one that says something; undefined at the end. */
  async #frame(): Promise<{ readonly type: FrameType; readonly payload: Buffer } | undefined> {
    for (;;) {
      if (!(await this.#has(HEADER_BYTES))) {
        if (this.#ahead.length === 0) return undefined;
        throw this.#damaged('it ended too early');
      }
      const type = String.fromCharCode(this.#ahead[0] ?? 0);
      const length = this.#ahead.readUInt32BE(1);
      if (!isFrameType(type) || length > (type === 'j' ? MESSAGE_MAX : FRAME_MAX))
        throw this.#damaged('it sent something else');
      if (!(await this.#has(HEADER_BYTES + length))) throw this.#damaged('it ended too early');
      const payload = this.#ahead.subarray(HEADER_BYTES, HEADER_BYTES + length);
      this.#ahead = this.#ahead.subarray(HEADER_BYTES + length);
      if (type !== '.') return { type, payload };
    }
  }

  async #has(bytes: number): Promise<boolean> {
    while (this.#ahead.length < bytes) if (!(await this.#more())) return false;
    return true;
  }

  /** False at the end. MESH_ERR_CLI_TRANSFER after a long silence. */
  async #more(): Promise<boolean> {
    const reading = this.#chunks.next().catch((cause: unknown) => {
      throw cause instanceof CodedError ? cause : this.#damaged('the connection ended', cause);
    });
    const next = await withTimeout(systemClock, this.#silenceMs, reading);
    if (next === undefined) {
      this.#input.destroy();
      throw this.#damaged(`it has been silent for ${this.#silenceMs / 1_000} s`);
    }
    if (next.done === true) return false;
    this.#ahead = this.#ahead.length === 0 ? next.value : Buffer.concat([this.#ahead, next.value]);
    return true;
  }

  #inflated(payload: Buffer): Buffer {
    try {
      return inflateRawSync(payload, { maxOutputLength: FRAME_MAX });
    } catch (cause) {
      throw this.#damaged('its compressed data is damaged', cause);
    }
  }

  async #write(type: FrameType, payload: Uint8Array): Promise<void> {
    if (this.#output.destroyed || this.#output.writableEnded)
      throw this.#damaged('the connection ended');
    if (this.#put(type, payload)) return;
    const hasRoom = await withTimeout(
      systemClock,
      this.#silenceMs,
      this.#room.promise.then(() => true),
    );
    if (!hasRoom) throw this.#damaged('it takes nothing more');
  }

  #put(type: FrameType, payload: Uint8Array): boolean {
    const header = Buffer.allocUnsafe(HEADER_BYTES);
    header.write(type, 'latin1');
    header.writeUInt32BE(payload.length, 1);
    this.sentBytes += HEADER_BYTES + payload.length;
    return this.#output.write(Buffer.concat([header, payload]));
  }

  #damaged(reason: string, cause?: unknown): CodedError {
    return cliError('MESH_ERR_CLI_TRANSFER', `Sending to or from ${this.peer}: ${reason}.`, {
      cause,
    });
  }
}

const isFrameType = (type: string): type is FrameType => 'jbz.'.includes(type);
