// Collects the site's pages: the README, the manual, and every file of the repository that they link to. A linked
// source file becomes a page too, so the site needs no Git host.
import { existsSync, globSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { basename, dirname, extname, join } from 'node:path';
import { replaceInProse } from './markdown.ts';
import { splitApi, type ApiPart } from './split-api.ts';

interface SidebarItem {
  readonly text: string;
  readonly link?: string;
  readonly collapsed?: boolean;
  readonly items?: readonly SidebarItem[];
}
type Api = ReadonlyMap<string, { readonly parts: readonly ApiPart[] }>;

const RELATIVE_LINK = /(?<=[^\\]\]\()(?!\w+:)[^)\s]+/;
const IMAGE = /\.(webp|png|jpg|svg)$/;
const HIGHLIGHTED = /\.(tsx?|m?js|json|html|css)$/;
/** The documents cite many specs as evidence. They are served as text files, which cost no build time. */
const PLAIN_TEXT = /^specs\/(?!examples\/).*\.(ts|tsv)$/;
/** Tells a browser that a text file is UTF-8, whatever the server says. */
const BYTE_ORDER_MARK = '\uFEFF';

/** VitePress skips hidden folders, and takes a link to a name such as `a.ts` for a download. */
function pageOf(path: string): string {
  if (IMAGE.test(path)) return path;
  if (PLAIN_TEXT.test(path)) return `source/${path}.txt`;
  const visible = path.replace(/^\./, '');
  if (path.endsWith('.md')) return visible.replace(/README\.md$/, 'index.md');
  return `source/${visible.replaceAll('.', '-')}.md`;
}

/** Shows a document as it is, a folder as a list of its files, and any other file as a code block. */
function markdownOf(root: string, path: string): string {
  const file = join(root, path);
  if (path.endsWith('.md')) return readFileSync(file, 'utf8');

  const head = `---\naside: false\nprev: false\nnext: false\n---\n\n# ${basename(path)}\n\nThis is \`${path}\` in the repository.\n\n`;
  if (statSync(file).isDirectory()) {
    // Only names are shown, because a folder can hold a user's untracked files.
    return (
      head +
      readdirSync(file)
        .map((name) => `- \`${name}\`\n`)
        .join('')
    );
  }

  const fence = '`'.repeat(8);
  const language = HIGHLIGHTED.test(path) ? extname(path).slice(1) : 'text';
  return `${head}${fence}${language}\n${readFileSync(file, 'utf8').trimEnd()}\n${fence}\n`;
}

/** Each row of the README's table of contents is a group. */
function sidebarOf(readme: string, api: Api): SidebarItem[] {
  const item = (text: string, path: string) => ({ text, link: `/${pageOf(path)}` });
  const [, contents = ''] = readme.split('\n## Manual\n');
  const manual = [...contents.matchAll(/^\| ([^|]+) \| (\[.*) \|$/gm)].map(
    ([, text = '', links = '']) => ({
      text,
      collapsed: text !== 'Tutorials',
      items: [...links.matchAll(/\[(.+?)\]\((.+?)\)/g)].map(([, title = '', path = '']) =>
        item(title, path),
      ),
    }),
  );

  const entryPoints = [...api].map(([path, { parts }]) => ({
    ...item(basename(path, '.md'), path),
    collapsed: true,
    items: parts.map((part) => item(part.title, part.path)),
  }));
  return [
    item('Introduction', 'README.md'),
    ...manual,
    { text: 'API reference', collapsed: true, items: entryPoints },
  ];
}

/** Returns the input of VitePress. Throws if a link leads to no file of the repository. */
export function collectSite(root: string) {
  const paths = new Set(['README.md', ...globSync('docs/**/*.md', { cwd: root }).toSorted()]);
  const api = new Map(
    [...paths]
      .filter((path) => /^docs\/api\/(?!README)/.test(path))
      .map((path) => [path, splitApi(path, markdownOf(root, path))]),
  );

  /** Adds a link's file to the site, and returns its address there. */
  function follow(from: string, target: string): string {
    const [name, anchor = ''] = target.split('#');
    let path = name ? join(dirname(from), name, '.') : from;
    if (path.startsWith('..') || !existsSync(join(root, path)))
      throw new Error(`Dead link in ${from}: ${target}`);
    if (existsSync(join(root, path, 'README.md'))) path = join(path, 'README.md');
    paths.add(path);

    const part = api.get(path)?.parts.find(({ anchors }) => anchors.includes(anchor));
    return `/${part?.path ?? pageOf(path)}${anchor && `#${anchor}`}`;
  }

  // The loop also visits the paths that `follow` adds.
  const files = new Map<string, string | Buffer>();
  for (const path of paths) {
    const relink = (markdown: string) =>
      replaceInProse(markdown, RELATIVE_LINK, (target) => follow(path, target));
    if (IMAGE.test(path)) files.set(`public/${path}`, readFileSync(join(root, path)));
    else if (PLAIN_TEXT.test(path))
      files.set(`public/${pageOf(path)}`, BYTE_ORDER_MARK + readFileSync(join(root, path), 'utf8'));
    else files.set(pageOf(path), relink(api.get(path)?.index ?? markdownOf(root, path)));
    for (const part of api.get(path)?.parts ?? []) files.set(part.path, relink(part.markdown));
  }
  return { files, sidebar: sidebarOf(markdownOf(root, 'README.md'), api) };
}
