/** Refuses the options that a public function does not know. */
import { refuseUnknownKeys, type Fields } from '../../machines/kernel/unknown-keys.ts';

/** Throws a `TypeError`, or the error of `refusal`, for an unknown option of `call`. */
export function checkOptions(
  call: string,
  options: unknown,
  allowed: Fields,
  refusal: (message: string) => Error = (message) => new TypeError(message),
): void {
  refuseUnknownKeys(options, allowed, `option of ${call}`, refusal);
}
