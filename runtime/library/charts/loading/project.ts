/** Reads how a user's project resolves imports. It runs none of the project's configuration files. */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseEnv } from 'node:util';
import { createJiti } from 'jiti';
import { jsonIn } from '../../../../machines/kernel/json.ts';
import { plainJson, readSavedText } from '../../../system/saved-text.ts';

const EXTENSIONS = ['.ts', '.tsx', '.mts', '.js', '.jsx', '.mjs', '.json'];
const ENV_FILES = ['.env', '.env.local', '.env.development', '.env.development.local'];
/** `'@': resolve(__dirname, 'src')` or `find: '@', replacement: '/src'`. */
const ALIAS =
  /([@~#$\w/-]+)['"]?(?:, *\s*replacement)?:(?! *['"][^'"]*['"],\s*replacement)[^'"{[\n]*['"]([^'"]+)['"]/g;

/** The closest folder above `path` that contains one of `names`. */
export function folderWith(path: string, ...names: string[]): string | undefined {
  const folder = dirname(path);
  if (names.some((name) => existsSync(join(folder, name)))) return folder;
  return folder === path ? undefined : folderWith(folder, ...names);
}

const filesIn = (folder: string, pattern: RegExp): string[] =>
  readdirSync(folder)
    .filter((name) => pattern.test(name))
    .map((name) => join(folder, name));

function sourceAt(path: string): string | undefined {
  const stems = [path, path.replace(/\.m?jsx?$/, ''), join(path, 'index')];
  return [path, ...stems.flatMap((stem) => EXTENSIONS.map((extension) => stem + extension))].find(
    (candidate) => existsSync(candidate) && statSync(candidate).isFile(),
  );
}

/** Resolves as Node does, but also without an extension. */
function resolvePackage(specifier: string, importer: string): string | undefined {
  const jiti = createJiti(importer, { fsCache: false, extensions: EXTENSIONS });
  const url = jiti.esmResolve(specifier, { try: true });
  return url && fileURLToPath(url);
}

/** These files belong to other tools, so their encoding must not stop a command. */
const readConfig = (path: string): string => readSavedText(path, { isLenient: true });

interface PathOptions {
  readonly baseUrl?: string;
  readonly paths?: Readonly<Record<string, readonly string[]>>;
  /** The folder of the file that declares `paths`. */
  readonly folder?: string;
}

function readTsconfig(path: string, visited: readonly string[] = []): PathOptions {
  const text = plainJson(readConfig(path));
  const { extends: bases = [], compilerOptions: { baseUrl, paths } = {} as PathOptions } = Object(
    jsonIn(text),
  );
  const folder = dirname(path);

  // A missing base may be one that a build generates. An import that needs it fails by name.
  const inherited = [bases]
    .flat()
    .flatMap((base: string) => resolvePackage(base, path) ?? [])
    .filter((base) => !visited.includes(base))
    .map((base) => readTsconfig(base, [...visited, path]));
  return Object.assign(
    {},
    ...inherited,
    baseUrl && { baseUrl: resolve(folder, baseUrl) },
    paths && { paths, folder },
  );
}

/** Tries every tsconfig of the importer's folder, because Vite's templates keep `paths` in a second one. */
function* tsconfigCandidates(specifier: string, importer: string): Generator<string> {
  const root = folderWith(importer, 'tsconfig.json', 'jsconfig.json') ?? dirname(importer);
  const configs = filesIn(root, /^[jt]sconfig(\..+)?\.json$/).sort((a, b) => a.length - b.length);

  for (const config of configs) {
    const { baseUrl, paths = {}, folder = root } = readTsconfig(config);
    for (const pattern of Object.keys(paths).sort((a, b) => b.length - a.length)) {
      const [prefix = '', suffix] = pattern.split('*');
      const matches =
        suffix === undefined
          ? specifier === prefix
          : specifier.startsWith(prefix) && specifier.endsWith(suffix);
      if (!matches) continue;

      const rest = specifier.slice(prefix.length, specifier.length - (suffix ?? '').length);
      for (const target of paths[pattern] ?? [])
        if (!/\.d\.ts$|node_modules/.test(target))
          yield resolve(baseUrl ?? folder, target.split('*').join(rest));
    }
    if (baseUrl) yield resolve(baseUrl, specifier);
  }
}

function resolveBundlerAlias(specifier: string, importer: string): string | undefined {
  const root = folderWith(importer, 'package.json') ?? dirname(importer);
  const aliases = filesIn(root, /^(vite|vitest|webpack|svelte|astro)\.config\.\w+$/)
    .flatMap((path) =>
      readConfig(path)
        .split(/\balias\b/)
        .slice(1),
    )
    .flatMap((text) => [...text.matchAll(ALIAS)].map((match) => match.slice(1)));

  return [...aliases, ['$lib', 'src/lib']]
    .filter(([name]) => `${specifier}/`.startsWith(`${name}/`))
    .map(([name = '', folder = '']) => sourceAt(join(root, folder, specifier.slice(name.length))))
    .find(Boolean);
}

/** Finds the sources of a workspace package that has not been built. */
function resolveUnbuilt(specifier: string, importer: string): string | undefined {
  const [, name = '', subpath = ''] =
    /^((?:@[^/]+\/)?[^/]+)(?:\/dist\b)?(.*)/.exec(specifier) ?? [];
  const folder = folderWith(importer, join('node_modules', name));
  return folder && sourceAt(join(folder, 'node_modules', name, 'src', subpath));
}

/** Returns the real path of the file that `importer` means by `specifier`, if there is one. */
export function resolveImport(specifier: string, importer: string): string | undefined {
  const candidates = /^\.\.?(\/|$)/.test(specifier)
    ? [resolve(dirname(importer), specifier)].values()
    : tsconfigCandidates(specifier, importer);
  const path =
    candidates.map(sourceAt).find(Boolean) ??
    resolvePackage(specifier, importer) ??
    resolveBundlerAlias(specifier, importer) ??
    resolveUnbuilt(specifier, importer);
  return path && realpathSync(path);
}

/** The major version of the XState that is installed for `path`, or else of the one that its package asks for. */
export function xstateMajor(path: string): string | undefined {
  const manifest = 'node_modules/xstate/package.json';
  const [installed, own] = [folderWith(path, manifest), folderWith(path, 'package.json')];
  if (installed) return /"version": *"(\d+)/.exec(readConfig(join(installed, manifest)))?.[1];
  return own && /"xstate": *"[~^=]?(\d+)/.exec(readConfig(join(own, 'package.json')))?.[1];
}

/** The environment that Vite's development server gives to a file. Only public variables come from `.env` files. */
export function viteEnvironment(path: string): object {
  const root = folderWith(path, 'package.json') ?? dirname(path);
  const variables = ENV_FILES.map((name) => join(root, name))
    .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile())
    .flatMap((file) => Object.entries(parseEnv(readConfig(file))))
    .filter(([name]) => /^(VITE|PUBLIC)_/.test(name));
  const mode = { MODE: 'development', DEV: true, PROD: false, SSR: false, BASE_URL: '/' };
  return { ...Object.fromEntries(variables), ...process.env, ...mode };
}
