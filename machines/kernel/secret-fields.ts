/** Recognizes secrets by the name of their field, for the inspector and the event log. */
import { SECRET, withoutArguments, withoutValues } from './secrets.ts';
import { temporalTypeOf } from './temporal.ts';

export const SECRET_NAME = new RegExp(
  'secret|token|passw|pwd|private|seed|share|credential|cookie|authorization|' +
    '^key$|(signing|mesh|ca|box|api|access)_?key',
  'i',
);

/** Whether any field of an event with this name may be a secret. In such a name, `share` is a verb. */
export const isSecretEvent = (name: string): boolean =>
  SECRET_NAME.test(name.replaceAll(/(?<!key.?)share/gi, ' '));

/**
 * Process arguments, environments and output are hidden entirely, because any value could be a
 * secret.
 */
const PROCESS_FIELDS = /^(args|argv|arguments|env|environment|logTail)$/i;
/** Lists of a program and its arguments, of which only the program is shown. */
const COMMAND_FIELDS = /command(?:_?line)?$|^(?:cmd|entrypoint|release|backup)$/i;

/**
 * Returns whether a value is safe despite a secret-like name, such as `hasToken`, `tokensLeft` or
 * `tokenExpiresAt`. A numeric `password` is not.
 */
export const isHarmless = (name: string, value: unknown): boolean =>
  typeof value === 'number'
    ? !/(password|passwd|pwd)$/i.test(name)
    : typeof (value ?? false) === 'boolean' || value instanceof Date || !!temporalTypeOf(value);

const isCommand = (key: string, item: unknown): item is readonly string[] =>
  Array.isArray(item) && typeof item[0] === 'string' && COMMAND_FIELDS.test(key);

/** Returns `item` itself unless its name hides all or a part of it. */
export function redactField(key: string, item: unknown): unknown {
  if (!isHarmless(key, item) && SECRET_NAME.test(key)) return SECRET;
  if (isCommand(key, item)) return withoutArguments(item);
  const isProcessField = typeof item === 'object' && item !== null && PROCESS_FIELDS.test(key);
  return isProcessField ? withoutValues(item) : item;
}
