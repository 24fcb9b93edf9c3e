/** Reads how a user's project resolves imports. It runs none of the project's configuration files. */
import { existsSync, readFileSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { parseEnv } from 'node:util';
import { createJiti, type Jiti } from 'jiti';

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

const resolvers = new Map<string, Jiti[]>();

/** One resolver for each tsconfig, because Vite's templates keep `paths` in a second one. */
function resolversFor(importer: string): Jiti[] {
  const folder = folderWith(importer, 'tsconfig.json', 'jsconfig.json') ?? dirname(importer);
  const cached = resolvers.get(folder);
  if (cached) return cached;

  const configs = filesIn(folder, /^[jt]sconfig(\..+)?\.json$/).sort((a, b) => a.length - b.length);
  const created = [...configs, false].flatMap((tsconfigPaths) => {
    try {
      return [createJiti(importer, { tsconfigPaths, fsCache: false, extensions: EXTENSIONS })];
    } catch {
      // It may extend a file that a build generates. An import that needs it fails by name.
      return [];
    }
  });
  resolvers.set(folder, created);
  return created;
}

function resolveBundlerAlias(specifier: string, importer: string): string | undefined {
  const root = folderWith(importer, 'package.json') ?? dirname(importer);
  const aliases = filesIn(root, /^(vite|vitest|webpack|svelte|astro)\.config\.\w+$/)
    .flatMap((path) =>
      readFileSync(path, 'utf8')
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
  const relative = specifier.startsWith('.') && sourceAt(resolve(dirname(importer), specifier));
  if (relative) return realpathSync(relative);

  const options = { parentURL: pathToFileURL(importer).href, try: true } as const;
  // TypeScript imports `a.ts` as `a.js`.
  const spellings = new Set([specifier, specifier.replace(/\.m?jsx?$/, '')]);
  const url = resolversFor(importer)
    .values()
    .flatMap((jiti) => spellings.values().map((name) => jiti.esmResolve(name, options)))
    .find(Boolean);
  const path = url
    ? fileURLToPath(url)
    : (resolveBundlerAlias(specifier, importer) ?? resolveUnbuilt(specifier, importer));
  return path && realpathSync(path);
}

/** The environment that Vite's development server gives to a file. Only public variables come from `.env` files. */
export function viteEnvironment(path: string): object {
  const root = folderWith(path, 'package.json') ?? dirname(path);
  const variables = ENV_FILES.map((name) => join(root, name))
    .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile())
    .flatMap((file) => Object.entries(parseEnv(readFileSync(file, 'utf8'))))
    .filter(([name]) => /^(VITE|PUBLIC)_/.test(name));
  const mode = { MODE: 'development', DEV: true, PROD: false, SSR: false, BASE_URL: '/' };
  return { ...Object.fromEntries(variables), ...process.env, ...mode };
}
