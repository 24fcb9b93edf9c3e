/** Supports npm, Yarn, pnpm and Bun workspaces, whose packages share installed dependencies. */
import { dirname, normalize, relative } from 'node:path';
import type { SporeManifestSource } from '../../machines/workload/manifest.schema.ts';
import { FOLDER_PLACEHOLDER as DIR } from '../../machines/workload/placeholders.ts';
import { covers, globsOf } from '../system/patterns/glob.ts';
import { plainJson } from '../system/saved-text.ts';
import { parseYaml } from '../system/yaml-text.ts';
import { has, matches, textIn } from './start/found.ts';

/** Returns the parent folder that lists `folder` as a workspace, or undefined if there is none. */
export function workspaceRoot(folder: string): string | undefined {
  if (!has(folder, 'package.json')) return undefined;
  for (let root = dirname(folder); root !== dirname(root); root = dirname(root))
    if (isAmong(patternsIn(root))(relative(root, folder))) return root;
  return undefined;
}

/** Returns the relative paths of the workspaces that `root` lists. */
export function workspacesOf(root: string): string[] {
  const patterns = patternsIn(root);
  const files = patterns.filter((one) => !one.startsWith('!')).map((one) => `${one}/package.json`);
  const isListed = isAmong(patterns);
  return [...new Set(matches(root, ...files).map(dirname))].filter(
    (path) => path !== '.' && !path.includes('node_modules') && isListed(path),
  );
}

/** A folder inside a workspace also matches, because it resolves the shared packages too. */
function isAmong(patterns: readonly string[]): (path: string) => boolean {
  const globs = globsOf(patterns.map((one) => one.replace(/^!/, '')));
  return (path) => {
    const fitting = globs.flatMap((glob, at) => (covers(glob, path) ? (patterns[at] ?? []) : []));
    return fitting.length > 0 && !fitting.some((one) => one.startsWith('!'));
  };
}

/**
 * Returns no patterns if the files cannot be read, because a parent folder may be unrelated to the
 * app.
 */
function patternsIn(root: string): readonly string[] {
  const { workspaces } = packageIn(root);
  const list: unknown =
    yamlIn(root, 'pnpm-workspace.yaml')['packages'] ??
    (workspaces as { readonly packages?: unknown } | null | undefined)?.packages ??
    workspaces;
  return (Array.isArray(list) ? list : [])
    .filter((one) => typeof one === 'string')
    .map((one) => one.trim().replace(/[^!].*/, (path) => normalize(path).replace(/\/$/, '')))
    .filter((one) => !/^(?:\.\.?(?:\/|$)|\/)/.test(one));
}

/** Returns the fields of a YAML file, or an empty object if it cannot be read. */
export function yamlIn(folder: string, name: string): Readonly<Record<string, unknown>> {
  const text = textIn(folder, name);
  if (text === '') return {};
  try {
    return (parseYaml(text) as Record<string, unknown> | null) ?? {};
  } catch {
    // The package manager reports a malformed file.
    return {};
  }
}

export interface Package {
  readonly name?: unknown;
  readonly version?: unknown;
  readonly main?: unknown;
  readonly bin?: string | Readonly<Record<string, string>>;
  readonly module?: unknown;
  readonly exports?: unknown;
  readonly scripts?: Readonly<Record<string, unknown>> | null;
  readonly engines?: { readonly node?: unknown };
  readonly dependencies?: object;
  readonly devDependencies?: object;
  readonly optionalDependencies?: object;
  readonly packageManager?: unknown;
  readonly workspaces?: unknown;
}

/** Returns a folder's package.json, or an empty object if it cannot be read. */
export function packageIn(folder: string): Package {
  try {
    return (JSON.parse(plainJson(textIn(folder, 'package.json') || '{}')) as Package | null) ?? {};
  } catch {
    // npm reports a malformed file.
    return {};
  }
}

export function scriptOf({ scripts }: Package, name: string): string | undefined {
  const line = scripts?.[name];
  return typeof line === 'string' && line.trim() !== '' ? line.trim() : undefined;
}

/**
 * A `sh -c` script that changes to the folder in its first argument and runs the remaining
 * arguments.
 */
export const IN_WORKSPACE = 'cd "$0" && exec "$@"';

/** Adapts a manifest for a package located at `path` within the packed folder. */
export function startedIn(path: string, manifest: SporeManifestSource): SporeManifestSource {
  const { runtime = {}, release } = manifest;
  const { command = '', args = [], env = {} } = runtime;
  const moved = (text: string): string => text.replaceAll(DIR, `${DIR}/${path}`);
  const inside = (line: readonly string[]) => ['-c', IN_WORKSPACE, path, ...line];
  const { PATH = '/usr/local/bin:/usr/bin:/bin', ...others } = env;
  const variables = Object.entries(others).map(([name, value]) => [name, moved(value)]);
  return {
    ...manifest,
    ...(release && { release: ['sh', ...inside(release)] }),
    runtime: {
      command: 'sh',
      args: inside([command, ...args].map(moved)),
      env: { ...Object.fromEntries(variables), PATH: `${moved(PATH)}:${DIR}/node_modules/.bin` },
    },
  };
}
