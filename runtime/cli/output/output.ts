/** The two streams: stdout is data, stderr is for people. */
import { styleText } from 'node:util';
import type { CodedError, ErrorJson } from '../../../machines/kernel/coded-error.ts';
import {
  colouredText,
  jsonText,
  plainText,
  plainValue,
} from '../../../machines/kernel/terminal-text.ts';
import { asCoded } from '../../deploy/errors.ts';
import { stderrOutput } from '../../system/log-output.ts';

export type ProgressMode = 'auto' | 'tty' | 'plain' | 'quiet';
type Style = Parameters<typeof styleText>[0];

export interface OutputOptions {
  /** Data and errors as JSON on stdout. */
  readonly json: boolean;
  readonly progress: ProgressMode;
  /** Runs until it is stopped, so it neither waits for a reader of stderr nor ends with it. Default false. */
  readonly isService?: boolean;
}

/** Colours for that stream, none where it is no terminal or NO_COLOR is set. */
export const paint = (stream: NodeJS.WriteStream, style: Style, text: string): string =>
  styleText(style, text, { stream });

export class Output {
  readonly json: boolean;
  /** `auto` is decided: a terminal that is not told otherwise. */
  readonly progress: Exclude<ProgressMode, 'auto'>;

  readonly #stderr: { write(text: string): void };

  constructor({ json, progress, isService = false }: OutputOptions) {
    this.json = json;
    this.#stderr = isService ? stderrOutput() : process.stderr;
    const auto = process.stderr.isTTY ? 'tty' : 'plain';
    this.progress = progress === 'auto' ? auto : progress;
  }

  /**
   * The result: as JSON, or as the text for people and pipes. `text` is given the value without
   * controls, so that nothing in it can steer a terminal.
   */
  data<Value>(value: Value, text: (value: Value) => string): void {
    if (this.json) process.stdout.write(`${jsonText(value)}\n`);
    else this.text(text(plainValue(value)));
  }

  /** Text on stdout, whatever `--json` says. */
  text(text: string): void {
    process.stdout.write(colouredText(withNewline(text)));
  }

  /** A hint, a warning, a banner; nothing that a program needs. */
  note(text: string): void {
    if (this.progress !== 'quiet') this.#stderr.write(colouredText(withNewline(text)));
  }

  /** What may differ from what the user meant; also said with `--progress quiet`. */
  warn(text: string): void {
    this.#stderr.write(`warning: ${plainText(text)}\n`);
  }

  /** Rewrites the last line of a terminal; an empty text removes it. */
  line(text: string): void {
    this.#stderr.write(`\r\u001B[2K${plainText(text)}`);
  }

  error(thrown: unknown): void {
    const error = asCoded(thrown);
    if (this.json) process.stdout.write(`${jsonText({ error: error.toJSON() })}\n`);
    else this.#stderr.write(`${errorText(error)}\n`);
    const source = error.code === 'MESH_ERR_CLI_DEFECT' ? error.cause : thrown;
    const stack = source instanceof Error ? source.stack : undefined;
    if (process.env['MESH_DEBUG'] !== undefined && stack !== undefined)
      this.#stderr.write(`${plainText(stack)}\n`);
  }
}

/** An error as people read it: what happened, why, what to do, where to read on. */
function errorText(error: CodedError): string {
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
