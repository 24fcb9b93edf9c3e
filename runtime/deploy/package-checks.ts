/** Refuses a package that is incomplete, or that would serve what visitors must not read. */
import { existsSync } from 'node:fs';
import { basename, dirname, join, normalize } from 'node:path';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import type { SporeManifestSource } from '../../machines/workload/manifest.schema.ts';
import { FOLDER_PLACEHOLDER, SITE_PLACEHOLDER } from '../../machines/workload/placeholders.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import { accessRulesIn } from '../workload/htaccess.ts';
import { asksForPhpRouter } from '../workload/php-router.ts';
import { isInPackages, type Listing } from '../workload/spore/list-folder.ts';
import { headOf } from '../workload/spore/private-files.ts';
import { textIn } from '../workload/start/found.ts';
import { formatPaths } from './excluded-files.ts';

export interface ListedFolder {
  readonly folder: string;
  readonly listing: Listing;
}

const refusal = (message: string, hint: string): CodedError =>
  sporeError('MESH_ERR_SPORE_UNREADABLE', message, { hint });

/** Returns the pattern that matches only this path. */
const patternOf = (path: string): string =>
  `/${path.replaceAll(/[\\*?[]| $/g, String.raw`\$&`).replaceAll(/\p{Cc}/gu, '?')}`;

const addLines = (folder: string, lines: readonly string[]): string =>
  `add to ${join(folder, '.meshignore')}:${lines.map((line) => `\n  ${line}`).join('')}`;

const toExclude = (folder: string, paths: readonly string[]): string =>
  addLines(folder, paths.map(patternOf));

/** A name needs no leading slash, unless it would match a second path. */
function toInclude({ folder, listing }: ListedFolder, paths: readonly string[]): string {
  const all = [...listing.files.map(({ path }) => path), ...listing.byGitignore];
  const names = Map.groupBy(all, (path) => basename(path));
  const isUnique = (path: string): boolean => names.get(basename(path))?.length === 1;
  return addLines(
    folder,
    paths.map((path) => `!${patternOf(path).slice(isUnique(path) ? 1 : 0)}`),
  );
}

/**
 * In 0.6.0, a `.meshignore` turned `.gitignore` off, so a package may depend on ignored files.
 * `servingFiles` lists the files of the app's current package.
 */
export async function assertNothingDropped(
  listed: ListedFolder,
  servingFiles: () => Promise<readonly string[]>,
): Promise<void> {
  const { folder, listing } = listed;
  if (listing.byGitignore.length === 0 || !existsSync(join(folder, '.meshignore'))) return;
  const serving = new Set<string>();
  for (const file of await servingFiles())
    for (let path = file; path !== '.' && !serving.has(path); path = dirname(path))
      serving.add(path);

  const dropped = listing.byGitignore.filter((path) => serving.has(path.replace(/\/$/, '')));
  if (dropped.length === 0) return;
  throw refusal(
    `The running version has files that .gitignore excludes from the new one: ${formatPaths(dropped)}.`,
    `To drop a file, write its line without the "!". To keep deploying them, ${toInclude(listed, dropped)}`,
  );
}

export function assertFetched({ folder, listing }: ListedFolder): void {
  const kinds = [
    [listing.lfsPointers, 'These files are Git LFS pointers', 'lfs pull'],
    [listing.submodules, 'These submodules have no files', 'submodule update --init --recursive'],
  ] as const;
  for (const [paths, problem, command] of kinds)
    if (paths.length > 0)
      throw refusal(
        `${problem}: ${formatPaths(paths)}.`,
        `Fetch them with \`git -C ${shellWord(folder)} ${command}\`. To deploy without them, ${toExclude(folder, paths)}`,
      );
}

interface FileServer {
  /** `router` is PHP's server with the mesh's router, and `php` is that server without it. */
  readonly kind: 'static' | 'router' | 'php';
  /** The served folder, relative to the package, with a trailing slash. Empty for the whole package. */
  readonly root: string;
}

/** Recognizes the servers that send any file of a folder to whoever asks for it. */
function fileServerOf({ runtime }: SporeManifestSource, own: string): FileServer | undefined {
  const { command = '', args = [] } = runtime ?? {};
  const rootOf = (path = '.'): string =>
    normalize(`./${own}/${path.replace(FOLDER_PLACEHOLDER, '.')}/`).replace(/^\.\/$/, '');
  if (args.includes(SITE_PLACEHOLDER))
    return { kind: 'static', root: rootOf(args[args.indexOf(SITE_PLACEHOLDER) + 1]) };

  const [php] = /\bphp[\d.]* (?:[^;&|]* )?-S [^;&|]*/.exec([command, ...args].join(' ')) ?? [];
  if (php === undefined) return undefined;
  const root = rootOf(/ -t +["']?([^\s"']+)/.exec(php)?.[1]);
  return { kind: asksForPhpRouter(args) ? 'router' : 'php', root };
}

/** A PEM block with content, also inside a JSON string. A library may contain the first line alone. */
const PRIVATE_KEY =
  /-----BEGIN [A-Z ]{0,20}PRIVATE KEY(?: BLOCK)?-----(?:\s|\\[rn]){1,80}(?:[A-Za-z\d+/]{40}|Proc-Type|Version|Comment)|^PuTTY-User-Key-File/;
const KEY_STORE = /\.(?:p12|pfx|jks)$/i;
const ENV_FILE = /(?:\.env|(?:^|\/)\.env\.[^/]*)$/i;
/** A name such as `env.production` or `prod.env.bak`. It counts only if the file has variables. */
const MAYBE_ENV_FILE = /(?:^|[/.])env(?:\.[^/]*)?(?<!\.(?:[cm]?[jt]sx?|html?|md|map|php))$/i;
const VARIABLE = /^(?:export )?[A-Z][A-Z\d_]*=/m;
const ENV_TEMPLATE = /\b(?:example|sample|template|dist)\b[^/]*$/;
/** The first bytes of an environment texture of Babylon.js, whose name also ends in `.env`. */
const TEXTURE = '\u0086\u0016\u0087\u0096';
/** PHP's server runs a script instead of sending it, and the router hides dotfiles. */
const NOT_SENT = { static: /$^/, router: /\.php$|(?:^|\/)\.(?!well-known\/)/, php: /\.php$/ };

/** `own` is the app's folder within the package. */
export function assertNothingExposed(
  listed: ListedFolder,
  manifest: SporeManifestSource,
  own = '',
): void {
  const { folder, listing } = listed;
  const server = fileServerOf(manifest, own);
  if (server === undefined) return;
  const served = listing.files.map(({ path }) => path).filter((one) => one.startsWith(server.root));
  const isClosed = checkAccessRules(folder, served, server);

  const isSecret = (path: string): boolean => {
    const head = headOf(join(folder, path));
    const isEnvFile = ENV_FILE.test(path)
      ? !head.startsWith(TEXTURE)
      : MAYBE_ENV_FILE.test(path) && VARIABLE.test(head);
    return (
      (isEnvFile && !ENV_TEMPLATE.test(path)) || KEY_STORE.test(path) || PRIVATE_KEY.test(head)
    );
  };
  const secrets = served
    .filter((path) => !NOT_SENT[server.kind].test(path) && !isInPackages(path))
    .filter((path) => !listing.included.has(path) && !isClosed(path))
    .filter(isSecret);
  if (secrets.length === 0) return;
  throw refusal(
    `The site's files include private keys or env files: ${formatPaths(secrets)}.`,
    `To publish a file, write its line with a "!" in front, as in !${patternOf(secrets[0] ?? '').slice(1)}. To leave them out, ${toExclude(folder, secrets)}`,
  );
}

/** Throws for an access rule that nothing would enforce. Returns a test for the paths that the router denies. */
function checkAccessRules(folder: string, served: readonly string[], { kind }: FileServer) {
  const files = served
    .filter((path) => basename(path) === '.htaccess')
    .map((path) => ({ path, ...accessRulesIn(textIn(folder, path)) }));
  const nearestFirst = files
    .filter(({ deniesAll, grantsAll }) => kind === 'router' && (deniesAll || grantsAll))
    .toSorted((a, b) => b.path.length - a.path.length);
  const isClosed = (path: string): boolean =>
    nearestFirst.find((one) => path.startsWith(one.path.replace(/[^/]+$/, '')))?.deniesAll === true;

  for (const { path, ofFolder, first, sectionFor } of files) {
    // Templates for static sites come with rules for file types that the site does not have.
    const below = () =>
      served
        .filter((one) => one.startsWith(path.replace(/[^/]+$/, '')) && !/(?:^|\/)\./.test(one))
        .map((one) => basename(one));
    const rule = kind === 'static' ? (ofFolder ?? sectionFor(below())) : first;
    if (rule === undefined || isClosed(path)) continue;
    const server = kind === 'static' ? 'The static file server' : "PHP's built-in server";
    throw refusal(
      `${server} cannot enforce this rule in ${plainText(path)}: ${plainText(rule)}`,
      `Move the files that it protects out of the served folder, or start Apache from a Procfile. If visitors may read what remains, ${toExclude(folder, [path])}`,
    );
  }
  return isClosed;
}
