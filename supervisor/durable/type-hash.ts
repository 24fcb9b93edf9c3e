/**
 * An event ID is stored with a hash of its event's type, so that a reused ID can be told from a
 * retry. A collision only hides a reuse.
 */

/** Hashes fit in 20 bits. 0 means that the type is unknown. */
const HASH_MAX = 2 ** 20 - 1;

/** FNV-1a. The result is stored, so this function must never change. */
export function typeHashOf(type: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < type.length; at++) hash = Math.imul(hash ^ type.charCodeAt(at), 0x01000193);
  return ((hash >>> 0) % HASH_MAX) + 1;
}

export const isOtherType = (storedHash: number | undefined, type: string): boolean =>
  Boolean(storedHash) && storedHash !== typeHashOf(type);

/** The four whitespace characters of JSON, as the digits of base 4. */
const DIGITS = ' \t\n\r';
const HASH_DIGITS = 10;

/** Appends hashes to JSON as whitespace, so they do not count towards the limit on an actor's IDs. */
export function withTypeHashes(json: string, hashes: readonly number[] = []): string {
  let text = json;
  let previous: number | undefined;
  let digits = '';
  for (const hash of hashes) {
    if (hash !== previous) {
      digits = '';
      for (let place = HASH_DIGITS - 1; place >= 0; place--)
        digits += DIGITS.charAt((hash >> (2 * place)) & 3);
    }
    previous = hash;
    text += digits;
  }
  return text;
}

/** Reverses `withTypeHashes`. */
export function typeHashesIn(text: string): number[] {
  const hashes: number[] = [];
  for (let at = text.trimEnd().length; at + HASH_DIGITS <= text.length; at += HASH_DIGITS) {
    let hash = 0;
    for (const digit of text.slice(at, at + HASH_DIGITS)) hash = hash * 4 + DIGITS.indexOf(digit);
    hashes.push(hash);
  }
  return hashes;
}
