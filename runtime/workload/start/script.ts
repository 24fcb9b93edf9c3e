/**
 * Runs scripts that Linux cannot execute as saved: without the executable bit, with Windows line
 * endings or with a byte order mark.
 */
import { isUtf8 } from 'node:buffer';
import { statSync } from 'node:fs';
import { basename, isAbsolute, join } from 'node:path';
import { pasteHintFor } from '../../../machines/kernel/pasted.ts';
import { FOLDER_PLACEHOLDER as DIR } from '../../../machines/workload/placeholders.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { readStart } from '../spore/file-identity.ts';

/** The longest shebang line that Linux reads. */
const HEAD_BYTES = 256;
/** Enough for any handwritten script. */
const SCRIPT_BYTES = 256 * 1024;
const BOM = '\u00EF\u00BB\u00BF';
const SHELL = /^(?:ba|da|k|z)?sh$/;

export type Note = (text: string) => void;

/** Returns a file's first bytes as latin1, or undefined if the path is not a file. */
function headOf(path: string, bytes = HEAD_BYTES): string | undefined {
  try {
    return statSync(path).isFile() ? readStart(path, bytes).toString('latin1') : undefined;
  } catch {
    // The file is missing or unreadable.
    return undefined;
  }
}

export const isExecutable = (path: string): boolean => (statSync(path).mode & 0o111) !== 0;

/**
 * True for an ELF executable. Shared libraries are excluded, although they also have the executable
 * bit.
 */
export const isBinary = (path: string): boolean =>
  headOf(path)?.startsWith('\u007FELF') === true &&
  isExecutable(path) &&
  !/\.(?:so[.\d]*|node)$/.test(path);

/** True if the file has a shebang or a `.sh` extension. */
export function isScript(path: string): boolean {
  const head = headOf(path);
  return head !== undefined && (head.replace(BOM, '').startsWith('#!') || /\.sh$/i.test(path));
}

/**
 * Returns the command unchanged, unless it runs a script in the folder that cannot be executed
 * directly. That script is passed to its interpreter. Throws MESH_ERR_SPORE_UNREADABLE for a UTF-16
 * or UTF-32 script.
 */
export function runnable(folder: string, words: readonly string[], note: Note): readonly string[] {
  const [program = ''] = words;
  const isByShell = SHELL.test(program);
  const [script = '', ...args] = isByShell ? words.slice(1) : words;
  const path = join(folder, script.replace(DIR, ''));
  const head =
    (isByShell || script.includes('/')) && !isAbsolute(script) && headOf(path, SCRIPT_BYTES);
  if (typeof head !== 'string') return words;
  // Detect a byte order mark, or zero bytes between the characters.
  if (/^(?:\u00FF\u00FE|\u00FE\u00FF|\0\0\u00FE|\0*(?:[ -~]\0+){2})/.test(head))
    throw sporeError(
      'MESH_ERR_SPORE_UNREADABLE',
      `Reading ${path}: it is saved as UTF-16 or UTF-32.`,
      {
        hint: 'Save it as UTF-8.',
      },
    );
  if (!isByShell && !isScript(path)) return words;
  const [first = ''] = head.replace(BOM, '').split('\n');
  const interpreter = isByShell ? [program] : interpreterOf(first);
  const isShell = SHELL.test(interpreter[0] ?? '');
  // For other languages only the shebang matters. The same goes for an installer, which has an
  // archive after its text.
  const text =
    isShell && !head.includes('\0') ? head : head.slice(0, head.indexOf('\n') + 1 || Infinity);
  const faults = FAULTS.filter(({ found }) => found.test(text));
  if (isShell) for (const warning of warningsFor(text)) note(`${basename(path)}: ${warning}.`);
  const isRunnable = isByShell || (first.startsWith('#!') && isExecutable(path));
  if (faults.length === 0 && isRunnable) return words;
  if (faults.length === 0 || !isShell) return [...interpreter, script, ...args];
  const names = faults.map(({ name }) => name).join(' and ');
  note(`${basename(path)} has ${names}, which will be stripped when it runs.`);
  const clean = ['cat "$0"', ...faults.map(({ filter }) => filter)].join(' | ');
  return [...interpreter, '-c', `eval "$(${clean})"`, script, ...args];
}

/** Trailing spaces matter after a line continuation and after a here-document's delimiter. */
function hasTrailingSpaces(text: string): boolean {
  if (/^[^#\r\n]* \\[ \t]+[\r\n]+[ \t-]/m.test(text)) return true;
  const last = (line: RegExp) =>
    new Map(Array.from(text.matchAll(line), ({ 1: word, index }) => [word, index]));
  const [exact, padded] = [last(/^\t*(\w+)$/gm), last(/^\t*(\w+)[ \t]+$/gm)];
  return text
    .matchAll(/<<-? *['"]?(\w+)/g)
    .some(
      ({ 1: word, index }) => (padded.get(word) ?? 0) > index && (exact.get(word) ?? 0) <= index,
    );
}

/** Problems that break a shell script, and the filter that removes each. */
const FAULTS = [
  { name: 'a byte order mark', found: new RegExp(`^${BOM}`), filter: 'tail -c +4' },
  { name: 'Windows line endings (CRLF)', found: /\r\n/, filter: String.raw`tr -d "\r"` },
  {
    name: 'old Mac line endings (CR)',
    found: /^[^\r\n]*\r[^\n]*$/,
    filter: String.raw`tr "\r" "\n"`,
  },
  {
    name: 'trailing spaces',
    found: { test: hasTrailingSpaces },
    filter: 'sed "s/[[:blank:]]*$//"',
  },
] as const;

const QUOTED_OR_COMMENT = /(?<!\\)"(?:[^"\\]|\\.)*"|'[^']*'|(?:^|[ \t])#.*/g;

/**
 * Returns warnings about content that is probably unintended, citing the first line of each kind.
 */
function warningsFor(bytes: string): string[] {
  const lines = bytes.replace(BOM, '').split(/\r\n|[\r\n]/);
  const saved = lines.map((line) => Buffer.from(/^\s*#/.test(line) ? '' : line, 'latin1'));
  const old = saved.findIndex((line) => !isUtf8(line)) + 1;
  const traces = saved.map((line) =>
    pasteHintFor(String(line).replaceAll(QUOTED_OR_COMMENT, ''), 1),
  );
  const pasted = traces.findIndex((trace) => trace !== '') + 1;
  return [
    old > 0 && `line ${old} is not UTF-8, and may use a legacy encoding such as Windows-1252`,
    pasted > 0 && `the shell may misread line ${pasted}${traces[pasted - 1]}`,
  ].filter((warning) => warning !== false);
}

/** Returns the shebang's interpreter by name only, so that it is looked up on PATH. */
function interpreterOf(first: string): string[] {
  const [, line = 'sh'] =
    /^#!\s*(?!\s)(?:\S*\/env +(?! )(?:-S +(?! ))?)?([^\r]*\S)/.exec(first) ?? [];
  const [program = '', ...options] = line.split(/\s+/);
  return [basename(program), ...options];
}
