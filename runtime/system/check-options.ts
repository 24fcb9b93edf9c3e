/** Reports the options that a public function does not know. */
import {
  findUnknownKeys,
  ignoredKeyText,
  type Fields,
} from '../../machines/kernel/unknown-keys.ts';
import type { Logger } from '../../supervisor/index.ts';
import { processLogger } from './process-logger.ts';

interface Reporting {
  /** Default: a process warning. */
  readonly logger?: Logger | undefined;
  /** Creates the error for a misspelt guard. */
  readonly refusal?: (message: string) => Error;
}

/** Warns about each unknown option of `call`. Throws if it is a misspelling of a guard that is absent. */
export function checkOptions(
  call: string,
  options: unknown,
  allowed: Fields,
  { logger = processLogger, refusal = TypeError }: Reporting = {},
): void {
  findUnknownKeys(options, allowed, (key) => {
    const { name, hint, missesGuard } = key;
    if (missesGuard)
      throw refusal(
        `\`${name}\` is not a known option of ${call}. ${hint} Without that option, nothing is restricted.`,
      );
    logger({ level: 'warn', message: ignoredKeyText(key, `option of ${call}`) });
  });
}
