/** Chooses which of the server's Node installations runs an app. */
import { execFileSync } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import compare from 'semver/functions/compare.js';
import gt from 'semver/functions/gt.js';
import minVersion from 'semver/ranges/min-version.js';
import satisfies from 'semver/functions/satisfies.js';
import valid from 'semver/functions/valid.js';
import validRange from 'semver/ranges/valid.js';
import { PATH_DEFAULT } from '../process/program.ts';
import { packageIn, type Package } from '../workspace.ts';
import { textIn } from './found.ts';

/** Node responds immediately, but a version manager's shim can be slow. */
const VERSION_TIMEOUT_MS = 10_000;
/** The Node versions that run TypeScript natively. */
const RUNS_TYPESCRIPT = '^22.18 || >=23.6';
/** These keep the choice within the budget of an inspection, whatever the size of the app. */
const RANGE_LENGTH_MAX = 256;
const DEPENDENCIES_MAX = 1_000;
const PACKAGE_BYTES_MAX = 2 * 1024 * 1024;

export interface NodeChoice {
  readonly file: string;
  /**
   * Set if `engines` in package.json is not satisfied: the required range and the installed
   * versions.
   */
  readonly unmet?: {
    readonly wanted: string;
    readonly versions: string;
    /** The version of `file`. Absent if all installed versions are too old. */
    readonly newer?: string;
  };
}

export const foldersOfUser = (): string[] =>
  (process.env['PATH'] ?? '').split(delimiter).filter((one) => one.startsWith('/'));

/**
 * Returns the first Node that suits the package: `usual`, the mesh's own, or another on the system
 * or user PATH. Many packages require a newer Node than they need, so dependencies' requirements
 * apply only if they can be met. `words` is the app's start command.
 */
export function chooseNode(
  {
    cwd: folder,
    root,
    words,
  }: { readonly cwd: string; readonly root: string; readonly words: readonly string[] },
  usual: string,
): NodeChoice {
  const read = packageReader();
  const packageJson = read(folder);
  const wanted = enginesOf(packageJson) ?? enginesOf(read(root));
  const preferences = [
    words.some((word, at) => words[at - 1] === 'node' && /\.[cm]?ts$/.test(word))
      ? [RUNS_TYPESCRIPT]
      : [],
    dependencyRanges(packageJson, [folder, root], words, read),
    [folder, root].flatMap(pinnedIn).slice(0, 1),
  ].filter((ranges) => ranges.length > 0);
  const folders = [...PATH_DEFAULT.split(':'), ...foldersOfUser()];
  // Any other Node comes from the app's files. Its author must not be able to run code with this
  // process's privileges, so it is not even run with --version.
  const isSystemWide = usual === process.execPath || folders.includes(dirname(usual));
  if ((wanted === undefined && preferences.length === 0) || !isSystemWide) return { file: usual };
  const files = new Set([usual, process.execPath, ...folders.map((one) => join(one, 'node'))]);
  const isAll = (version: string | undefined, ranges: readonly string[]): boolean =>
    version !== undefined && ranges.every((range) => satisfies(version, range));
  if (isAll(versionOf(usual), [wanted ?? '*', ...preferences.flat()])) return { file: usual };
  const all = [...files].flatMap((file) => {
    const version = versionOf(file);
    return version === undefined ? [] : [{ file, version }];
  });
  const allowed = all.filter(({ version }) => satisfies(version, wanted ?? '*'));
  // Prefer the version closest to the requested one.
  const newer = all
    .filter(({ version }) => gt(version, minVersion(wanted ?? '*') ?? version))
    .toSorted((a, b) => compare(a.version, b.version));
  const [best] = preferences.reduce(
    (left, ranges) => {
      const fitting = left.filter(({ version }) => isAll(version, ranges));
      return fitting.length > 0 ? fitting : left;
    },
    allowed.length > 0 ? allowed : newer,
  );
  const file = best?.file ?? usual;
  if (wanted === undefined || allowed.length > 0) return { file };
  const versions = [...new Set(all.map(({ version }) => version))].join(', ');
  return { file, unmet: { wanted, versions, ...(best && { newer: best.version }) } };
}

function sizeOf(file: string): number {
  try {
    return statSync(file).size;
  } catch {
    // An unreadable file states no requirement.
    return Infinity;
  }
}

/** Returns a function that reads package.json files, up to PACKAGE_BYTES_MAX in total. */
function packageReader(): typeof packageIn {
  let left = PACKAGE_BYTES_MAX;
  return (folder) => {
    const size = sizeOf(join(folder, 'package.json'));
    if (size > left) return {};
    left -= size;
    return packageIn(folder);
  };
}

const enginesOf = ({ engines }: Package): string | undefined =>
  typeof engines?.node === 'string' &&
  engines.node.length <= RANGE_LENGTH_MAX &&
  validRange(engines.node) !== null
    ? engines.node
    : undefined;

/**
 * Returns the Node ranges required by the package's dependencies, and by development tools that the
 * command uses.
 */
function dependencyRanges(
  packageJson: Package,
  folders: readonly string[],
  words: readonly string[],
  read: typeof packageIn,
): string[] {
  const tools = words.filter((word) => Object.hasOwn(packageJson.devDependencies ?? {}, word));
  return [...Object.keys(packageJson.dependencies ?? {}), ...tools]
    .slice(0, DEPENDENCIES_MAX)
    .flatMap((name) => {
      const installed = folders.map((one) => join(one, 'node_modules', name)).find(existsSync);
      return installed === undefined ? [] : (enginesOf(read(installed)) ?? []);
    });
}

/**
 * Returns the major version pinned for version managers. Native addons were compiled for that
 * version.
 */
function pinnedIn(folder: string): string[] {
  const text = ['.nvmrc', '.node-version', '.tool-versions']
    .filter((name) => sizeOf(join(folder, name)) <= PACKAGE_BYTES_MAX)
    .map((name) => textIn(folder, name));
  return /^(?:nodejs )? *v?(\d+)\b/m.exec(text.join('\n'))?.slice(1) ?? [];
}

/** Caches versions by file, with a stamp to detect replacement. A server has only a few. */
const versions = new Map<string, { readonly stamp: string; readonly version: string }>();

/** Returns undefined if the file is missing or does not run. */
function versionOf(file: string): string | undefined {
  if (file === process.execPath) return process.version;
  try {
    const { ino, ctimeMs } = statSync(file);
    const stamp = `${ino} ${ctimeMs}`;
    if (versions.get(file)?.stamp !== stamp) {
      const how = { encoding: 'utf8', stdio: 'pipe', timeout: VERSION_TIMEOUT_MS } as const;
      versions.set(file, { stamp, version: execFileSync(file, ['--version'], how).trim() });
    }
    const version = versions.get(file)?.version;
    return valid(version) === null ? undefined : version;
  } catch {
    // The caller picks another Node.
    return undefined;
  }
}
