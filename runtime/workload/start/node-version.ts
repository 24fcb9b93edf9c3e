/** Which of the Nodes of this machine starts an app. */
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
import { packageIn, workspaceRoot, type Package } from '../workspace.ts';
import { textIn } from './found.ts';

/** Node answers at once; a manager of versions in front of it may need a moment. */
const VERSION_TIMEOUT_MS = 10_000;
/** From these on, Node runs TypeScript. */
const RUNS_TYPESCRIPT = '^22.18 || >=23.6';

export interface NodeChoice {
  readonly file: string;
  /** Where `engines` of package.json is not met: what it asks for, and the versions that there are. */
  readonly unmet?: {
    readonly wanted: string;
    readonly versions: string;
    /** The version of `file`; absent where all are too old. */
    readonly newer?: string;
  };
}

export const foldersOfUser = (): string[] =>
  (process.env['PATH'] ?? '').split(delimiter).filter((one) => one.startsWith('/'));

/**
 * The first Node that the package is made for: `usual`, the mesh's own, another one of the machine or its user. Many
 * packages ask for more than they need, so what dependencies want counts only where it can be had. `words`: its command.
 */
export function chooseNode(folder: string, usual: string, words: readonly string[]): NodeChoice {
  const root = workspaceRoot(folder) ?? folder;
  const about = packageIn(folder);
  const wanted = enginesOf(about) ?? enginesOf(packageIn(root));
  const wishes = [
    words.some((word, at) => words[at - 1] === 'node' && /\.[cm]?ts$/.test(word))
      ? [RUNS_TYPESCRIPT]
      : [],
    wishesOfPackages(about, [folder, root], words),
    [folder, root].flatMap(pinnedIn).slice(0, 1),
  ].filter((ranges) => ranges.length > 0);
  const folders = [...PATH_DEFAULT.split(':'), ...foldersOfUser()];
  // Others are named by the files of an app, which somebody may have pushed who is not to run anything with the rights of
  // this process: they are not even asked for their version.
  const isOfMachine = usual === process.execPath || folders.includes(dirname(usual));
  if ((wanted === undefined && wishes.length === 0) || !isOfMachine) return { file: usual };
  const files = new Set([usual, process.execPath, ...folders.map((one) => join(one, 'node'))]);
  const isAll = (version: string | undefined, ranges: readonly string[]): boolean =>
    version !== undefined && ranges.every((range) => satisfies(version, range));
  if (isAll(versionOf(usual), [wanted ?? '*', ...wishes.flat()])) return { file: usual };
  const all = [...files].flatMap((file) => {
    const version = versionOf(file);
    return version === undefined ? [] : [{ file, version }];
  });
  const allowed = all.filter(({ version }) => satisfies(version, wanted ?? '*'));
  // The nearest one is most like that which was asked for.
  const newer = all
    .filter(({ version }) => gt(version, minVersion(wanted ?? '*') ?? version))
    .toSorted((a, b) => compare(a.version, b.version));
  const [best] = wishes.reduce(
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

const enginesOf = ({ engines }: Package): string | undefined =>
  typeof engines?.node === 'string' && validRange(engines.node) !== null ? engines.node : undefined;

/** Of its dependencies, and of tools for development that the command names. */
function wishesOfPackages(
  about: Package,
  places: readonly string[],
  words: readonly string[],
): string[] {
  const tools = Object.keys(about.devDependencies ?? {}).filter((name) => words.includes(name));
  return [...Object.keys(about.dependencies ?? {}), ...tools].flatMap((name) => {
    const installed = places.map((one) => join(one, 'node_modules', name)).find(existsSync);
    return installed === undefined ? [] : (enginesOf(packageIn(installed)) ?? []);
  });
}

/** The major version that managers of versions are told; packages with machine code were compiled for it. */
function pinnedIn(folder: string): string[] {
  const text = ['.nvmrc', '.node-version', '.tool-versions'].map((name) => textIn(folder, name));
  return /^(?:nodejs +)? *v?(\d+)\b/m.exec(text.join('\n'))?.slice(1) ?? [];
}

/** By file, with what tells that it was replaced. A machine has few. */
const versions = new Map<string, { readonly stamp: string; readonly version: string }>();

/** Undefined where it is not there or does not work. */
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
    // Another one is taken.
    return undefined;
  }
}
