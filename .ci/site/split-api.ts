// Splits the generated page of an entry point into an index of its names and several short pages.
import { basename } from 'node:path';
import { replaceInProse, slugOf } from './markdown.ts';

/** About twenty declarations, which a phone lays out without a delay. */
const PAGE_CHARACTERS_MAX = 30_000;

export interface ApiPart {
  readonly path: string;
  readonly title: string;
  readonly markdown: string;
  readonly anchors: readonly string[];
}

/** Moves TypeDoc's anchors into their headings. Headings without one, such as "Returns", become labels. */
const pinAnchors = (markdown: string): string =>
  markdown
    .replaceAll(/^<a id="(.+)"><\/a>\n\n(#+ .*)/gm, '$2 %{#$1}%')
    .replaceAll(/^#{4,} (?!.*%$)(.*)/gm, '**$1**');

function headingOf(section = ''): { name: string; anchor: string } {
  const [, name = '', anchor = ''] = /^#+ (.*?)(?: %\{#(.*)\}%)?$/m.exec(section) ?? [];
  return { name, anchor };
}

function groupIntoPages(declarations: readonly string[]): string[][] {
  const pages: string[][] = [];
  for (const declaration of declarations) {
    const page = pages.at(-1);
    if (page && page.join('').length + declaration.length <= PAGE_CHARACTERS_MAX)
      page.push(declaration);
    else pages.push([declaration]);
  }
  return pages;
}

function partsOf(path: string, kind: string, declarations: readonly string[]): ApiPart[] {
  const pages = groupIntoPages(declarations);
  return pages.map((page, index) => {
    const range = [page[0], page.at(-1)].map((text) =>
      headingOf(text).name.replaceAll(/\W/g, '').slice(0, 3),
    );
    const title = pages.length === 1 ? kind : `${kind}: ${range.join(' to ')}`;
    const body = replaceInProse(page.join(''), /^#(?=##)|^\*\*\*$/, () => '');

    return {
      path: path.replace(/\.md$/, `/${slugOf(kind)}-${index + 1}.md`),
      title,
      markdown: `# ${title} (${basename(path, '.md')})\n\n${body}`,
      anchors: body.match(/(?<=%\{#|<a id=")[^}"]+/g) ?? [],
    };
  });
}

/** The links in the result are still relative to `path`. */
export function splitApi(path: string, markdown: string): { index: string; parts: ApiPart[] } {
  const [introduction = '', ...sections] = pinAnchors(markdown).split(/^(?=## )/m);
  const index = [introduction];
  const parts: ApiPart[] = [];

  for (const section of sections) {
    const [heading = '', ...declarations] = section.split(/^(?=### )/m);
    const links = declarations.map(headingOf).map(({ name, anchor }) => `- [${name}](#${anchor})`);
    index.push(heading, '<div class="names">', links.join('\n'), '</div>');
    parts.push(...partsOf(path, headingOf(heading).name, declarations));
  }
  return { index: index.join('\n\n'), parts };
}
