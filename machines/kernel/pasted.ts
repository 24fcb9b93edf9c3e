/**
 * Artefacts of pasting from chats, web pages and word processors, which parsers report only as
 * invalid syntax.
 */
const TRACES: readonly (readonly [RegExp, string])[] = [
  [/^\s*```/, 'a Markdown code fence, which must be removed'],
  [/[\u00A0\u202F]/, 'a no-break space in place of a space'],
  [/[\u200B-\u200F\u2060\uFEFF]/, 'an invisible character'],
  [/[“”„‘’]/, 'curly quotes in place of straight ones'],
];

/**
 * Returns a suffix for a parse error on `line` (1-based), such as `; the line has …`, or an empty
 * string.
 */
export function pasteHintFor(text: string, line: number): string {
  const written = text.split('\n', line)[line - 1] ?? '';
  const found = TRACES.find(([trace]) => trace.test(written));
  return found === undefined ? '' : `; the line has ${found[1]}`;
}
