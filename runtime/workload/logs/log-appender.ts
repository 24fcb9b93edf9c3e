/** Appends a process's output to its log, rotates the log, and counts what cannot be written. */
import { closeSync, constants, fstatSync, openSync, writeSync, type Stats } from 'node:fs';
import { getSystemErrorMessage } from 'node:util';
import { LOG_BYTES_MAX, rotate } from './log-rotation.ts';
import { noteLength, noteRotation } from './log-times.ts';

export const LOG_FLAGS =
  constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW;
/** Lines that are written within this time share one time. */
const TIME_STEP_MS = 200;
/** A rotation waits for the end of a line, until the log is this many times its limit. */
const OVERSIZE = 1.1;
const NEWLINE = 0x0a;

/** Opens the log for each write, so a user may empty or delete it at any time. Never throws. */
export class LogAppender {
  readonly #path: string;
  readonly #bytesMax: number;
  #dropped = 0;
  #reason = '';
  #isMidLine = false;
  #timedAtMs = -Infinity;

  constructor(path: string, bytesMax = LOG_BYTES_MAX) {
    this.#path = path;
    this.#bytesMax = bytesMax;
  }

  /** Whether output was dropped that the log does not mention yet. */
  get hasGap(): boolean {
    return this.#dropped > 0;
  }

  write(bytes: Buffer): void {
    this.noteGap();
    this.#dropped += this.hasGap ? bytes.length : this.#append(bytes);
  }

  noteGap(): void {
    if (!this.hasGap) return;
    const note = `[mesh] ${this.#dropped} bytes of output were dropped here: ${this.#reason}.\n`;
    if (this.#append(Buffer.from(this.#isMidLine ? `\n${note}` : note)) === 0) this.#dropped = 0;
  }

  /** Returns the number of bytes that could not be written. */
  #append(bytes: Buffer): number {
    let done = 0;
    try {
      for (;;) {
        using opened = new DisposableStack();
        const fd = opened.adopt(openSync(this.#path, LOG_FLAGS, 0o600), closeSync);
        const before = fstatSync(fd);
        this.#noteTime(before);

        const cut = this.#cutOf(bytes.subarray(done), before.size);
        const end = cut === null ? bytes.length : done + cut;
        while (done < end) done += writeSync(fd, bytes, done, end - done);
        if (cut === null) break;

        // The next round creates the new log, even if no bytes are left for it.
        rotate(this.#path);
        noteRotation(this.#path, fstatSync(fd));
      }
    } catch (error) {
      const { errno, message } = error as NodeJS.ErrnoException;
      this.#reason = errno === undefined ? message : getSystemErrorMessage(errno);
    }
    if (done > 0) this.#isMidLine = bytes[done - 1] !== NEWLINE;
    return bytes.length - done;
  }

  /** How many of the bytes go into a log of this size before it is rotated. Null if it is not. */
  #cutOf(bytes: Buffer, size: number): number | null {
    const total = size + bytes.length;
    if (total < this.#bytesMax) return null;
    const lineEnd = bytes.lastIndexOf(NEWLINE) + 1;
    if (lineEnd > 0) return lineEnd;
    return total < this.#bytesMax * OVERSIZE ? null : bytes.length;
  }

  /** Dates the earlier output before the log's modification time stops doing so. */
  #noteTime(log: Stats): void {
    if (performance.now() - this.#timedAtMs < TIME_STEP_MS) return;
    this.#timedAtMs = performance.now();
    if (log.size > 0) noteLength(this.#path, log);
  }
}
