// V8 keeps the text of every loaded module on the heap, so the build makes that text smaller.
import { Visitor, parseSync } from 'rolldown/utils';

/** One such character makes V8 store the whole module with two bytes per character. */
export const WIDE_CHARACTER = /[\u0100-\uffff]/g;

export const escaped = (character: string): string =>
  `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** A doc comment on lines of its own, or the compiler's indentation. */
const LAYOUT = /^ *\/\*\*(?:(?!\*\/)[^])*\*\/\n|^(?: {4})+/gm;

/** Removes the doc comments, which the type declarations keep, indents with tabs, and escapes wide characters. */
export function compact(code: string): string {
  const templates: { start: number; end: number }[] = [];
  const { program } = parseSync('module.mjs', code);
  new Visitor({ TemplateLiteral: (node) => void templates.push(node) }).visit(program);

  const kept = code.replaceAll(LAYOUT, (text, at: number) => {
    if (templates.some(({ start, end }) => start < at && at < end)) return text;
    return text.endsWith('\n') ? '' : '\t'.repeat(text.length / 4);
  });

  // An escape in a raw string would change its value.
  return kept.includes('String.raw') ? kept : kept.replaceAll(WIDE_CHARACTER, escaped);
}
