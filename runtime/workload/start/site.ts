/**
 * Detects which folder of a project to serve as static files, preferring build output to sources.
 */
import { dirname } from 'node:path';
import {
  FOLDER_PLACEHOLDER as DIR,
  SITE_PLACEHOLDER,
} from '../../../machines/workload/placeholders.ts';
import { packageIn, scriptOf } from '../workspace.ts';
import { has, matches, notBuilt, textIn, type Found } from './found.ts';
import { checkInstalled, nodeBuildOf } from './packages.ts';

/** Build output folders, the most common first. */
const BUILT = [
  'dist',
  'build',
  'out',
  '_site',
  '.output/public',
  '{dist,build}/client',
  '.vitepress/dist',
  '*/.vitepress/dist',
];
/** Angular names its output folder after the project. */
const BUILT_BY_ANGULAR = ['dist/*/browser', 'dist/*'];
const AS_WRITTEN = ['.', 'public', 'docs', 'www', 'public_html'];

/** Static site generators: the identifying file, the output folder and the build command. */
const GENERATORS = [
  ['{hugo.{toml,yaml,json},archetypes}', 'public', 'hugo'],
  ['mkdocs.{yml,yaml}', 'site', 'mkdocs build'],
  ['conf.py', '_build/html', 'sphinx-build . _build/html'],
  ['source/conf.py', 'build/html', 'sphinx-build source build/html'],
  ['book.toml', 'book', 'mdbook build'],
  ['gatsby-config.*', 'public', 'npx gatsby build'],
  ['{_config.yml,_config.toml}', '_site', 'jekyll build'],
] as const;

const generatorOf = (folder: string) =>
  GENERATORS.find(([file]) => matches(folder, file).length > 0);

/** Matches a page that has template placeholders or loads sources that browsers cannot run. */
const SOURCE = /^---\n|%PUBLIC_URL%|<%= BASE_URL|<script[^<>]+src=["'][^"':]*\.(?:tsx?|jsx)["']/;
/** Matches a page that is a source file if the project has a build step. */
const MAYBE_SOURCE = /<script[^<>]+src=["'][./]*src\//;

function firstSite(folder: string, roots: readonly string[]): string | undefined {
  const [page] = matches(folder, ...roots.map((root) => `${root}/index.{html,htm}`));
  return page === undefined ? undefined : dirname(page);
}

function served(root: string): Found {
  const only = root === '.' ? '' : root;
  const args = [SITE_PLACEHOLDER, only === '' ? DIR : `${DIR}/${only}`];
  return {
    from: `static files in ${only || 'the folder'}`,
    runtime: { command: 'node', args },
    only,
  };
}

export function builtSite(folder: string): Found | undefined {
  const own = generatorOf(folder)?.[1];
  const ofAngular = has(folder, 'angular.json') ? BUILT_BY_ANGULAR : [];
  const root = firstSite(folder, [...(own === undefined ? [] : [own]), ...BUILT, ...ofAngular]);
  return root === undefined ? undefined : served(root);
}

/** Returns the command that builds the site, or undefined if there is none. */
export function siteBuildOf(folder: string): string | undefined {
  if (scriptOf(packageIn(folder), 'build') !== undefined) return nodeBuildOf(folder);
  const command = generatorOf(folder)?.[2];
  return command?.startsWith('jekyll') && has(folder, 'Gemfile')
    ? `bundle exec ${command}`
    : command;
}

/** Throws MESH_ERR_SPORE_UNREADABLE if the index page is the source of a site that is not built. */
export function fromSite(folder: string): Found | undefined {
  const build = siteBuildOf(folder);
  const root = firstSite(folder, AS_WRITTEN);
  const built =
    build !== undefined || !['.', 'public'].includes(root ?? '') ? builtSite(folder) : undefined;
  if (built !== undefined || root === undefined) return built;
  const page = textIn(folder, `${root}/index.html`);
  const isBundled = /\b(?:vite|parcel) build\b/.test(scriptOf(packageIn(folder), 'build') ?? '');
  const isSource = build !== undefined && (MAYBE_SOURCE.test(page) || (isBundled && root === '.'));
  if (isSource || SOURCE.test(page))
    throw notBuilt(folder, 'its site', build ?? nodeBuildOf(folder));
  // The page may load files from node_modules.
  if (root === '.') checkInstalled(folder, 'node');
  return served(root);
}
