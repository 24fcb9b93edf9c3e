/** Finds the keys that an options object should not have, which are usually misspelt. */
import { nearest } from './did-you-mean.ts';

/**
 * The keys that an object may have. A nested table describes the key's own object, or each one in its list.
 * Everyone is admitted if a `guard` is absent.
 */
export interface Fields {
  readonly [field: string]: true | 'guard' | Fields;
}

/** The compiler checks that such a table lists every field of the type. */
export type FieldsOf<Type> = Record<keyof Type, Fields[string]>;

/** Builds a table from names that are separated by spaces. */
export const fields = (names: string, others?: Fields): Fields => ({
  ...Object.fromEntries(names.split(' ').map((name) => [name, true])),
  ...others,
});

export interface UnknownKey {
  /** With the keys of the enclosing objects, as in `mailbox.capcity`. */
  readonly name: string;
  /** A sentence that suggests the nearest name, or else lists all names. */
  readonly hint: string;
  /** Whether the nearest name is a guard that the object lacks. */
  readonly missesGuard: boolean;
}

/** Calls `found` for each unknown key whose value is not `undefined`. */
export function findUnknownKeys(
  given: unknown,
  allowed: Fields,
  found: (key: UnknownKey) => void,
  at = '',
): void {
  if (typeof given !== 'object' || given === null) return;
  if (Array.isArray(given)) {
    for (const item of given) findUnknownKeys(item, allowed, found, at);
    return;
  }

  const object = given as Readonly<Record<string, unknown>>;
  for (const key in object) {
    const inner = allowed[key];
    if (typeof inner === 'object') findUnknownKeys(object[key], inner, found, `${at}${key}.`);
    if (inner || object[key] === undefined) continue;

    const names = Object.keys(allowed);
    const near = nearestKey(key, names);
    const others = `The known names are: ${names.join(', ') || 'none'}.`;
    found({
      name: at + key,
      hint: near === undefined ? others : `Did you mean \`${at}${near}\`?`,
      missesGuard: near !== undefined && allowed[near] === 'guard' && object[near] === undefined,
    });
  }
}

/** `owner` is, for example, `option of expose`. */
export const ignoredKeyText = ({ name, hint }: UnknownKey, owner: string): string =>
  `\`${name}\` is not a known ${owner}, and is ignored. ${hint}`;

/** Like `nearest`, but case does not count. */
function nearestKey(key: string, names: readonly string[]): string | undefined {
  const lowered = names.map((name) => name.toLowerCase());
  return names[lowered.indexOf(nearest(key.toLowerCase(), lowered) ?? '')];
}

/** For a message that refuses `key`. Empty if no name is near. */
export function suggestionFor(key: string, names: readonly string[]): string {
  const near = nearestKey(key, names);
  return near === undefined ? '' : ` (did you mean ${near}?)`;
}

/** An error map for zod, which adds the nearest name to the message of a strict object. */
export function suggestKeys({ code, keys, inst }: Record<string, unknown>): string | undefined {
  if (code !== 'unrecognized_keys') return undefined;
  const names = Object.keys((inst as { readonly shape?: object }).shape ?? {});
  const listed = (keys as string[]).map((key) => `"${key}"${suggestionFor(key, names)}`);
  return `Unrecognized key${listed.length > 1 ? 's' : ''}: ${listed.join(', ')}`;
}
