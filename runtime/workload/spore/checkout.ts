/**
 * Inspects the Git repository that contains a folder: which files are ignored, tracked or not
 * fetched.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { readSavedText } from '../../system/saved-text.ts';
import type { ListedFile } from './file-identity.ts';

const GIT_TIMEOUT_MS = 30_000;
/** Enough for a few million file names. */
const GIT_BYTES_MAX = 256 * 1024 * 1024;

export interface Checkout {
  readonly top: string;
  /** The folder's path relative to `top`, with a trailing slash. Empty for `top` itself. */
  readonly prefix: string;
  readonly ignoresCase: boolean;
  /** The user's and the clone's ignore files. The last one takes precedence. */
  readonly excludes: readonly string[];
  /**
   * Returns the tracked files under the folder, and their parent folders. Ignore patterns do not
   * apply to these.
   */
  readonly tracked: () => ReadonlySet<string>;
}

/**
 * Returns undefined outside a repository. If git is not installed, only `.gitignore` and
 * `info/exclude` apply.
 */
export function checkoutAround(folder: string): Checkout | undefined {
  const real = realpathSync(folder);
  let top = real;
  for (; !existsSync(join(top, '.git')); top = dirname(top))
    if (top === dirname(top)) return undefined;
  const setting = (type: string, name: string): string =>
    git(real, 'config', `--type=${type}`, name).trim();
  const ofUser = join(process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config'), 'git/ignore');
  const ofClone = git(top, 'rev-parse', '--git-path', 'info/exclude').trim();
  let tracked: ReadonlySet<string> | undefined;
  return {
    top,
    prefix: top === real ? '' : `${relative(top, real)}/`,
    ignoresCase: setting('bool', 'core.ignoreCase') === 'true',
    excludes: [setting('path', 'core.excludesFile') || ofUser, ofClone || '.git/info/exclude']
      .map((path) => resolve(top, path))
      .filter((path) => existsSync(path) && statSync(path).isFile()),
    tracked: () => (tracked ??= withFolders(git(real, 'ls-files', '-z', '--recurse-submodules'))),
  };
}

/** Describes a folder that holds the files of a commit, but no repository. */
export function checkoutOf(top: string, committed: readonly string[]): Checkout {
  const tracked = withFolders(committed.join('\0'));
  return { top, prefix: '', ignoresCase: false, excludes: [], tracked: () => tracked };
}

/**
 * Returns an empty string if git is not installed, fails, or distrusts another user's repository.
 */
function git(cwd: string, ...args: string[]): string {
  // Inside a Git hook, the GIT_ variables would point git at the hook's repository.
  const entries = Object.entries(process.env);
  const env = Object.fromEntries(entries.filter(([name]) => !/^GIT_(?!CONFIG)/.test(name)));
  const options = { cwd, env, timeout: GIT_TIMEOUT_MS, maxBuffer: GIT_BYTES_MAX };
  // core.fsmonitor runs a program, and the repository may be untrusted.
  const { status, stdout } = spawnSync('git', ['-c', 'core.fsmonitor=', ...args], options);
  return status === 0 ? String(stdout) : '';
}

function withFolders(names: string): ReadonlySet<string> {
  const paths = new Set<string>();
  for (const name of names.split('\0'))
    for (let path = name; path !== '' && path !== '.' && !paths.has(path); path = dirname(path))
      paths.add(path);
  return paths;
}

/** Returns the relative paths of submodules under the folder that have no files. */
export function emptySubmodules(folder: string, checkout: Checkout | undefined): string[] {
  const { top = folder, prefix = '' } = checkout ?? {};
  const file = join(top, '.gitmodules');
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true) return [];
  const lines = readSavedText(file, { isLenient: true }).matchAll(/^[ \t]*path[ \t]*=(.*)/gm);
  return [...lines]
    .map(([, path = '']) => path.trim().replaceAll(/^"|"$/g, ''))
    .filter((path) => path.startsWith(prefix) && !path.split('/').includes('..'))
    .map((path) => path.slice(prefix.length))
    .filter((path) => {
      const fullPath = join(folder, path);
      const isFolder = statSync(fullPath, { throwIfNoEntry: false })?.isDirectory() === true;
      return isFolder && readdirSync(fullPath).every((name) => name === '.git');
    });
}

/** A Git LFS pointer has three lines: a version, a SHA-256 and a size. */
const POINTER = /^version https:\/\/git-lfs\.github\.com\/spec\/v1\r?\noid sha256:/;
const POINTER_BYTES = { min: 125, max: 145 };

export const isLfsPointer = (folder: string, { path, bytes }: ListedFile): boolean =>
  bytes >= POINTER_BYTES.min &&
  bytes <= POINTER_BYTES.max &&
  POINTER.test(readFileSync(join(folder, path), 'latin1'));
