/**
 * Identifies a file by its content, then by its name, to explain the mistake when a command is
 * given the wrong file.
 */
import { isUtf8 } from 'node:buffer';
import { basename, extname } from 'node:path';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { APP_PREFIX, BINARY_NAME, MANIFEST_NAME, MANIFEST_OFFSET } from './layout.ts';

/** The number of leading bytes used to identify a file. The tar signature is at offset 257. */
export const KIND_BYTES = 4096;

interface FileKind {
  /** A description with its article, such as `a script`. */
  readonly what: string;
  /** Advice on what to do instead. NAME is a placeholder for the file name. */
  readonly hint?: string;
  readonly isJson?: true;
}

const PACK = '`mesh build` packs it';
const UNPACK = 'unpack it, then pack the program with `mesh build`';

const KEYS: readonly (readonly [label: string, FileKind])[] = [
  ['OPENSSH PRIVATE KEY', { what: 'an SSH private key', hint: 'keep it secret' }],
  ['PRIVATE KEY', { what: 'a private key', hint: '`mesh build --key NAME` signs with it' }],
  ['PUBLIC KEY', { what: 'a public key', hint: '`mesh trust add NAME` trusts it' }],
  ['CERTIFICATE', { what: 'a certificate', hint: '`mesh cert show NAME` shows it' }],
];

/** Signatures at the start of a file or at an offset, in latin1. The first match wins. */
const SIGNATURES: readonly (readonly [signature: string, FileKind, offset?: number])[] = [
  ['#!', { what: 'a script', hint: PACK }],
  ['\u007FELF', { what: 'an executable', hint: PACK }],
  ['MZ', { what: 'a program for Windows', hint: 'build it for Linux' }],
  ['\u00CF\u00FA\u00ED\u00FE', { what: 'a program for macOS', hint: 'build it for Linux' }],
  ['\u00CA\u00FE\u00BA\u00BE', { what: 'a compiled Java class', hint: 'pack the whole jar' }],
  ['\0asm', { what: 'a WebAssembly module', hint: PACK }],
  ['\u001F\u008B', { what: 'a gzip archive', hint: UNPACK }],
  ['BZh', { what: 'a bzip2 archive', hint: UNPACK }],
  ['\u00FD7zXZ', { what: 'an xz archive', hint: UNPACK }],
  ['\u0028\u00B5\u002F\u00FD', { what: 'a zstd archive', hint: UNPACK }],
  ['7z\u00BC\u00AF', { what: 'a 7z archive', hint: UNPACK }],
  ['ustar', { what: 'a tar archive', hint: UNPACK }, 257],
  ['SQLite format 3\0', { what: 'an SQLite database' }],
  ['%PDF-', { what: 'a PDF document' }],
  ['\u0089PNG', { what: 'a picture' }],
  ['\u00FF\u00D8\u00FF', { what: 'a picture' }],
];

const SCRIPTS = new Set(
  '.js .mjs .cjs .ts .mts .cts .py .rb .sh .bash .pl .php .lua .r .jl .tcl'.split(' '),
);

/** The name of a zip's first entry follows its local header (PKWARE APPNOTE.TXT 6.3.10 §4.3.7). */
const ZIP = 'PK\u0003\u0004';
const FIRST_NAME = 30;
const PACKED_SIZE = 18;

/**
 * Returns undefined if the file looks like a spore, even a damaged one. `start` holds up to
 * KIND_BYTES of the file.
 */
function kindOf(path: string, start: Buffer): FileKind | undefined {
  const text = start.toString('latin1');
  if (text === '') return { what: 'an empty file' };
  if (text.startsWith('PK')) return zipKind(text);
  const found = SIGNATURES.find(([signature, , at = 0]) => text.startsWith(signature, at));
  return found?.[1] ?? textKind(path, start, text);
}

function zipKind(text: string): FileKind | undefined {
  const entry = text.startsWith(ZIP) ? text.slice(FIRST_NAME) : '';
  if (entry.startsWith(MANIFEST_NAME) && isContentNext(text)) return undefined;
  if (entry.startsWith('META-INF/')) return { what: 'a Java archive (jar)', hint: PACK };
  return { what: 'a zip archive', hint: UNPACK };
}

/** True if the second entry's name matches a spore's, as far as `text` reaches. */
function isContentNext(text: string): boolean {
  const manifestBytes = Buffer.from(
    text.slice(PACKED_SIZE, PACKED_SIZE + 4),
    'latin1',
  ).readUInt32LE();
  const name = text.slice(MANIFEST_OFFSET + manifestBytes + FIRST_NAME);
  return [BINARY_NAME, APP_PREFIX].some((one) => name.startsWith(one.slice(0, name.length)));
}

function textKind(path: string, start: Buffer, text: string): FileKind {
  const key = /^-----BEGIN ([A-Z ]+)-----/m.exec(text)?.[1] ?? '';
  const known = KEYS.find(([label]) => key.endsWith(label));
  if (known !== undefined) return known[1];
  // The last character may have been cut off.
  const isText =
    !text.includes('\0') &&
    [0, 1, 2, 3].some((cut) => isUtf8(start.subarray(0, start.length - cut)));
  if (!isText) return { what: 'a file of an unknown kind' };
  if (SCRIPTS.has(extname(path).toLowerCase())) return { what: 'a script', hint: PACK };
  if (!/^\s*[[{]/.test(text)) return { what: 'a text file' };
  return text.includes('"runtime"') && text.includes('"version"')
    ? {
        what: 'a manifest',
        hint: '`mesh build -m NAME BINARY` packs a program with it',
        isJson: true,
      }
    : { what: 'a JSON file', isJson: true };
}

export const looksLikeSpore = (path: string, start: Buffer): boolean =>
  kindOf(path, start) === undefined;

export const looksLikeJson = (path: string, start: Buffer): boolean =>
  kindOf(path, start)?.isJson === true;

/** Describes a file with its article, such as "a script" or "a spore". */
export const describeFile = (path: string, start: Buffer): string =>
  kindOf(path, start)?.what ?? 'a spore';

/**
 * Explains a file that is not a spore: "hello.mjs is a script; `mesh build` packs it." Returns
 * undefined if the file looks like a spore, so that the caller reports the original error.
 */
export function notASpore(path: string, start: Buffer): string | undefined {
  const kind = kindOf(path, start);
  if (kind === undefined) return undefined;
  const name = basename(path);
  const { what, hint = '`mesh build` creates a spore' } = kind;
  return `${name} is ${what}; ${hint.replace('NAME', () => shellWord(name))}.`;
}
