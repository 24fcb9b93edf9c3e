/** Converts the commands of a compose file, which run without a shell. */
import { z } from 'zod';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import type { Keys } from './keys.ts';
import type { Hidden, Reference } from './variables.ts';

/** A quoted part, an escape, other text, spaces, or a single character that needs a decision. */
const PIECE =
  /'([^']*)'|"((?:[^"\\]|\\[^])*)"|\\([^])|(\$\([^()]*\)|`[^`]*`|[^\s'"\\;&|<>$`]+|[$`])|(\s+)|[^]/g;
const CONTROLS: Readonly<Record<string, string>> = { n: '\n', t: '\t' };
const decodeEscape = (character: string): string => CONTROLS[character] ?? character;

/**
 * Splits a command as Docker Compose does. It stops at the first unquoted shell operator, and `cut`
 * is true then. Returns undefined if a quote is not closed.
 */
function split(line: string): { words: string[]; cut: boolean } | undefined {
  const words: string[] = [];
  let word: string | undefined;
  for (const [piece, single, double, escaped, plain, space] of line.matchAll(PIECE)) {
    const text =
      single ??
      plain ??
      double?.replaceAll(/\\([^])/g, (_, one: string) => decodeEscape(one)) ??
      (escaped && decodeEscape(escaped));
    if (text !== undefined) {
      word = (word ?? '') + text;
      continue;
    }
    if (word !== undefined && !(piece === '>' && /^\d/.test(word))) words.push(word);
    word = undefined;
    if (space === undefined) return /[;&|<>]/.test(piece) ? { words, cut: true } : undefined;
  }
  return { words: word === undefined ? words : [...words, word], cut: false };
}

const commandSchema = z.union([
  z.array(z.string()).transform((words) => ({ words, cut: false })),
  z
    .string()
    .transform(split)
    .pipe(z.custom<{ words: string[]; cut: boolean }>(Boolean, 'has an unclosed quote')),
]);

/** Returns the words of `command` or `entrypoint`, with the hidden values still hidden. */
export function wordsAt(
  keys: Keys,
  key: string,
  hidden: Hidden,
  notes: string[],
): readonly string[] | undefined {
  const written = keys.take(key, commandSchema);
  const line = keys.peek(key, z.unknown());
  // Compose splits a line after it has inserted the values, which may contain spaces or quotes.
  const revealed = typeof line === 'string' ? hidden.reveal(line) : undefined;
  const { words, cut } = (revealed === undefined ? undefined : split(revealed)) ?? written ?? {};
  if (cut === true)
    notes.push(
      `Compose runs the ${key} without a shell and ignores everything from the first ;, &, |, < or >. So does this draft.`,
    );
  if (words === written?.words) return words;

  const known = new Map(written?.words.map((word) => [hidden.reveal(word), word]));
  return words?.map(
    (word, at) => known.get(word) ?? hidden.hideValue(`${key.toUpperCase()}_${at + 1}`, word),
  );
}

/** Writes words as a shell line. `variableOf` returns the variable that holds a hidden value. */
export function shellLine(
  words: readonly (readonly (string | Reference)[])[],
  variableOf: (reference: Reference) => string,
): string {
  const written = (part: string | Reference): string =>
    typeof part === 'string' ? part && shellWord(part) : `"\${${variableOf(part)}}"`;
  return words.map((parts) => parts.map(written).join('') || "''").join(' ');
}
