/** Searches an actor's values for those that storage accepts, but that deserve a warning. */
import { isPlainObject } from './verbatim.ts';

/** Narrower than `SECRET_NAME`, because hiding a harmless field costs less than warning of it. */
const CREDENTIAL_NAME =
  /(passw(or)?d|passphrase|secrets?|token|authorization|credentials?|(api|private|secret|signing|access)[_-]?key)$/i;
const HARMLESS_NAME =
  /(page|next|continuation|sync|resume|idempotency|request|fencing|lock|lease|cancel\w*)[_-]?token$/i;
/** The empty string, and the values of the `credentials` option of `fetch`. */
const HARMLESS_VALUES = new Set(['', 'omit', 'include', 'same-origin']);

/** These limits keep the search short for a large or cyclic input. */
const ITEMS_MAX = 4;
const FIELDS_MAX = 64;
const VALUES_MAX = 512;

/** Lists the contents of a collection or a plain object. Any other value has none, and no getter runs. */
function* entriesOf(value: unknown): Generator<readonly [key: unknown, inner: unknown]> {
  if (Array.isArray(value) || value instanceof Map) yield* value.entries();
  else if (value instanceof Set) yield* [...value].entries();
  else if (typeof value === 'object' && value !== null && isPlainObject(value))
    for (const key in value) yield [key, Object.getOwnPropertyDescriptor(value, key)?.value];
}

const isCredential = (key: unknown): key is string =>
  typeof key === 'string' && CREDENTIAL_NAME.test(key) && !HARMLESS_NAME.test(key);

/** Returns the name of a field that is named like a secret, and holds a string at any depth. */
export function secretFieldIn(input: unknown): string | undefined {
  const queue: (readonly [value: unknown, secretField?: string | undefined])[] = [[input]];
  for (const [value, field] of queue) {
    if (field && typeof value === 'string' && !HARMLESS_VALUES.has(value)) return field;
    if (typeof value !== 'object' || queue.length > VALUES_MAX) continue;

    for (const [key, inner] of entriesOf(value).take(Array.isArray(value) ? ITEMS_MAX : FIELDS_MAX))
      queue.push([inner, field ?? (isCredential(key) ? key : undefined)]);
  }
  return undefined;
}
