import canonicalize from 'canonicalize';

const utf8 = new TextEncoder();

/**
 * Returns the RFC 8785 (JCS) form of a JSON value: sorted keys, no whitespace, ECMAScript numbers.
 * Throws a plain error if JSON cannot represent the value. That is a programming error, because
 * values come from the strict parser or from a schema.
 */
export function canonicalJson(value: unknown): string {
  const text = canonicalize(value);
  if (typeof text !== 'string') throw new TypeError('The value cannot be represented as JSON.');
  return text;
}

/** The UTF-8 bytes of the canonical form. */
export const canonicalJsonBytes = (value: unknown): Uint8Array => utf8.encode(canonicalJson(value));
