import { styleText } from 'node:util';
import { pino, type Logger as PinoLogger } from 'pino';
import { SECRET, withoutPasswords } from '../../../machines/kernel/secrets.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import { lineOf, type Logger, type SupervisorReport } from '../../../supervisor/index.ts';
import { stderrOutput, type LogOutput, type OutputFailure } from '../../system/log-output.ts';

export type LogLevel = 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'fatal' | 'silent';

/** The log sinks of a mesh. */
export interface MeshLogger {
  /** Pass this to `startMesh` as its `logger`. */
  readonly line: Logger;
  /** Logs starts, exits and restarts at debug level. The tree logs more severe reports itself. */
  readonly report: (report: SupervisorReport) => void;
  /** Logs an error without a code, which indicates a bug. */
  readonly defect: (error: unknown) => void;
  /** Why log lines are currently being lost, or null. */
  readonly failure: () => OutputFailure | null;
}

export interface LoggerOptions {
  /** Default: `info`. */
  readonly level?: LogLevel;
  /** Default: stderr, human-readable on a terminal and otherwise one JSON object per line. */
  readonly destination?: Pick<LogOutput, 'write' | 'failure'>;
}

/** Fields whose values are always redacted. */
const SECRET_FIELDS = [
  'token',
  'secretKey',
  'privateKey',
  'seed',
  'password',
  'authorization',
  'env',
  'args',
];
const SECRET_PATHS = SECRET_FIELDS.flatMap((field) => [field, `*.${field}`, `*.*.${field}`]);

/** Creates the logger of a mesh. */
export function createLogger(options: LoggerOptions = {}): MeshLogger {
  const output = options.destination ?? stderrOutput();
  const isTerminal = options.destination === undefined && process.stderr.isTTY;
  const write = (text: string): void => {
    const before = output.failure();
    const line = withoutPasswords(text);
    output.write(isTerminal ? readable(line) : plainText(line));
    if (before !== null && output.failure() === null)
      log.warn(before, `${String(before.linesLost)} lines of this log are missing: ${before.code}`);
  };
  const log: PinoLogger = pino(
    {
      level: options.level ?? 'info',
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      redact: { paths: SECRET_PATHS, censor: SECRET },
      messageKey: 'message',
    },
    { write },
  );
  return {
    line: ({ level, message, details }) => {
      log[level](details === undefined ? {} : { details: plain(details) }, message);
    },
    report: (report) => {
      const { level, message } = lineOf(report);
      if (level === 'debug') log.debug({ report }, message);
    },
    defect: (error) => {
      log.error({ details: plain(error) }, `Internal error: ${String(error)}`);
    },
    failure: () => output.failure(),
  };
}

const COLOURS = { warn: 'yellow', error: 'red', fatal: 'red' } as const;

/** Formats a JSON log line for a terminal: time, level and message, with the other fields below. */
function readable(line: string): string {
  const { level, time, message, ...fields } = JSON.parse(line) as Record<string, string>;
  const at = new Date(time ?? 0).toTimeString().slice(0, 8);
  const colour = COLOURS[level as keyof typeof COLOURS] ?? 'green';
  const label = styleText(colour, (level ?? '').padEnd(5), { stream: process.stderr });
  const first = `${at} ${label} ${plainText(message ?? '')}\n`;
  if (Object.keys(fields).length === 0) return first;
  const rest = plainText(JSON.stringify(fields, undefined, 2)).replaceAll('\n', '\n  ');
  return `${first}  ${styleText('dim', rest, { stream: process.stderr })}\n`;
}

/** Copies an error's fields, which are not enumerable, into a plain object. */
function plain(details: unknown): unknown {
  if (!(details instanceof Error)) return details;
  return 'toJSON' in details && typeof details.toJSON === 'function'
    ? { ...(details.toJSON() as object), stack: details.stack }
    : { message: details.message, stack: details.stack };
}
