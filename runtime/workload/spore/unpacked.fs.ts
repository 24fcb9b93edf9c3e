/**
 * Unpacked folders, one per digest and app, shared by all its instances. They are read-only, and a
 * stamp over each file's size, times and inode number detects any change.
 */
import { hash } from 'node:crypto';
import {
  chmodSync,
  closeSync,
  constants,
  existsSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { chmod, readFile, readdir, readlink, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serializeByKey } from '../../../machines/kernel/serialize.ts';
import { writeFailure } from '../../system/durable.ts';
import { MODES, type FolderMode } from './layout.ts';
import { isLeftover, tempName } from './repo-temp.fs.ts';

/** An unpacked folder contains the app's files and their stamp. */
export const APP_FOLDER = 'app';
const STAMP = 'stamp';

/** Stored next to the instance folders, whose names never contain `@`. */
const UNPACKED = '@apps';

/** Returns the parent of all unpacked folders. */
export const unpackedIn = (instances: string): string => join(instances, UNPACKED);

const DIGEST_DIGITS = 64;

/** Each app has its own copy, so that other apps cannot read it. */
export const unpackedName = (digest: string, app: string): string => `${digest}-${app}`;

/** Returns a temporary path in `folder` to fill before moving it into place. */
export const partialIn = (folder: string): string => join(folder, tempName());

type NewFile = { readonly path: string; readonly mode: FolderMode };

/** The result of packing or reading a batch of files. */
export interface FileFacts {
  /** The files' lines in the folder hash. See `layout.ts`. */
  readonly lines: string;
  /** Symlinks are created last, so that no file is ever written through one. */
  readonly links: readonly { readonly path: string; readonly target: string }[];
  /** The stamps of the files that were written. */
  readonly stamps: readonly string[];
}

export const joinFacts = (all: readonly FileFacts[]): FileFacts => ({
  lines: all.map(({ lines }) => lines).join(''),
  links: all.flatMap(({ links }) => links),
  stamps: all.flatMap(({ stamps }) => stamps),
});

/** Creates read-only files in a private folder. */
export class NewFiles {
  /** The stamp of each file, used for the folder's stamp. */
  readonly stamps: string[] = [];
  readonly #into: string;
  /** The folders known to exist. */
  readonly #folders = new Set<string>();

  constructor(into: string) {
    this.#into = into;
  }

  open({ path, mode }: NewFile): number {
    const fullPath = `${this.#into}/${path}`;
    const folder = fullPath.slice(0, fullPath.lastIndexOf('/'));
    if (!this.#folders.has(folder)) {
      mkdirSync(folder, { recursive: true, mode: 0o755 });
      this.#folders.add(folder);
    }
    const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants;
    const flags = O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW;
    return openSync(fullPath, flags, mode === MODES.program ? 0o555 : 0o444);
  }

  close(fd: number, path: string): void {
    closeSync(fd);
    this.stamps.push(stampOfOne(this.#into, `/${path}`));
  }

  /**
   * Creates a file and passes its descriptor to `write`. Throws MESH_ERR_SPORE_WRITE or _NO_SPACE.
   */
  write<Result>(file: NewFile, write: (fd: number) => Result): Result {
    try {
      const fd = this.open(file);
      try {
        return write(fd);
      } finally {
        this.close(fd, file.path);
      }
    } catch (cause) {
      throw writeFailure(`Writing ${this.#into}/${file.path}`, cause);
    }
  }
}

/**
 * Creates the symlinks and writes the stamp. No sync is needed: if the stamp is missing or does not
 * match, the folder is unpacked again.
 */
export function finishFolder(partial: string, { links, stamps }: Omit<FileFacts, 'lines'>): void {
  const app = join(partial, APP_FOLDER);
  for (const { path, target } of links) {
    mkdirSync(dirname(join(app, path)), { recursive: true });
    symlinkSync(target, join(app, path));
  }
  writeFileSync(join(partial, STAMP), stampOf(app, stamps));
}

/** Moves a complete folder into place. An existing folder is kept. */
export function moveInPlace(partial: string, folder: string): void {
  try {
    renameSync(partial, folder);
  } catch (error) {
    if (!['ENOTEMPTY', 'EEXIST'].includes(codeOf(error) ?? '')) throw error;
  }
}

function stampOfOne(folder: string, path: string): string {
  const stat = lstatSync(`${folder}${path}`, { bigint: true });
  return `${path} ${stat.mode} ${stat.size} ${stat.mtimeNs} ${stat.ctimeNs} ${stat.ino}`;
}

/**
 * Computes a folder's stamp. For a newly filled folder, `made` holds its files' stamps, and its
 * folders are first made read-only so that only root can add anything.
 */
function stampOf(folder: string, made?: readonly string[]): string {
  const stamps = [...(made ?? [])];
  const add = (path: string): void => {
    if (made) chmodSync(`${folder}${path}`, 0o555);
    stamps.push(stampOfOne(folder, path));
    for (const entry of readdirSync(`${folder}${path}`, { withFileTypes: true })) {
      const fullPath = `${path}/${entry.name}`;
      if (entry.isDirectory()) add(fullPath);
      else if (!made || !entry.isFile()) stamps.push(stampOfOne(folder, fullPath));
    }
  };
  add('');
  return hash('sha256', stamps.toSorted().join('\n'));
}

/** True if the unpacked folder exists and is unmodified. */
export function isUnchanged(unpacked: string): boolean {
  try {
    return readFileSync(join(unpacked, STAMP), 'utf8') === stampOf(join(unpacked, APP_FOLDER));
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return false;
    throw error;
  }
}

/** Package folders, which hold most of an app's files and work equally well through a symlink. */
const PACKAGES = new Set(['.venv', 'venv', 'vendor']);
/** Cache folders that tools create inside `node_modules`. */
const CACHES = /^\.(?:cache|tmp|vite|vite-temp|astro|nitro|nuxt)$/;
/** Larger files are rarely written to. */
const COPIED_MAX = 64 * 1024 * 1024;
/** The total copied per instance, which limits start time and disk use. */
const COPIED_TOTAL_MAX = 512 * 1024 * 1024;

/**
 * Creates a writable copy of an unpacked folder. Installed packages, large files and anything
 * beyond `bytesMax` become symlinks to the shared files. `node_modules` itself is a real folder of
 * symlinks, because tools create caches in it. Throws MESH_ERR_SPORE_WRITE or _NO_SPACE.
 */
export function copyFiles({
  from,
  to,
  user,
  bytesMax = COPIED_TOTAL_MAX,
}: {
  readonly from: string;
  readonly to: string;
  readonly user: number | null;
  readonly bytesMax?: number;
}): void {
  let left = bytesMax;
  const copy = (path: string): void => {
    const [source, copied] = [`${from}${path}`, `${to}${path}`];
    mkdirSync(copied, { mode: 0o755 });
    const hasPackages = path.endsWith('/node_modules');
    for (const entry of readdirSync(source, { withFileTypes: true })) {
      const [file, fullPath] = [`${source}/${entry.name}`, `${copied}/${entry.name}`];
      const isFolder = entry.isDirectory();
      if (isFolder && (hasPackages ? CACHES.test(entry.name) : !PACKAGES.has(entry.name))) {
        copy(`${path}/${entry.name}`);
        continue;
      }
      const { size, mode } = lstatSync(file);
      // A symlinked package must resolve to the same files for the app as for other packages.
      if (entry.isSymbolicLink() && !hasPackages) symlinkSync(readlinkSync(file), fullPath);
      else if (isFolder || hasPackages || size > Math.min(COPIED_MAX, left))
        symlinkSync(file, fullPath);
      else {
        writeFileSync(fullPath, readFileSync(file), { mode: mode | 0o200 });
        left -= size;
      }
      if (user !== null) lchownSync(fullPath, user, user);
    }
    if (user !== null) lchownSync(copied, user, user);
  };
  try {
    copy('');
  } catch (cause) {
    throw writeFailure(`Copying ${from} to ${to}`, cause);
  }
}

/** Like `rm -rf`, but also removes read-only folders. Idempotent. */
export async function removeTree(folder: string): Promise<void> {
  const open = async (path: string): Promise<void> => {
    await chmod(path, 0o700);
    for (const entry of await readdir(path, { withFileTypes: true }))
      if (entry.isDirectory()) await open(join(path, entry.name));
  };
  try {
    await open(folder);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
  }
  await rm(folder, { recursive: true, force: true, maxRetries: 5 });
}

/** The file that records which state directory an instances folder belongs to. */
const OWNER = 'state-folder';

/** Matches an instance name such as `shop-5868b716`. */
const INSTANCE = /^[^@].*-[0-9a-f]{8}$/;

/**
 * Removes the unpacked files of state directories that no longer exist, unless an instance remains.
 * Never removes app data.
 */
export async function removeAbandoned(instances: string, home: string): Promise<void> {
  await writeFile(join(instances, OWNER), home, { mode: 0o600 });
  for (const name of await namesIn(dirname(instances))) {
    const folder = join(dirname(instances), name);
    const owner = await readFile(join(folder, OWNER), 'utf8').catch(() => home);
    if (existsSync(owner)) continue;
    const names = await readdir(folder);
    if (names.some((one) => INSTANCE.test(one))) continue;
    const hasData = names.some((one) => one.startsWith('@data-'));
    await removeTree(hasData ? join(folder, UNPACKED) : folder);
  }
}

/** Runs one task at a time for each folder. */
export const serialized = serializeByKey();

/**
 * Removes unpacked folders, for one app or all apps, that no instance uses and that are not in
 * `named`. Also removes partial folders left by dead processes. An instance's `app` symlink shows
 * which files it uses.
 */
export async function removeUnused(
  instances: string,
  named: ReadonlySet<string>,
  app?: string,
): Promise<void> {
  const unpacked = unpackedIn(instances);
  await attemptAll(await namesIn(unpacked), async (found) => {
    // A modified folder was moved aside with a suffix, and may still be in use.
    const [name = ''] = found.split('.');
    const isOwn = app === undefined || name === unpackedName(name.slice(0, DIGEST_DIGITS), app);
    if (isLeftover(found) ?? (isOwn && !named.has(name)))
      await serialized(join(unpacked, name), async () => {
        if (!(await usedBy(instances)).has(name)) await removeTree(join(unpacked, found));
      });
  });
}

/** Returns the names of the unpacked folders that instances are using. */
async function usedBy(instances: string): Promise<ReadonlySet<string>> {
  const used = new Set<string>();
  for (const name of await namesIn(instances)) {
    const target = await readlink(join(instances, name, APP_FOLDER)).catch(() => '');
    used.add(basename(dirname(target)));
  }
  return used;
}

const namesIn = (folder: string): Promise<string[]> =>
  readdir(folder).catch((error: unknown) => {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  });
