// Reads Markdown the way a Git host does, so that the same links work there and on the site.

const FENCED_BLOCK = /^(?<fence>`{3,})[^]*?^\k<fence>$/;
const CODE_SPAN = /(?<![\\`])(?<ticks>`+).+?\k<ticks>/;

/** The anchor of a heading. */
export const slugOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
    .replaceAll(' ', '-');

/** Replaces the matches of `pattern` that start outside code. */
export function replaceInProse(
  markdown: string,
  pattern: RegExp,
  replace: (match: string) => string,
): string {
  const codeOrMatch = new RegExp(
    `${FENCED_BLOCK.source}|${CODE_SPAN.source}|${pattern.source}`,
    'gm',
  );
  return markdown.replaceAll(codeOrMatch, (match) =>
    match.startsWith('`') ? match : replace(match),
  );
}
