/** The default logger, which is also the fallback for a user's logger that fails. */
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import { catchingRejection, safeLogger, type LevelLogger } from '../../supervisor/callbacks.ts';
import type { Logger } from '../../supervisor/index.ts';

export const processLogger: Logger = ({ level, message: raw, details }) => {
  const message = plainText(raw);
  const { stack } = (details ?? {}) as { readonly stack?: unknown };
  const type = 'SupervisorWarning';
  const options = typeof stack === 'string' ? { type, detail: plainText(stack) } : { type };
  if (level !== 'info') process.emitWarning(message, options);
  else console.log(...(Array.isArray(details) ? (details as unknown[]) : [message]));
};

/** Wraps a user's logger. If it fails, the first error and the lost warnings become process warnings. */
export function withFallback(given: Logger | LevelLogger, owner: string): Logger {
  let hasFailed = false;
  return safeLogger(given, owner, (error, line) => {
    const message = `The logger of ${owner} failed: ${errorMessage(error)}`;
    if (!hasFailed) processLogger({ level: 'error', message, details: error });
    hasFailed = true;
    if (line.level === 'warn' || line.level === 'error') processLogger(line);
  });
}

/** Returns a service's options with a logger that never throws. */
export const withSafeLogger = <Options extends { readonly logger?: Logger }>(
  options: Options,
  owner: string,
): Options =>
  options.logger ? { ...options, logger: withFallback(options.logger, owner) } : options;

/** Returns a call's options with an `onProgress` whose first rejection becomes a process warning. */
export function withSafeProgress<Options>(options: Options): Options {
  const { onProgress } = (options ?? {}) as { readonly onProgress?: (event: unknown) => unknown };
  if (!onProgress) return options;
  let hasFailed = false;
  const failed = (error: unknown): void => {
    const message = `\`onProgress\` failed: ${errorMessage(error)}`;
    if (!hasFailed) processLogger({ level: 'error', message, details: error });
    hasFailed = true;
  };
  return {
    ...options,
    onProgress: (event: unknown) => catchingRejection(onProgress(event), failed),
  };
}
