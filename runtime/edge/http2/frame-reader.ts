import {
  END_HEADERS,
  END_STREAM,
  ERROR,
  FRAME,
  FRAME_BYTES_MAX,
  FRAME_HEAD_BYTES,
  PADDED,
  PIECES_MAX,
  PREFACE,
  PRIORITY,
} from './frames.ts';

/**
 * A frame, or part of a DATA frame. Only the last part can have END_STREAM. The payload is in
 * `bytes`, without padding.
 */
export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly id: number;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
  /** The size that counts against the flow-control windows. */
  readonly size: number;
}

/** The frame types that have a fixed payload length (RFC 9113 §6). */
const LENGTHS: Readonly<Record<number, number>> = {
  [FRAME.priority]: 5,
  [FRAME.reset]: 4,
  [FRAME.ping]: 8,
  [FRAME.windowUpdate]: 4,
};

/**
 * Splits a client's bytes into frames. HEADERS and CONTINUATION frames are merged, and DATA is
 * emitted as it arrives.
 */
export class FrameReader {
  readonly #onFrame: (frame: Frame) => number;
  readonly #headBytesMax: number;
  /** The buffered pieces of an incomplete frame, and the number of bytes that it needs. */
  #pieces: Buffer[] = [];
  #pieceBytes = 0;
  #wantedBytes = PREFACE.length;
  #hasPreface = false;
  /** The current incomplete DATA frame and its remaining length. */
  #data = { flags: 0, id: 0 };
  #dataLeft = 0;
  /** The current incomplete header block and the bytes received so far. */
  #head: Frame | null = null;
  #headText = '';
  #headBytes = 0;

  /** `onFrame` returns a connection error code, or `ERROR.none`. */
  constructor(headBytesMax: number, onFrame: (frame: Frame) => number) {
    this.#headBytesMax = headBytesMax;
    this.#onFrame = onFrame;
  }

  /**
   * Returns a connection error code, or `ERROR.none`. The caller must not modify `chunk`
   * afterwards.
   */
  read(chunk: Buffer): number {
    if (this.#dataLeft === 0) return this.#read(chunk);
    const end = Math.min(chunk.length, this.#dataLeft);
    const code = this.#readData(chunk, 0, end);
    return code !== ERROR.none || end === chunk.length ? code : this.#read(chunk.subarray(end));
  }

  #readData(bytes: Buffer, start: number, end: number): number {
    this.#dataLeft -= end - start;
    if (start === end) return ERROR.none;
    const { id } = this.#data;
    const flags = this.#dataLeft === 0 ? this.#data.flags : this.#data.flags & ~END_STREAM;
    return this.#onFrame({ type: FRAME.data, flags, id, bytes, start, end, size: end - start });
  }

  #read(chunk: Buffer): number {
    this.#pieces.push(chunk);
    this.#pieceBytes += chunk.length;
    const isEnough = this.#pieceBytes >= this.#wantedBytes;
    if (!isEnough && this.#pieces.length < PIECES_MAX) return ERROR.none;
    const bytes = this.#pieces.length === 1 ? chunk : Buffer.concat(this.#pieces);
    this.#pieces = [bytes];
    if (!isEnough) return ERROR.none;
    let at = 0;
    if (!this.#hasPreface) {
      if (bytes.toString('latin1', 0, PREFACE.length) !== PREFACE) return ERROR.protocol;
      this.#hasPreface = true;
      at = PREFACE.length;
    }
    this.#wantedBytes = FRAME_HEAD_BYTES;
    while (bytes.length - at >= FRAME_HEAD_BYTES) {
      const length = bytes.readUIntBE(at, 3);
      if (length > FRAME_BYTES_MAX) return ERROR.frameSize;
      const end = at + FRAME_HEAD_BYTES + length;
      this.#wantedBytes = end - at;
      if (bytes.length < end) {
        const flags = bytes[at + 4] as number;
        const isWhole = bytes[at + 3] !== FRAME.data || (flags & PADDED) !== 0;
        if (isWhole || this.#head !== null) break;
        this.#data = { flags, id: bytes.readUInt32BE(at + 5) & 0x7fffffff };
        this.#dataLeft = length;
        this.#wantedBytes = FRAME_HEAD_BYTES;
        this.#pieces = [];
        this.#pieceBytes = 0;
        return this.#readData(bytes, at + FRAME_HEAD_BYTES, bytes.length);
      }
      const code = this.#frame(bytes, at, end);
      if (code !== ERROR.none) return code;
      at = end;
      this.#wantedBytes = FRAME_HEAD_BYTES;
    }
    this.#pieceBytes = bytes.length - at;
    this.#pieces = this.#pieceBytes === 0 ? [] : [Buffer.from(bytes.subarray(at))];
    return ERROR.none;
  }

  #frame(bytes: Buffer, at: number, end: number): number {
    const type = bytes[at + 3] as number;
    const flags = bytes[at + 4] as number;
    const id = bytes.readUInt32BE(at + 5) & 0x7fffffff;
    let start = at + FRAME_HEAD_BYTES;
    const size = end - start;
    if (this.#head !== null) {
      if (type !== FRAME.continuation || id !== this.#head.id) return ERROR.protocol;
      return this.#addToHead(this.#head, flags, bytes.toString('latin1', start, end));
    }
    if (type === FRAME.continuation) return ERROR.protocol;
    if (size !== (LENGTHS[type] ?? size)) return ERROR.frameSize;
    const hasPriority = type === FRAME.headers && (flags & PRIORITY) !== 0;
    if (type === FRAME.headers || type === FRAME.data) {
      if ((flags & PADDED) !== 0) end -= size === 0 ? 1 : (bytes[start++] as number);
      if (hasPriority) start += 5;
      if (end < start) return ERROR.protocol;
    }
    const priorityAt = type === FRAME.priority ? start : hasPriority ? start - 5 : -1;
    // A stream cannot depend on itself (RFC 7540 §5.3.1). Priorities are otherwise ignored.
    if (priorityAt !== -1 && (bytes.readUInt32BE(priorityAt) & 0x7fffffff) === id)
      return ERROR.protocol;
    const frame = { type, flags, id, bytes, start, end, size };
    if (type !== FRAME.headers || (flags & END_HEADERS) !== 0) return this.#onFrame(frame);
    this.#head = frame;
    this.#headText = '';
    this.#headBytes = 0;
    return this.#addToHead(frame, 0, bytes.toString('latin1', start, end));
  }

  #addToHead(head: Frame, flags: number, piece: string): number {
    this.#headText += piece;
    // Count the frame headers too, so that many tiny frames cannot bypass the limit.
    this.#headBytes += piece.length + FRAME_HEAD_BYTES;
    if (this.#headBytes > this.#headBytesMax) return ERROR.enhanceYourCalm;
    if ((flags & END_HEADERS) === 0) return ERROR.none;
    const bytes = Buffer.from(this.#headText, 'latin1');
    this.#head = null;
    return this.#onFrame({ ...head, bytes, start: 0, end: bytes.length });
  }
}
