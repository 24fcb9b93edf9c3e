// Configures VitePress for the pages that `.ci/site.ts` has written to dist/pages.
import { readFileSync } from 'node:fs';
import { defineConfig, type MarkdownRenderer } from 'vitepress';
import { slugOf } from '../markdown.ts';

/** Draws Mermaid blocks, and shows the name of the file that a block belongs in. */
function renderBlocks({ renderer: { rules }, utils }: MarkdownRenderer): void {
  const renderCode = rules.fence!;
  rules.fence = (tokens, index, ...rest) => {
    const token = tokens[index]!;
    // Options such as `norun="…"` are for the specs.
    const [language = '', file] = token.info
      .replaceAll(/[\w-]+=("[^"]*"|\S+)/g, '')
      .trim()
      .split(/\s+/);
    if (language === 'mermaid') return `<Diagram source="${utils.escapeHtml(token.content)}" />`;

    token.info = language;
    const caption = file ? `<p class="file-name">${utils.escapeHtml(file)}</p>` : '';
    return caption + renderCode(tokens, index, ...rest);
  };

  // Without `v-pre`, Vue would evaluate `{{address:APP}}`.
  rules.code_inline = (tokens, index) =>
    `<code v-pre>${utils.escapeHtml(tokens[index]!.content)}</code>`;
}

/** The search covers the pages for users. Of the API reference, it covers the declared names. */
function searchedText(path: string, markdown: string): string {
  if (/^docs\/api\/\w+\/(?!references)/.test(path))
    return markdown
      .match(/^##? .*/gm)!
      .map((heading) => `${heading}\n\nAPI\n\n`)
      .join('');
  return /^(docs\/(?!api\/)|specs\/examples\/|index|SECURITY|CHANGELOG)/.test(path) ? markdown : '';
}

export default defineConfig({
  title: 'Mycelium Mesh',
  description: 'An actor runtime for XState with OTP-style supervision.',
  srcDir: 'dist/pages',
  outDir: 'dist/html',
  cacheDir: 'dist/cache',
  metaChunk: true,
  // `dead-links.ts` checks them, with their anchors.
  ignoreDeadLinks: true,
  head: [
    [
      'meta',
      {
        'http-equiv': 'Content-Security-Policy',
        content: "default-src 'self' 'unsafe-inline' data:",
      },
    ],
    ['link', { rel: 'icon', href: 'data:,' }],
  ],
  markdown: {
    anchor: { slugify: slugOf },
    // The default delimiters are plain braces, which the manual uses as text.
    attrs: { leftDelimiter: '%{', rightDelimiter: '}%' },
    config: renderBlocks,
  },
  // The search index is large, but loads only when the search opens.
  vite: { build: { chunkSizeWarningLimit: 2_000, reportCompressedSize: false } },
  themeConfig: {
    nav: [
      { text: 'Actors', link: '/docs/first-actor' },
      { text: 'Deploy', link: '/docs/first-app' },
      { text: 'API', link: '/docs/api/actors', activeMatch: '/docs/api/' },
      { text: 'Changelog', link: '/CHANGELOG' },
    ],
    sidebar: JSON.parse(readFileSync('dist/sidebar.json', 'utf8')),
    search: {
      provider: 'local',
      options: {
        miniSearch: { searchOptions: { combineWith: 'AND' } },
        _render: (markdown, env, renderer) =>
          renderer.render(searchedText(env.relativePath, markdown), env),
      },
    },
  },
});
