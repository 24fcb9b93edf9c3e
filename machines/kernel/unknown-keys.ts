/** Refuses the keys that an options object should not have, which are usually misspelt. */
import { nearest } from './did-you-mean.ts';

/** The keys that an object may have. A nested table describes the key's own object, or each one in its list. */
export interface Fields {
  readonly [field: string]: true | Fields;
}

/** The compiler checks that such a table lists every field of the type. */
export type FieldsOf<Type> = Record<keyof Type, Fields[string]>;

/** Builds a table from names that are separated by spaces. */
export const fields = (names: string, others?: Fields): Fields => ({
  ...Object.fromEntries(names.split(' ').map((name) => [name, true])),
  ...others,
});

/**
 * Throws `refusal(message, name)` for the first unknown key whose value is not `undefined`. `owner` is, for example,
 * `option of expose`. `name` includes the keys of the enclosing objects, as in `mailbox.capcity`.
 */
export function refuseUnknownKeys(
  given: unknown,
  allowed: Fields,
  owner: string,
  refusal: (message: string, name: string) => Error,
  at = '',
): void {
  if (typeof given !== 'object' || given === null) return;
  if (Array.isArray(given)) {
    for (const item of given) refuseUnknownKeys(item, allowed, owner, refusal, at);
    return;
  }

  const object = given as Readonly<Record<string, unknown>>;
  for (const key in object) {
    const inner = Object.hasOwn(allowed, key) && allowed[key];
    if (typeof inner === 'object')
      refuseUnknownKeys(object[key], inner, owner, refusal, `${at}${key}.`);
    else if (!inner && object[key] !== undefined)
      throw refusal(
        `\`${at}${key}\` is not a known ${owner}. ${hintFor(key, allowed, at)}`,
        at + key,
      );
  }
}

/** Suggests the nested object in which the key belongs, or the nearest name, or else lists all names. */
function hintFor(key: string, allowed: Fields, at: string): string {
  const names = Object.keys(allowed);
  const parent = names.find((name) => Object.hasOwn(Object(allowed[name]), key));
  const meant = parent === undefined ? nearestKey(key, names) : `${parent}.${key}`;
  return meant === undefined
    ? `The known names are: ${names.join(', ') || 'none'}.`
    : `Did you mean \`${at}${meant}\`?`;
}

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
