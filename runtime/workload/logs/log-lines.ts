/** Splits bytes into lines, using bounded memory however long a line is. */

import { withoutPasswords } from '../../../machines/kernel/secrets.ts';

/** The maximum number of lines returned at once. */
export const TAIL_LINES_MAX = 10_000;
/** The default length, in characters, at which lines are truncated. */
export const LINE_CHARS_MAX = 1_000;
/** The maximum UTF-8 size of this many characters. */
export const lineBytes = (chars: number): number => 4 * chars;

const NEWLINE = 0x0a;

/**
 * Decodes one line, removing its line ending and any passwords in URLs. Invalid UTF-8 becomes
 * U+FFFD.
 */
export function lineText(bytes: Uint8Array, charsMax = LINE_CHARS_MAX): string {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('utf8');
  const line = withoutPasswords(text.endsWith('\r') ? text.slice(0, -1) : text);
  // By code points, so that no character is cut in half.
  return line.length <= charsMax ? line : Array.from(line).slice(0, charsMax).join('');
}

/** Collects chunks into lines; holds back the unfinished last one. */
export class LineSplitter {
  readonly #charsMax: number;
  #unfinished: Buffer = Buffer.alloc(0);

  constructor(charsMax = LINE_CHARS_MAX) {
    this.#charsMax = charsMax;
  }

  push(chunk: Buffer): string[] {
    const lines: string[] = [];
    let from = 0;
    for (let at = chunk.indexOf(NEWLINE); at >= 0; at = chunk.indexOf(NEWLINE, from)) {
      lines.push(lineText(this.#with(chunk.subarray(from, at)), this.#charsMax));
      this.#unfinished = Buffer.alloc(0);
      from = at + 1;
    }
    this.#unfinished = this.#with(chunk.subarray(from));
    return lines;
  }

  #with(part: Buffer): Buffer {
    const room = lineBytes(this.#charsMax) - this.#unfinished.length;
    return Buffer.concat([this.#unfinished, part.subarray(0, Math.max(0, room))]);
  }
}
