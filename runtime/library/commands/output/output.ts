/** The CLI's output: results go to stdout, and messages for the user go to stderr. */
import { styleText } from 'node:util';
import type { CodedError, ErrorJson } from '../../../../machines/kernel/coded-error.ts';
import {
  colouredText,
  jsonText,
  plainText,
  plainValue,
} from '../../../../machines/kernel/terminal-text.ts';
import { asCoded } from '../errors.ts';
import { stderrOutput } from '../../../system/log-output.ts';

export type ProgressMode = 'auto' | 'tty' | 'plain' | 'quiet';
type Style = Parameters<typeof styleText>[0];

export interface OutputOptions {
  /** Print results and errors as JSON on stdout. */
  readonly json: boolean;
  readonly progress: ProgressMode;
  /**
   * For long-running commands: never block on stderr, and keep running if it closes. Default false.
   */
  readonly isService?: boolean;
}

/** Colours text for a stream, unless the stream is not a terminal or NO_COLOR is set. */
export const paint = (stream: NodeJS.WriteStream, style: Style, text: string): string =>
  styleText(style, text, { stream });

export class Output {
  readonly json: boolean;
  /** The resolved mode: `auto` becomes `tty` on a terminal and `plain` elsewhere. */
  readonly progress: Exclude<ProgressMode, 'auto'>;

  readonly #stderr: { write(text: string): void };

  constructor({ json, progress, isService = false }: OutputOptions) {
    this.json = json;
    this.#stderr = isService ? stderrOutput() : process.stderr;
    const auto = process.stderr.isTTY ? 'tty' : 'plain';
    this.progress = progress === 'auto' ? auto : progress;
  }

  /**
   * Prints the result as JSON or as text. `text` receives the value with control characters
   * removed, so that the value cannot inject terminal escape sequences.
   */
  data<Value>(value: Value, text: (value: Value) => string): void {
    if (this.json) process.stdout.write(`${jsonText(value)}\n`);
    else this.text(text(plainValue(value)));
  }

  /** Prints text on stdout, even with `--json`. */
  text(text: string): void {
    process.stdout.write(colouredText(withNewline(text)));
  }

  /** Prints a message for the user on stderr. Scripts should not depend on it. */
  note(text: string): void {
    this.colouredNote(plainText(text));
  }

  /** Like `note`, for text that the command has painted, and for an app's log lines. */
  colouredNote(text: string): void {
    if (this.progress !== 'quiet') this.#stderr.write(colouredText(withNewline(text)));
  }

  /**
   * Warns that the result may not be what the user intended. Printed even with `--progress quiet`.
   */
  warn(text: string): void {
    this.#stderr.write(`warning: ${plainText(text)}\n`);
  }

  /** Rewrites the terminal's last line. An empty text clears it. */
  line(text: string): void {
    this.#stderr.write(`\r\u001B[2K${plainText(text)}`);
  }

  error(thrown: unknown): void {
    const error = asCoded(thrown);
    if (this.json) process.stdout.write(`${jsonText({ error: error.toJSON() })}\n`);
    else this.#stderr.write(`${formatError(error)}\n`);
    const source = error.code === 'MESH_ERR_CLI_DEFECT' ? error.cause : thrown;
    const stack = source instanceof Error ? source.stack : undefined;
    if (process.env['MESH_DEBUG'] !== undefined && stack !== undefined)
      this.#stderr.write(`${plainText(stack)}\n`);
  }
}

/** Formats an error: its message, causes, hint and code. */
function formatError(error: CodedError): string {
  const { code, message, hint, cause: first } = plainValue(error.toJSON());
  const label = (style: Style, text: string) => paint(process.stderr, style, text);
  const lines = [`${label(['red', 'bold'], 'error')}: ${message}`];
  for (let cause = first; cause !== undefined; cause = nextCause(cause))
    lines.push(`  ${label('dim', 'cause')}: ${cause.message}`);
  if (hint !== '') lines.push(`  ${label('cyan', 'hint')}: ${hint}`);
  lines.push(`  ${label('dim', 'code')}: ${code} (mesh explain ${code})`);
  return lines.join('\n');
}

const nextCause = (cause: NonNullable<ErrorJson['cause']>): ErrorJson['cause'] =>
  'code' in cause ? cause.cause : undefined;

const withNewline = (text: string): string => (text.endsWith('\n') ? text : `${text}\n`);
