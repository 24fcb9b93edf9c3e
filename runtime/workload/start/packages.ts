/** Detects a folder's package manager and whether its packages are installed. */
import { readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { FOLDER_PLACEHOLDER as DIR } from '../../../machines/workload/placeholders.ts';
import { packageIn, scriptOf, workspaceRoot, yamlIn } from '../workspace.ts';
import { cannotStart, has, inFolder, matches, textIn } from './found.ts';

export type Language = 'node' | 'python' | 'ruby' | 'php';

/** Dependencies that a folder declares but has not installed. */
export interface Missing {
  /** Such as `packages of uv.lock`. */
  readonly what: string;
  /** The command that installs them in the folder. */
  readonly install: string;
  /** True if the file may be only for tooling, so the program may run without the packages. */
  readonly isDoubtful?: boolean;
}

const LOCK_FILES = [
  ['npm', ['package-lock.json', 'npm-shrinkwrap.json']],
  ['pnpm', ['pnpm-lock.yaml']],
  ['yarn', ['yarn.lock']],
  ['bun', ['bun.lock', 'bun.lockb']],
] as const;

export type NodeTool = (typeof LOCK_FILES)[number][0];

const isNamedIn = (root: string, tool: NodeTool): boolean =>
  String(packageIn(root).packageManager).startsWith(`${tool}@`) ||
  has(root, `${tool}-workspace.yaml`);

/**
 * Returns the tool whose lock file is present. If there are several, prefers the one that the
 * project specifies.
 */
export function lockedToolOf(root: string): NodeTool | undefined {
  const tools = LOCK_FILES.filter(([, files]) => has(root, ...files)).map(([tool]) => tool);
  return tools.find((tool) => isNamedIn(root, tool)) ?? tools[0];
}

export function nodeToolOf(folder: string): NodeTool {
  const root = workspaceRoot(folder) ?? folder;
  return lockedToolOf(root) ?? LOCK_FILES.find(([tool]) => isNamedIn(root, tool))?.[0] ?? 'npm';
}

const hasNodePackages = (folder: string): boolean =>
  [folder, workspaceRoot(folder) ?? folder].some((one) => has(one, 'node_modules', PNP));

/** Returns the command that runs the `build` script, installing packages first if needed. */
export function nodeBuildOf(folder: string): string {
  const tool = nodeToolOf(folder);
  return `${hasNodePackages(folder) ? '' : `${tool} install && `}${tool} run build`;
}

function missingOfNode(
  folder: string,
  listed = packageIn(folder).dependencies,
): Missing | undefined {
  const isListed = Object.keys(listed ?? {}).length > 0;
  if (!isListed || hasNodePackages(folder)) return undefined;
  const isBuilt = scriptOf(packageIn(folder), 'build') !== undefined;
  const install = isBuilt ? nodeBuildOf(folder) : `${nodeToolOf(folder)} install`;
  return { what: 'packages of package.json', install };
}

const PIP = 'python3 -m venv .venv && .venv/bin/pip install';

/** Python dependency files, their install commands, and whether they may be only for tooling. */
const PYTHON_LISTS = [
  ['uv.lock', 'uv sync --no-dev', false],
  ['poetry.lock', 'env POETRY_VIRTUALENVS_IN_PROJECT=true poetry install --only main', false],
  ['requirements.txt', `${PIP} -r requirements.txt`, false],
  ['Pipfile', 'env PIPENV_VENV_IN_PROJECT=1 pipenv install', true],
  ['pdm.lock', 'pdm install --prod', true],
  ['pyproject.toml', `${PIP} .`, true],
] as const;

function missingOfPython(folder: string): Missing | undefined {
  const [name, install, isDoubtful] = PYTHON_LISTS.find(([file]) => has(folder, file)) ?? [];
  if (name === undefined || sitePackagesOf(folder) !== undefined) return undefined;
  const listed =
    name === 'pyproject.toml' ? /dependencies(?:\]| *= *\[\s*[^\s\]])/ : /^[ \t]*[^#\s]/m;
  if (!name.endsWith('.lock') && !listed.test(textIn(folder, name))) return undefined;
  return { what: `packages of ${name}`, install, isDoubtful };
}

/** Returns the site-packages path of a virtual environment in the folder. */
export function sitePackagesOf(folder: string): string | undefined {
  for (const name of ['.venv', 'venv']) {
    if (!has(folder, `${name}/lib`)) continue;
    const version = readdirSync(join(folder, name, 'lib')).find((one) => one.startsWith('python3'));
    if (version !== undefined) return `${name}/lib/${version}/site-packages`;
  }
  return undefined;
}

export const GEMS = 'vendor/bundle';

const missingOfRuby = (folder: string): Missing | undefined =>
  has(folder, 'Gemfile') && !has(folder, GEMS)
    ? { what: 'gems of the Gemfile', install: `env BUNDLE_PATH=${GEMS} bundle install` }
    : undefined;

function missingOfPhp(folder: string): Missing | undefined {
  const name = ['composer.lock', 'composer.json'].find((one) => has(folder, one));
  if (name === undefined || has(folder, 'vendor')) return undefined;
  const isDoubtful = name === 'composer.json';
  if (isDoubtful && !/"require"\s*:\s*\{[^{}]*\//.test(textIn(folder, name))) return undefined;
  return { what: `packages of ${name}`, install: 'composer install --no-dev', isDoubtful };
}

const MISSING: Readonly<Record<Language, (folder: string) => Missing | undefined>> = {
  node: missingOfNode,
  python: missingOfPython,
  ruby: missingOfRuby,
  php: missingOfPhp,
};

export const missingIn = (folder: string, language: Language): Missing | undefined =>
  MISSING[language](folder);

/** Detects languages by the programs in a command line. */
const PROGRAMS: readonly (readonly [Language, RegExp])[] = [
  ['node', /(?<![\w.-])(?:node|npm|npx|yarn|pnpm|bun)(?![\w./-])/],
  ['python', /\b(?:python[\d.]*|[a-z]+corn|flask|fastapi|streamlit|celery|daphne|waitress)\b/],
  ['ruby', /\b(?:ruby|bundle|rails|rackup|puma)\b/],
  ['php', /\bphp\b/],
];

export const languagesOf = (line: string): Language[] =>
  PROGRAMS.filter(([, programs]) => programs.test(line)).map(([language]) => language);

export const notInstalled = (folder: string, { what, install }: Missing): CodedError =>
  cannotStart(folder, `the ${what} are not installed in it`, {
    hint: `Install them: ${inFolder(folder, install)}`,
    install,
  });

export const missingNote = (folder: string, { what, install }: Missing): string =>
  `The ${what} are not installed in the folder. If the app needs them: ${inFolder(folder, install)}`;

/**
 * Throws MESH_ERR_SPORE_UNREADABLE if required packages are missing. Returns a warning if they may
 * be optional.
 */
export function checkInstalled(folder: string, language: Language): string[] {
  const missing = missingIn(folder, language);
  if (missing === undefined) return [];
  if (missing.isDoubtful !== true) throw notInstalled(folder, missing);
  return [missingNote(folder, missing)];
}

/**
 * Throws MESH_ERR_SPORE_UNREADABLE if the line runs a development dependency that is not installed.
 */
export function checkTools(folder: string, line: string, isTool: boolean): void {
  const { devDependencies: tools = {} } = packageIn(folder);
  const missing = missingOfNode(folder, tools);
  if (missing && (isTool || line.split(/\s+/).some((word) => Object.hasOwn(tools, word))))
    throw notInstalled(folder, missing);
}

// Yarn's Plug'n'Play keeps packages in archives, located through a table that Node preloads.

const PNP = '.pnp.cjs';
const PNP_LOADER = '.pnp.loader.mjs';

export interface PlugAndPlay {
  readonly NODE_OPTIONS: string;
  readonly needed: readonly string[];
  /** Maps the executables of the dependencies to their files, such as `next/dist/bin/next`. */
  readonly programs: () => ReadonlyMap<string, string>;
}

/**
 * Returns undefined if the folder does not use Plug'n'Play. Throws MESH_ERR_SPORE_UNREADABLE if the
 * packages are outside the folder.
 */
export function plugAndPlayOf(folder: string): PlugAndPlay | undefined {
  const root = workspaceRoot(folder) ?? folder;
  if (!has(root, PNP)) return undefined;
  const install = 'yarn config set enableGlobalCache false && yarn install';
  if (/"packageLocation": *"\.\.\//.test(textIn(root, PNP) + textIn(root, '.pnp.data.json')))
    throw cannotStart(folder, `Yarn's Plug'n'Play keeps the packages outside the folder`, {
      hint: `Install them inside the folder: ${inFolder(root, install)}`,
    });
  const at = (name: string): string => relative(folder, join(root, name));
  const loader = has(root, PNP_LOADER) ? ` --experimental-loader "${DIR}/${at(PNP_LOADER)}"` : '';
  return {
    NODE_OPTIONS: `--require "${DIR}/${at(PNP)}"${loader}`,
    needed: matches(root, '.pnp.*', '.yarn/{cache,unplugged}').map(at),
    programs: () => lockedPrograms(folder, root),
  };
}

function lockedPrograms(folder: string, root: string): Map<string, string> {
  const { dependencies, devDependencies } = packageIn(folder);
  const listed = { ...dependencies, ...devDependencies };
  const programs = new Map<string, string>();
  for (const [key, entry] of Object.entries(yamlIn(root, 'yarn.lock'))) {
    const name = key.slice(0, key.indexOf('@', 1));
    if (!Object.hasOwn(listed, name)) continue;
    for (const [program, path] of Object.entries((entry as { bin?: object } | null)?.bin ?? {}))
      programs.set(program, join(name, String(path)));
  }
  return programs;
}
