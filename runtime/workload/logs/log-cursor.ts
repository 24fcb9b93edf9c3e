/** Reads a log as it grows, across rotations. */
import { open } from 'node:fs/promises';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { copiesOf, idOf, wasRotated, type Copy } from './log-rotation.ts';

/** The most that is read at a time, so that a chatty instance does not starve the others. */
const CHUNK_BYTES = 64 * 1024;
const OVERTAKEN = '\n[mesh] Output is missing here: it was rotated away before it could be read.\n';

/** The log need not exist yet. */
export class LogCursor {
  readonly #path: string;
  /** The id of the file that was read last. */
  #reading: string | undefined;
  /** The copy before that file. It also locates a log that was rotated by copying. */
  #after: Copy | undefined;
  #offset: number;

  constructor(path: string, after?: Copy, offset = 0) {
    this.#path = path;
    this.#after = after;
    this.#offset = offset;
  }

  /** Returns the next bytes, or none at the end of the log. */
  async read(): Promise<Buffer> {
    for (;;) {
      const copies = copiesOf(this.#path);
      const own = copies.findIndex(({ id }) => id === this.#reading);
      const index = own === -1 ? copies.findIndex(({ id }) => id === this.#after?.id) + 1 : own;
      const copy = copies[index];
      const [id, liveId] = [copy?.id, idOf(this.#path)];
      const isGone = ![undefined, id, liveId].includes(this.#reading);
      const offset = isGone ? 0 : this.#offset;
      const { chunk, size } = await readChunk(copy?.path ?? this.#path, offset);
      if (wasRotated(this.#path, copies)) continue;

      this.#reading = id ?? liveId;
      this.#after = copies[index - 1];
      this.#offset = offset + chunk.length;
      if (isGone && copy !== undefined) return Buffer.concat([Buffer.from(OVERTAKEN), chunk]);
      if (chunk.length > 0 || (copy === undefined && size >= offset)) return chunk;

      // Either a copy has ended, or somebody has emptied the log.
      [this.#reading, this.#after, this.#offset] = [undefined, copy ?? this.#after, 0];
    }
  }

  /** Yields the bytes up to the end of the log. */
  async *rest(): AsyncGenerator<Buffer> {
    for (let chunk = await this.read(); chunk.length > 0; chunk = await this.read()) yield chunk;
  }
}

async function readChunk(path: string, offset: number): Promise<{ chunk: Buffer; size: number }> {
  try {
    await using handle = await open(path, 'r');
    const { size } = await handle.stat();
    const chunk = Buffer.alloc(Math.min(CHUNK_BYTES, Math.max(0, size - offset)));
    const { bytesRead } = await handle.read(chunk, 0, chunk.length, offset);
    return { chunk: chunk.subarray(0, bytesRead), size };
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return { chunk: Buffer.alloc(0), size: 0 };
    throw error;
  }
}
