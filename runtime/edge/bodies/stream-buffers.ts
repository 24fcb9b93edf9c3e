/** The size of one read of a large response. */
const BYTES = 256 * 1024;
/**
 * Limits the memory of stalled responses to this many buffers. Further responses are copied piece
 * by piece.
 */
const LENT_MAX = 64;
const IDLE_MAX = 8;

/**
 * A pool of buffers, each lent to one response at a time so that its bytes can be written without
 * copying.
 */
export class StreamBuffers {
  readonly #idle: Buffer[] = [];
  #lent = 0;

  take(): Buffer | null {
    if (this.#lent >= LENT_MAX) return null;
    this.#lent++;
    return this.#idle.pop() ?? Buffer.allocUnsafeSlow(BYTES);
  }

  /** Returns a buffer. Set `isFree` only if no write from it is pending. */
  release(buffer: Buffer, isFree: boolean): void {
    this.#lent--;
    if (isFree && this.#idle.length < IDLE_MAX) this.#idle.push(buffer);
  }
}
