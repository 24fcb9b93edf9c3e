import { readFileSync } from 'node:fs';
import { cliError } from './errors.ts';

/** Far more than a project of a thousand apps takes. */
const FILE_BYTES_MAX = 16 * 1024 * 1024;

/** The content of a file, or of standard input for `-`. */
export const readFileOrStdin = async (file: string): Promise<Buffer> =>
  file === '-' ? readStdin(FILE_BYTES_MAX) : readFileSync(file);

/** All of standard input. MESH_ERR_CLI_INPUT as soon as it has more than `bytesMax`. */
export async function readStdin(bytesMax: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of process.stdin as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw tooLong(bytesMax);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

const tooLong = (bytesMax: number): Error =>
  cliError('MESH_ERR_CLI_INPUT', `Reading stdin: it has more than ${bytesMax} bytes.`);

/** Has the terminal mark what is pasted, so that a newline in it is no Enter. */
const BRACKETED_PASTE = { on: '\u001B[?2004h', off: '\u001B[?2004l' };

/**
 * What is typed or pasted at the terminal of standard input, up to Enter or Ctrl-D. From before `ask`
 * says what it waits for, nothing of it is shown. Ctrl-C ends the process, as it does elsewhere.
 * MESH_ERR_CLI_INPUT as for `readStdin`.
 */
export async function readHidden(bytesMax: number, ask: () => void): Promise<Buffer> {
  const { stdin, stderr } = process;
  const say = (text: string): void => {
    if (stderr.isTTY) stderr.write(text);
  };
  let keys = '';
  stdin.setRawMode(true);
  say(BRACKETED_PASTE.on);
  ask();
  try {
    const pieces = stdin.setEncoding('utf8').iterator({ destroyOnReturn: false });
    for await (const piece of pieces as AsyncIterable<string>) {
      keys += piece;
      if (keys.length > bytesMax) throw tooLong(bytesMax);
      if (typed(keys).end !== null) break;
    }
  } finally {
    say(BRACKETED_PASTE.off);
    stdin.setRawMode(false);
    stdin.pause();
  }
  const { text, end } = typed(keys);
  if (end === 'cancelled') process.kill(process.pid, 'SIGINT');
  return Buffer.from(text);
}

/** A paste that is marked as one, a key that is an escape sequence, or one character. */
const KEY =
  // oxlint-disable-next-line no-control-regex -- Terminals send these characters.
  /\u001B\[200~([^\u001B]*)(?:\u001B\[201~)?|\u001B(?:\[[\d;]*[ -/]*[@-~]?|O.?)?|\r\n|[^]/gu;

/** The text that these keys have written in raw mode, and whether the last of them ends it. */
export function typed(keys: string): { text: string; end: 'entered' | 'cancelled' | null } {
  const text: string[] = [];
  for (const { 0: key, 1: pasted, index } of keys.matchAll(KEY)) {
    const isLast = index + key.length === keys.length;
    if (pasted !== undefined) text.push(pasted.replaceAll(/\r\n?/g, '\n'));
    else if (key === '\u0003') return { text: '', end: 'cancelled' };
    else if (key === '\u0004') return { text: text.join(''), end: 'entered' };
    // What follows at once was pasted into a terminal that does not mark it.
    else if (/[\r\n]/.test(key) && isLast) return { text: text.join(''), end: 'entered' };
    else if (/[\r\n]/.test(key)) text.push('\n');
    else if (key === '\u007F' || key === '\b') text.pop();
    else if (key === '\u0015') text.length = 0;
    else if (key === '\t' || key >= ' ') text.push(key);
  }
  return { text: text.join(''), end: null };
}
