/** Matches regular expressions that are generated from a user's patterns, without backtracking. */
import { createRequire } from 'node:module';
import type * as Re2 from 're2js';

/** The longest path that Linux accepts. */
export const PATTERN_LENGTH_MAX = 4_096;

export type Matcher = (text: string) => boolean;

/** Escapes one character in the syntax that JavaScript and RE2 share. */
export const escaped = (character: string): string =>
  character > '\u00FF' ? character : `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`;

/**
 * Compiles `source`, which must match the whole text. A match takes time proportional to the length
 * of the text times the length of `source`. Literal characters in `source` must be `escaped`.
 */
export function linearMatcher(source: string, ignoresCase = false): Matcher {
  // Most patterns have at most one choice, which JavaScript's engine tries once per position. Using
  // that engine for them saves loading RE2 in most deployments.
  const choices = source.replaceAll('(?:', '').replaceAll(/[^*+?|]/g, '').length;
  if (choices <= 1 && !/\)[*+]/.test(source)) {
    const expression = new RegExp(`^(?:${source})$`, ignoresCase ? 'sui' : 'su');
    return (text) => expression.test(text);
  }
  let compiled: Re2.RE2JS | undefined;
  return (text) => {
    if (compiled === undefined) {
      const { RE2JS } = createRequire(import.meta.url)('re2js') as typeof Re2;
      compiled = RE2JS.compile(source, RE2JS.DOTALL | (ignoresCase ? RE2JS.CASE_INSENSITIVE : 0));
    }
    return compiled.matches(text);
  };
}
