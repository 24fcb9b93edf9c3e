/**
 * Decodes text that a user saved or pasted. It runs before every parser of such text, so a file
 * from any editor or shell is either normalized or rejected with the name of its encoding.
 */
import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { resolve } from 'node:path';
import { typedJson } from '../../machines/kernel/json.ts';
import { fileError } from './file-errors.ts';

export interface TextOptions {
  /**
   * Never rejects, and reads invalid bytes as Windows-1252. For text that is only searched, such as
   * source code.
   */
  readonly isLenient?: boolean;
  /** The text has no comment lines, so a legacy encoding is rejected on every line. */
  readonly isValue?: boolean;
  /** Preserves line endings, for text that is passed on as a file. */
  readonly keepsLineEnds?: boolean;
}

/**
 * Detects the encoding from the first bytes: either a byte order mark, or the zeros around an ASCII
 * character.
 */
const WIDE = [
  { name: 'UTF-32LE', start: /^(?:fffe0000|(?!00)..000000)/ },
  { name: 'UTF-32BE', start: /^(?:0000feff|000000(?!00))/ },
  { name: 'UTF-16LE', start: /^(?:fffe|(?!00)[0-7].00)/ },
  { name: 'UTF-16BE', start: /^(?:feff|00(?!00)[0-7])/ },
] as const;

/**
 * Decodes `bytes`, removes byte order marks and normalizes line endings to `\n`. `source` names the
 * text in MESH_ERR_FILE_ENCODING. A legacy encoding is accepted on lines that begin with `#`.
 */
export function savedText(bytes: Uint8Array, source: string, options: TextOptions = {}): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const refuse = (found: string): void => {
    if (options.isLenient !== true)
      throw fileError('MESH_ERR_FILE_ENCODING', `Cannot read ${source}: ${found}.`);
  };
  const decoded = wideText(buffer, refuse) ?? narrowText(buffer, refuse, options.isValue);
  // Files that were joined have a mark at the start of a line. `copy` of Windows ends one with Ctrl-Z.
  // oxlint-disable-next-line no-control-regex -- That is Ctrl-Z.
  const text = decoded.replaceAll(/(?<![^\n\r])\uFEFF+|\u001A$/g, '');
  return options.keepsLineEnds === true ? text : text.replaceAll(/(?<!\r)\r+\n|\r/g, '\n');
}

/** Reads a file through `savedText`. System errors pass through unchanged. */
export const readSavedText = (path: string, options?: TextOptions): string =>
  savedText(readFileSync(path), path, options);

function wideText(bytes: Buffer, refuse: (found: string) => void): string | undefined {
  const head = bytes.toString('hex', 0, 4);
  const name = WIDE.find(({ start }) => start.test(head))?.name;
  if (name === undefined) return undefined;
  const text = name.startsWith('UTF-16') ? utf16(bytes, name) : utf32(bytes, name);
  // Lines that another shell appended in UTF-8 would decode as Chinese characters.
  const isMixed = /[ -~]{3}\r?\n$/.test(bytes.toString('latin1', Math.max(0, bytes.length - 5)));
  if (text !== undefined && text.isWellFormed() && !text.includes('\0') && !isMixed) return text;
  refuse(`it starts as ${name}, but continues in another encoding or is binary`);
  return text;
}

function utf16(bytes: Buffer, name: string): string | undefined {
  if (bytes.length % 2 !== 0) return undefined;
  return (name.endsWith('BE') ? Buffer.from(bytes).swap16() : bytes).toString('utf16le');
}

function utf32(bytes: Buffer, name: string): string | undefined {
  if (bytes.length % 4 !== 0) return undefined;
  let text = '';
  for (let at = 0; at < bytes.length; at += 4) {
    const point = name.endsWith('BE') ? bytes.readUInt32BE(at) : bytes.readUInt32LE(at);
    if (point > 0x10_ffff) return undefined;
    text += String.fromCodePoint(point);
  }
  return text;
}

function narrowText(bytes: Buffer, refuse: (found: string) => void, isValue = false): string {
  if (isUtf8(bytes) && !bytes.includes(0)) return bytes.toString('utf8');
  const lines = bytes.toString('latin1').split(/(?<=\n|\r(?!\n))/);
  const windows = new TextDecoder('windows-1252');
  return lines
    .map((line, index) => {
      const own = Buffer.from(line, 'latin1');
      if (own.includes(0))
        refuse(`line ${index + 1} is UTF-16 (which PowerShell's \`>>\` appends) or binary`);
      if (isUtf8(own)) return own.toString('utf8');
      if (isValue || !/^\s*#/.test(line))
        refuse(`line ${index + 1} is not UTF-8, but a legacy encoding such as Windows-1252`);
      return windows.decode(own);
    })
    .join('');
}

/**
 * Invisible characters: whitespace, and the marks that web pages and chat apps put around copied
 * text.
 */
const UNSEEN = /[\s\u200B-\u200F\u202A-\u202E\u2060]/;

/** Removes invisible characters from both ends of a token, address or line. */
export function trimmed(text: string): string {
  let [start, end] = [0, text.length];
  while (start < end && UNSEEN.test(text.charAt(start))) start++;
  while (end > start && UNSEEN.test(text.charAt(end - 1))) end--;
  return text.slice(start, end);
}

/**
 * Splits text into trimmed lines, for formats that ignore surrounding whitespace, such as PEM and
 * Procfiles.
 */
export const trimmedLines = (text: string): string[] => text.split('\n').map(trimmed);

/**
 * Resolves a path and expands `~`, which the shell does not do in files, variables or `--flag=~/…`.
 */
export const typedPath = (path: string, folder = '.'): string =>
  resolve(
    folder,
    path.replace(/^~(?=\/|$)/, () => homedir()),
  );

/** An unclosed string or comment matches too. Otherwise each later one would be scanned to the end. */
const STRING = String.raw`"[^\n]*?(?:(?<!\\)(?:\\\\)*"|(?![^\n]))`;
const COMMENTS = new RegExp(String.raw`${STRING}|//.*|/\*[^]*?(?:\*/|$)`, 'g');
const LAST_COMMAS = new RegExp(String.raw`${STRING}|,(?<![[{,]\s*,)(?=\s*[\]}])`, 'g');

/**
 * Converts JSONC to JSON by replacing comments and trailing commas with spaces. Line and column
 * numbers are preserved.
 */
export function plainJson(text: string): string {
  const blank = (found: string): string =>
    found.startsWith('"') || (found.startsWith('/*') && !found.endsWith('*/'))
      ? found
      : found.replaceAll(/[^\n]/g, ' ');
  return text.replace(COMMENTS, blank).replace(LAST_COMMAS, blank);
}

/** Reads a JSON file that a user wrote or edited. Throws like `savedText` and `typedJson`. */
export const readTypedJson = (path: string): unknown => typedJson(plainJson(readSavedText(path)));

/** Normalizes hex digits pasted from a chat or an email, which may add spaces and line breaks. */
export const pastedHex = (text: string): string =>
  text.replaceAll(/[\s\p{Cf}]/gu, '').toLowerCase();
