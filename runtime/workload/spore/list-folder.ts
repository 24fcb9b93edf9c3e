/** Decides which files in a folder are packed and which are excluded. */
import { existsSync, lstatSync, readFileSync, readdirSync, readlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { codeOf, type CodedError } from '../../../machines/kernel/coded-error.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { FILES_MAX } from '../../../machines/workload/spore-limits.ts';
import {
  checkoutAround,
  checkoutOf,
  emptySubmodules,
  isLfsPointer,
  type Checkout,
} from './checkout.ts';
import type { ListedFile } from './file-identity.ts';
import { IgnoreRules, verdictOf } from './ignore-rules.ts';
import { MODES, pathProblem, isInnerTarget } from './layout.ts';
import { isPrivateFile, isStateFolder, looksPrivate } from './private-files.ts';

/** Up to this size, compression and worker threads cost more than they save. */
export const SMALL_FOLDER = { files: 100, bytes: 256 * 1024 };

/** Never packed: version control history, mesh state, host-specific files and secrets. */
const NEVER = new Set(
  ['.git', '.hg', '.svn', '.mesh', '.DS_Store', 'Icon\r', '__pycache__'].concat(
    '.env',
    '.env.local',
  ),
);
/** Build tool caches, which are often large and can change at any time. */
const CACHES = /(?:^|\/)(?:node_modules\/\.(?:cache|vite)|\.next\/cache)$/;
/**
 * A virtual environment's symlinks to the local Python. Python is located again on the server that
 * runs the app.
 */
const VENV_LINKS = /(?:^|\/)\.?venv\/(?:bin\/python[\d.]*|lib64)$/;

// These folders are usually ignored by Git, but the app needs them.
const PACKAGES = new Set(['node_modules', '.venv', 'venv', 'vendor']);
export const isInPackages = (path: string): boolean =>
  path.split('/').some((name) => PACKAGES.has(name));
const BUILT =
  /(?:^|\/)(?:dist|build|out|\.next|\.nuxt|\.output|staticfiles|generated|public\/(?:assets|packs|vite))$/;
/** Files that identify the output of Django's `collectstatic`, whatever the folder is called. */
const COLLECTED = ['staticfiles.json', 'admin/css/base.css'];
/** Ignore patterns for these files apply even inside build output. */
const SECRET = /\.(?:pem|key|p12|pfx|env)$|^\.env\./;
/** Cargo and Maven put gigabytes of intermediate files next to the program. */
const TARGET_FOLDER = 'target';
/** Files used to keep an empty folder in Git. */
const PLACEHOLDER = /^\.(?:gitkeep|keep|gitignore)$/;
/** A name that only a catch-all pattern matches. */
const ANY = '\u0001\u0001\u0001\u0001\u0001';

export interface ListOptions {
  /** If set, only files in this subfolder are listed. */
  readonly only?: string | undefined;
  /**
   * Files and folders to pack even if `.gitignore` excludes them, along with the other contents of
   * the ignored folder.
   */
  readonly needed?: readonly string[];
  /** If the folder was exported from a commit, its paths. No repository is consulted then. */
  readonly committed?: readonly string[] | undefined;
  /** The ID of the key that signs the package. */
  readonly signer?: string;
  /** Called once if there are enough files to need worker threads. */
  readonly onMany?: () => void;
}

/** Paths are relative to the folder. Paths of excluded folders end with a slash. */
export interface Listing {
  /** In the order in which they are packed. */
  readonly files: readonly ListedFile[];
  readonly byGitignore: readonly string[];
  readonly byMeshignore: readonly string[];
  /** Version control history, local secrets, caches and sockets. */
  readonly byDefault: readonly string[];
  /** The keys and state that the mesh has written. */
  readonly privateFiles: readonly string[];
  /** The files that a `!` line of `.meshignore` names, without a wildcard. */
  readonly included: ReadonlySet<string>;
  /** Empty folders are excluded, because a spore contains only files. */
  readonly emptyFolders: readonly string[];
  /** Submodules and LFS files that Git has not fetched. */
  readonly submodules: readonly string[];
  readonly lfsPointers: readonly string[];
}

/**
 * How Git's ignore patterns apply in a folder: fully (`sources`), only to secrets (`built`), or not
 * at all (`packages`). In an `ignored` folder, only tracked or needed files are packed. A `skipped`
 * folder is entered only for the `!` lines of `.meshignore`.
 */
type Kind = 'sources' | 'built' | 'packages' | 'ignored' | 'skipped';

interface IgnoreScope {
  readonly kind: Kind;
  readonly git: readonly IgnoreRules[];
  readonly own: readonly IgnoreRules[];
}

const PLAIN: IgnoreScope = { kind: 'sources', git: [], own: [] };

/**
 * Lists the files under `folder`, except the mesh's private files and those that Git or `.meshignore`
 * (in `.gitignore` syntax) excludes. Throws MESH_ERR_SPORE_UNREADABLE for a file that
 * cannot be packed, MESH_ERR_SPORE_TOO_LARGE for too many files, and MESH_ERR_FILE_ENCODING for an
 * unreadable ignore file.
 */
export function scanFolder(folder: string, options: ListOptions = {}): Listing {
  const { only = '', needed = [], committed, signer, onMany } = options;
  const checkout = committed ? checkoutOf(folder, committed) : checkoutAround(folder);
  const { prefix = '', ignoresCase = false } = checkout ?? {};
  const files: ListedFile[] = [];
  const included = new Set<string>();
  const found = {
    byGitignore: [],
    byMeshignore: [],
    byDefault: [],
    privateFiles: [],
    emptyFolders: [],
    lfsPointers: [],
  } as Record<Exclude<keyof Listing, 'files' | 'submodules' | 'included'>, string[]>;
  const isWanted = (path: string): boolean => only === '' || `${path}/`.startsWith(`${only}/`);

  /** Returns undefined if Git excludes the path, and `.meshignore` does not bring it back. */
  function kindOf(path: string, isFolder: boolean, scope: IgnoreScope): Kind | undefined {
    const kind = kindByGit(path, isFolder, scope);
    const request = scope.own
      .map((rules) => rules.requestFor(prefix + path, isFolder))
      .findLast(Boolean);
    if (request === undefined) {
      const isEntered = isFolder && scope.own.some((rules) => rules.includesInside(prefix + path));
      return kind ?? (isEntered ? 'skipped' : undefined);
    }

    if (request === 'exception' && kind === 'sources') return kind;
    if (request === 'name' && !isFolder) included.add(path);
    const ignoresContent = isFolder && verdictOf(scope.git, `${prefix}${path}/${ANY}`, false);
    return kind === 'packages' || (kind === 'sources' && ignoresContent !== true) ? kind : 'built';
  }

  function kindByGit(
    path: string,
    isFolder: boolean,
    { kind, git }: IgnoreScope,
  ): Kind | undefined {
    if (kind === 'packages') return kind;
    if (kind === 'skipped') return undefined;
    const name = basename(path);
    const isInTarget = kind === 'ignored' && path.split('/').includes(TARGET_FOLDER);
    if (PACKAGES.has(name) && !isInTarget) return 'packages';
    const isIgnored = kind === 'ignored' || verdictOf(git, prefix + path, isFolder) === true;
    if (needed.includes(path) && (isIgnored || !isFolder)) return 'built';
    if (kind === 'built') {
      const isSecret = isIgnored && !isFolder && SECRET.test(name);
      const isNamed = isSecret && !verdictOf(git, join(prefix, path, '..', ANY), false);
      return isNamed && checkout?.tracked().has(path) !== true ? undefined : kind;
    }
    if (isFolder && (path === only || (!isInTarget && BUILT.test(path)))) return 'built';
    if (!isIgnored) return kind;
    if (needed.some((one) => one.startsWith(`${path}/`)))
      return isInTarget || name === TARGET_FOLDER ? 'ignored' : 'built';
    if (isFolder && COLLECTED.some((one) => existsSync(join(folder, path, one)))) return 'built';
    return !isWanted(path) || checkout?.tracked().has(path) === true ? 'ignored' : undefined;
  }

  /** Returns false for a folder that holds a mesh's state. */
  function walk(below: string, around: IgnoreScope): boolean {
    const entries = readdirSync(join(folder, below), { withFileTypes: true });
    if (isWanted(below) && isStateFolder(join(folder, below), entries)) {
      if (below === (only && `${only}/`)) throw stateFolder(join(folder, below));
      return false;
    }

    const withRules = (all: readonly IgnoreRules[], name: string, isCaseless: boolean) =>
      around.kind !== 'packages' && entries.some((one) => one.name === name && !one.isDirectory())
        ? [...all, ...rulesIn(join(folder, below, name), prefix + below, isCaseless)]
        : all;
    const scope = {
      kind: around.kind,
      git: withRules(around.git, '.gitignore', ignoresCase),
      own: withRules(around.own, '.meshignore', false),
    };
    for (const entry of entries) {
      const path = `${below}${entry.name}`;
      const isFolder = entry.isDirectory();
      if (!(isWanted(path) || only.startsWith(`${path}/`))) continue;
      if (entry.isSocket() || NEVER.has(entry.name) || VENV_LINKS.test(path) || CACHES.test(path)) {
        found.byDefault.push(isFolder ? `${path}/` : path);
        continue;
      }
      const isOut =
        isWanted(path) && path !== only && verdictOf(scope.own, prefix + path, isFolder);
      const kind = isOut === true ? undefined : kindOf(path, isFolder, scope);
      if (kind === undefined)
        found[isOut === true ? 'byMeshignore' : 'byGitignore'].push(isFolder ? `${path}/` : path);
      else if (entry.name.includes('\uFFFD') && !exists(join(folder, path)))
        throw notUtf8(join(folder, path));
      else if (isFolder || !isWanted(path) || path === only) enter(path, { ...scope, kind });
      else take(path, kind);
    }
    return true;
  }

  function enter(path: string, scope: IgnoreScope): void {
    const [count, empty] = [files.length, found.emptyFolders.length];
    if (!walk(`${path}/`, path === only ? { ...scope, kind: 'built' } : scope))
      found.privateFiles.push(`${path}/`);
    else if (files.length === count && scope.kind !== 'ignored' && scope.kind !== 'skipped')
      found.emptyFolders.splice(empty, Infinity, `${path}/`);
  }

  function take(path: string, kind: Kind): void {
    const file = fileAt(folder, path);
    // Installed packages have too many files to read them all twice.
    const isRead = file.mode !== MODES.link && (kind !== 'packages' || path.endsWith('.key'));
    const fullPath = `${folder}/${path}`;
    if (
      isRead &&
      (isPrivateFile(fullPath, signer) || (!included.has(path) && looksPrivate(fullPath)))
    )
      return void found.privateFiles.push(path);

    if (files.push(file) === SMALL_FOLDER.files + 1) onMany?.();
    if (files.length > FILES_MAX)
      throw overLimit(folder, `more than ${FILES_MAX.toLocaleString('en')} files`, files, () => 1);
    if (kind !== 'packages' && file.mode !== MODES.link && isLfsPointer(folder, file))
      found.lfsPointers.push(path);
  }

  walk('', checkout ? ignoreScopeOf(checkout) : PLAIN);
  const submodules = emptySubmodules(folder, checkout).filter((path) =>
    found.emptyFolders.some((empty) => `${path}/`.startsWith(empty)),
  );
  const emptyFolders = found.emptyFolders.filter((path) => !submodules.includes(path.slice(0, -1)));
  return { ...found, files: inByteOrder(files), emptyFolders, submodules, included };
}

/** Returns only the files found by `scanFolder`. */
export const listFolder = (folder: string, options?: ListOptions): readonly ListedFile[] =>
  scanFolder(folder, options).files;

/**
 * Git's patterns do not apply to a folder that is entirely ignored and untracked, such as `dist`: a
 * user who specifies it wants its files.
 */
function ignoreScopeOf({ top, prefix, ignoresCase, excludes, tracked }: Checkout): IgnoreScope {
  const git = excludes.flatMap((file) => rulesIn(file, '', ignoresCase));
  let below = '';
  let isIgnored = false;
  for (const name of prefix.split('/').slice(0, -1)) {
    git.push(...rulesIn(join(top, below, '.gitignore'), below, ignoresCase));
    isIgnored ||= NEVER.has(name) || verdictOf(git, below + name, true) === true;
    below += `${name}/`;
  }
  const ignoresAll = isIgnored || (prefix !== '' && verdictOf(git, prefix + ANY, false) === true);
  if (ignoresAll && [...tracked()].every((path) => PLACEHOLDER.test(path))) return PLAIN;
  return { ...PLAIN, kind: isIgnored ? 'ignored' : 'sources', git };
}

function rulesIn(file: string, base: string, ignoresCase: boolean): IgnoreRules[] {
  let bytes: Buffer;
  try {
    bytes = readFileSync(file);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    throw unreadable(file, 'it cannot be read', error);
  }
  return [new IgnoreRules(bytes, file, base, ignoresCase)];
}

/**
 * Sorts by the UTF-8 bytes of the path, which any reader can verify. String comparison gives the
 * same order unless there are surrogate pairs.
 */
function inByteOrder(files: readonly ListedFile[]): ListedFile[] {
  if (files.some(({ path }) => /[\u{10000}-\u{10FFFF}]/u.test(path)))
    return files.toSorted((a, b) => Buffer.compare(Buffer.from(a.path), Buffer.from(b.path)));
  return files.toSorted((a, b) => (a.path < b.path ? -1 : 1));
}

const exists = (fullPath: string): boolean =>
  lstatSync(fullPath, { throwIfNoEntry: false }) !== undefined;

const stateFolder = (path: string): CodedError =>
  sporeError(
    'MESH_ERR_SPORE_UNREADABLE',
    `Packing ${path}: it holds the keys and state of a mesh.`,
    {
      hint: 'Move the files of the app into a folder of their own, and deploy that folder.',
    },
  );

const notUtf8 = (fullPath: string): CodedError =>
  sporeError(
    'MESH_ERR_SPORE_UNREADABLE',
    `Packing ${fullPath}: its name is not UTF-8. It may use a legacy encoding such as Latin-1.`,
    {
      hint: `Rename it, or exclude it with this line in .gitignore or .meshignore: ${basename(fullPath).replaceAll(/\uFFFD+/g, '*')}`,
    },
  );

/** Builds a size limit error that names the largest top-level entry, which the app may not need. */
export function overLimit(
  folder: string,
  what: string,
  files: readonly ListedFile[],
  amountOf: (file: ListedFile) => number,
): CodedError {
  const amounts = new Map<string, number>();
  for (const file of files) {
    const [name = ''] = file.path.split('/');
    amounts.set(name, (amounts.get(name) ?? 0) + amountOf(file));
  }
  const [largest] = [...amounts].toSorted(([, a], [, b]) => b - a);
  return sporeError(
    'MESH_ERR_SPORE_TOO_LARGE',
    `Packing ${folder}: it has ${what}, which is the limit.`,
    {
      hint: `Exclude files that the app does not need in ${join(folder, '.meshignore')}. The largest part is ${largest?.[0]}.`,
    },
  );
}

/** Lists a single file. Throws MESH_ERR_SPORE_UNREADABLE if it cannot be packed. */
export function fileAt(folder: string, path: string): ListedFile {
  const fullPath = `${folder}/${path}`;
  const stat = lstatSync(fullPath);
  const problem = pathProblem(path);
  if (problem !== undefined) throw unreadable(fullPath, problem);
  if (stat.isFile()) {
    const mode = (stat.mode & 0o111) === 0 ? MODES.file : MODES.program;
    return { path, mode, bytes: stat.size, mtimeMs: stat.mtimeMs };
  }
  if (!stat.isSymbolicLink()) throw unreadable(fullPath, 'it is a device or a pipe');
  const target = readlinkSync(fullPath, { encoding: 'buffer' });
  if (isInnerTarget(path, target.toString('utf8')))
    return { path, mode: MODES.link, bytes: target.length, mtimeMs: stat.mtimeMs };
  throw unreadable(fullPath, 'it is a link that points outside the folder');
}

const unreadable = (fullPath: string, what: string, cause?: unknown): CodedError =>
  sporeError('MESH_ERR_SPORE_UNREADABLE', `Packing ${fullPath}: ${what}.`, {
    cause,
    hint: 'Exclude it in .meshignore, or replace it.',
  });
