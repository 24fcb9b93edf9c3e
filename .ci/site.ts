// Builds the documentation site in .ci/site/dist/html, checks its links, and serves it on 127.0.0.1:
// `npm run docs`. With `-- --build`, it exits instead of serving.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { parseArgs } from 'node:util';
import { ROOT, writeJson } from './manifest.ts';
import { deadLinksIn } from './site/dead-links.ts';
import { collectSite } from './site/pages.ts';

const SITE = join(ROOT, '.ci/site');
const PAGES = join(SITE, 'dist/pages');
const HTML = join(SITE, 'dist/html');
/** This file is served as it is, because bundling Mermaid takes longer than building the pages. */
const MERMAID = join(ROOT, 'node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js');

const { values: flags } = parseArgs({ options: { build: { type: 'boolean' } } });

function run(program: string, ...args: string[]): void {
  const { status } = spawnSync(process.execPath, [program, ...args], {
    cwd: SITE,
    stdio: 'inherit',
  });
  if (status !== 0) process.exit(1);
}

function writePages(): void {
  const { files, sidebar } = collectSite(ROOT);
  rmSync(join(SITE, 'dist'), { recursive: true, force: true });
  for (const [path, content] of files) {
    mkdirSync(dirname(join(PAGES, path)), { recursive: true });
    writeFileSync(join(PAGES, path), content);
  }

  writeJson(join(SITE, 'dist/sidebar.json'), sidebar);
  cpSync(MERMAID, join(PAGES, 'public/mermaid.js'));
}

writePages();
// `npm test` cannot check the theme's types, because it does not install VitePress.
run(join(ROOT, 'node_modules/typescript/bin/tsc'), '--checkers', '1');
run('node_modules/vitepress/bin/vitepress.js', 'build');

const deadLinks = deadLinksIn(HTML);
for (const link of deadLinks) console.error(`docs: dead link in ${link}`);
if (deadLinks.length > 0) process.exit(1);
console.error(`docs: the site is in ${relative(ROOT, HTML)}, and has no dead links.`);

if (!flags.build) {
  // VitePress's own preview server listens on every interface.
  const { preview } = await import('vite');
  const server = await preview({
    configFile: false,
    appType: 'mpa',
    build: { outDir: HTML },
    preview: { host: '127.0.0.1' },
  });
  console.log(`Open ${server.resolvedUrls?.local[0]} to read the manual. Ctrl-C stops the server.`);
}
