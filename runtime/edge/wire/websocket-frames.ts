const CLOSE_OPCODE = 8;

/**
 * Tracks frame boundaries in one direction of a WebSocket (RFC 6455 §5.2), so that a close frame
 * can be inserted between two frames.
 */
export class FrameFollower {
  /** The remaining bytes of the current frame's payload and header. */
  #payloadLeft = 0;
  #headerLeft = 2;
  #lengthBytesLeft = 0;
  #maskBytesLeft = 0;
  #length = 0;
  /** Whether a close frame has begun in this direction. */
  sawClose = false;

  get isAtBoundary(): boolean {
    return this.#headerLeft === 2 && this.#payloadLeft === 0;
  }

  /**
   * Consumes bytes and returns the offset at which it stopped. With `untilBoundary`, it stops at
   * the end of the first frame.
   */
  feed(bytes: Buffer, start: number, end: number, untilBoundary: boolean): number {
    let at = start;
    while (at < end) {
      if (this.#payloadLeft > 0) {
        const stop = Math.min(end, at + this.#payloadLeft);
        this.#payloadLeft -= stop - at;
        at = stop;
      } else this.#header(bytes[at++] as number);
      if (untilBoundary && this.isAtBoundary) return at;
    }
    return at;
  }

  #header(byte: number): void {
    if (this.#headerLeft === 2) {
      this.#headerLeft = 1;
      if ((byte & 0x0f) === CLOSE_OPCODE) this.sawClose = true;
      return;
    }
    if (this.#headerLeft === 1) {
      const length = byte & 0x7f;
      this.#lengthBytesLeft = length === 126 ? 2 : length === 127 ? 8 : 0;
      this.#length = this.#lengthBytesLeft === 0 ? length : 0;
      this.#maskBytesLeft = byte >= 0x80 ? 4 : 0;
      this.#headerLeft = 0;
    } else if (this.#lengthBytesLeft > 0) {
      this.#lengthBytesLeft--;
      this.#length = this.#length * 256 + byte;
    } else this.#maskBytesLeft--;
    if (this.#lengthBytesLeft > 0 || this.#maskBytesLeft > 0) return;
    this.#payloadLeft = this.#length;
    this.#headerLeft = 2;
  }
}

/** A server's close frame with status 1001, "going away" (RFC 6455 §7.4.1). */
export const CLOSE_FROM_SERVER = Buffer.from([0x88, 0x02, 0x03, 0xe9]);
/** The same frame from a client, which must be masked. The mask is all zeros. */
export const CLOSE_FROM_CLIENT = Buffer.from([0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe9]);
