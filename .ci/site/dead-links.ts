// Checks the links of the built site. VitePress's own check ignores anchors and the sidebar.
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const ORIGIN = 'http://site.invalid';
const ID = /<\w[^<>]* id="([^"]+)"/g;
const TARGET = /<(\w+)[^<>]* (?:href|src)="([^"]+)"/g;

/** Returns `PAGE: TARGET` for each missing file or anchor, and for each resource on another host. */
export function deadLinksIn(folder: string): string[] {
  const pages = globSync('**/*.html', { cwd: folder }).map((path) => ({
    path,
    html: readFileSync(join(folder, path), 'utf8'),
  }));
  const anchors = new Set(
    pages.flatMap(({ path, html }) => [...html.matchAll(ID)].map(([, id]) => `/${path}#${id}`)),
  );

  function isAlive(tag: string, url: URL): boolean {
    if (url.origin !== ORIGIN) return tag === 'a' || url.protocol === 'data:';
    const file = decodeURI(url.pathname).replace(/\/$/, '/index.html');
    return url.hash ? anchors.has(file + decodeURI(url.hash)) : existsSync(join(folder, file));
  }

  return pages.flatMap(({ path, html }) =>
    [...html.matchAll(TARGET)]
      .filter(([, tag = '', target = '']) => !isAlive(tag, new URL(target, `${ORIGIN}/${path}`)))
      .map(([, , target]) => `${path}: ${target}`),
  );
}
