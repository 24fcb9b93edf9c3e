import { cliError } from './errors.ts';

/** Reads all of standard input. Throws MESH_ERR_CLI_INPUT as soon as it exceeds `bytesMax`. */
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
  cliError('MESH_ERR_CLI_INPUT', `The input on stdin is larger than ${bytesMax} bytes.`);

/** Makes the terminal mark pasted text, so that a pasted newline is not taken for Enter. */
const BRACKETED_PASTE = { on: '\u001B[?2004h', off: '\u001B[?2004l' };

/**
 * Reads hidden input from the terminal, up to Enter or Ctrl-D. Echo is disabled before `prompt` prints
 * the prompt. Ctrl-C terminates the process as usual. Throws MESH_ERR_CLI_INPUT if the input
 * exceeds `bytesMax`.
 */
export async function readHidden(bytesMax: number, prompt: () => void): Promise<Buffer> {
  const { stdin, stderr } = process;
  const print = (text: string): void => {
    if (stderr.isTTY) stderr.write(text);
  };
  let keys = '';
  stdin.setRawMode(true);
  print(BRACKETED_PASTE.on);
  prompt();
  try {
    const pieces = stdin.setEncoding('utf8').iterator({ destroyOnReturn: false });
    for await (const piece of pieces as AsyncIterable<string>) {
      keys += piece;
      if (keys.length > bytesMax) throw tooLong(bytesMax);
      if (parseKeys(keys).end !== null) break;
    }
  } finally {
    print(BRACKETED_PASTE.off);
    stdin.setRawMode(false);
    stdin.pause();
  }
  const { text, end } = parseKeys(keys);
  if (end === 'cancelled') process.kill(process.pid, 'SIGINT');
  return Buffer.from(text);
}

/** Matches a bracketed paste, an escape sequence or a single character. */
const KEY =
  // oxlint-disable-next-line no-control-regex -- Terminals send these characters.
  /\u001B\[200~([^\u001B]*)(?:\u001B\[201~)?|\u001B(?:\[[\d;]*[ -/]*[@-~]?|O.?)?|\r\n|[^]/gu;

/**
 * Interprets raw-mode key presses. Returns the resulting text, and whether the input is complete.
 */
export function parseKeys(keys: string): { text: string; end: 'entered' | 'cancelled' | null } {
  const text: string[] = [];
  for (const { 0: key, 1: pasted, index } of keys.matchAll(KEY)) {
    const isLast = index + key.length === keys.length;
    if (pasted !== undefined) text.push(pasted.replaceAll(/\r\n?/g, '\n'));
    else if (key === '\u0003') return { text: '', end: 'cancelled' };
    else if (key === '\u0004') return { text: text.join(''), end: 'entered' };
    // A newline followed immediately by more input is a paste in a terminal without bracketed
    // paste.
    else if (/[\r\n]/.test(key) && isLast) return { text: text.join(''), end: 'entered' };
    else if (/[\r\n]/.test(key)) text.push('\n');
    else if (key === '\u007F' || key === '\b') text.pop();
    else if (key === '\u0015') text.length = 0;
    else if (key === '\t' || key >= ' ') text.push(key);
  }
  return { text: text.join(''), end: null };
}
