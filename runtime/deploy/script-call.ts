/** The wrapper of exported functions that are not deployments: it checks options and codes every failure. */
import { deployError } from './errors.ts';
import { asCoded, fileError } from '../library/commands/errors.ts';

/**
 * Runs `work`. Rejects with MESH_ERR_CLI_USAGE if one of the `required` options is not a string, and with
 * MESH_ERR_CALL_ABORTED if `work` fails after `options.signal` was aborted.
 */
export async function scriptCall<Options extends object, Result>(
  name: string,
  options: Options,
  required: readonly (keyof Options & string)[],
  work: () => Promise<Result>,
): Promise<Result> {
  const { signal } = (options ?? {}) as { readonly signal?: AbortSignal };
  const missing = required.find((option) => typeof options?.[option] !== 'string');
  if (missing !== undefined)
    throw deployError('MESH_ERR_CLI_USAGE', `${name} requires the string option "${missing}".`, {
      hint: `Pass the options as one object: ${name}({ ${required.join(', ')} }).`,
    });
  try {
    signal?.throwIfAborted();
    return await work();
  } catch (thrown) {
    if (!signal?.aborted) throw asCoded(fileError(thrown));
    throw deployError('MESH_ERR_CALL_ABORTED', `${name} was aborted.`, { cause: signal.reason });
  }
}

export const TIMEOUT_MS_MAX = 86_400_000;

/** Throws MESH_ERR_CLI_USAGE unless the timeout is between 1 ms and a day. */
export function assertTimeout(timeoutMs: number): void {
  if (Number.isInteger(timeoutMs) && timeoutMs >= 1 && timeoutMs <= TIMEOUT_MS_MAX) return;
  throw deployError(
    'MESH_ERR_CLI_USAGE',
    `timeoutMs must be an integer from 1 to ${TIMEOUT_MS_MAX}, got ${timeoutMs}.`,
  );
}

/** Returns a signal that aborts with `signal`, or after `timeoutMs`. Throws like `assertTimeout`. */
export function deadlineOf(timeoutMs: number, signal: AbortSignal | undefined): AbortSignal {
  assertTimeout(timeoutMs);
  const deadline = new AbortController();
  // Unlike `AbortSignal.timeout`, this timer cannot be garbage-collected once it is combined with another signal.
  setTimeout(() => deadline.abort(), timeoutMs).unref();
  return signal ? AbortSignal.any([deadline.signal, signal]) : deadline.signal;
}
