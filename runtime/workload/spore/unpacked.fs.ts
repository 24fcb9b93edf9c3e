/**
 * Unpacked folders, one for each digest, shared by all instances of it. They are read-only, and a stamp tells
 * whether anything in them was changed all the same: sizes, times and numbers of all files.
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

/** In the folder of a digest: its files, and their stamp. */
export const APP_FOLDER = 'app';
const STAMP = 'stamp';

/** Beside the folders of instances, whose names have no such sign. */
const UNPACKED = '@apps';

/** Of all unpacked folders, below that of the instances. */
export const unpackedIn = (instances: string): string => join(instances, UNPACKED);

const DIGEST_DIGITS = 64;

/** Each app has its own, so that no other can read it. */
export const unpackedName = (digest: string, app: string): string => `${digest}-${app}`;

/** Where one of `folder` is filled, until it is moved to its place. */
export const partialIn = (folder: string): string => join(folder, tempName());

type NewFile = { readonly path: string; readonly mode: FolderMode };

/** What was packed or read of some files. */
export interface FileFacts {
  /** What is hashed of them; see `layout.ts`. */
  readonly lines: string;
  /** Not written yet, so that no file is ever written through one. */
  readonly links: readonly { readonly path: string; readonly target: string }[];
  /** Of the files that were written. */
  readonly stamps: readonly string[];
}

export const joinFacts = (all: readonly FileFacts[]): FileFacts => ({
  lines: all.map(({ lines }) => lines).join(''),
  links: all.flatMap(({ links }) => links),
  stamps: all.flatMap(({ stamps }) => stamps),
});

/** Makes files in a private folder; nobody may write to them later. */
export class NewFiles {
  /** Of each file, for the stamp of the folder. */
  readonly stamps: string[] = [];
  readonly #into: string;
  /** Those that are known to be there. */
  readonly #folders = new Set<string>();

  constructor(into: string) {
    this.#into = into;
  }

  open({ path, mode }: NewFile): number {
    const place = `${this.#into}/${path}`;
    const folder = place.slice(0, place.lastIndexOf('/'));
    if (!this.#folders.has(folder)) {
      mkdirSync(folder, { recursive: true, mode: 0o755 });
      this.#folders.add(folder);
    }
    const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants;
    const flags = O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW;
    return openSync(place, flags, mode === MODES.program ? 0o555 : 0o444);
  }

  close(fd: number, path: string): void {
    closeSync(fd);
    this.stamps.push(stampOfOne(this.#into, `/${path}`));
  }

  /** Gives `write` a new file. MESH_ERR_SPORE_WRITE, _NO_SPACE. */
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

/** The stamp need not be on disk: without it, or with less of the files than it says, they are unpacked anew. */
export function finishFolder(partial: string, { links, stamps }: Omit<FileFacts, 'lines'>): void {
  const app = join(partial, APP_FOLDER);
  for (const { path, target } of links) {
    mkdirSync(dirname(join(app, path)), { recursive: true });
    symlinkSync(target, join(app, path));
  }
  writeFileSync(join(partial, STAMP), stampOf(app, stamps));
}

/** Moves a folder that is complete to its place; what is there already stays. */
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
 * Of a folder that was just filled, `made` has the stamps of its files. Its folders are made read-only first, so that
 * nothing can be added but by root.
 */
function stampOf(folder: string, made?: readonly string[]): string {
  const stamps = [...(made ?? [])];
  const add = (path: string): void => {
    if (made) chmodSync(`${folder}${path}`, 0o555);
    stamps.push(stampOfOne(folder, path));
    for (const entry of readdirSync(`${folder}${path}`, { withFileTypes: true })) {
      const place = `${path}/${entry.name}`;
      if (entry.isDirectory()) add(place);
      else if (!made || !entry.isFile()) stamps.push(stampOfOne(folder, place));
    }
  };
  add('');
  return hash('sha256', stamps.toSorted().join('\n'));
}

/** Whether the folder of a digest is there and as it was unpacked. */
export function isUnchanged(unpacked: string): boolean {
  try {
    return readFileSync(join(unpacked, STAMP), 'utf8') === stampOf(join(unpacked, APP_FOLDER));
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return false;
    throw error;
  }
}

/** Found through a link as well, and most of the files of an app. */
const PACKAGES = new Set(['.venv', 'venv', 'vendor']);
/** Where tools keep caches among the packages. */
const CACHES = /^\.(?:cache|tmp|vite|vite-temp|astro|nitro|nuxt)$/;
/** Larger files are rarely written to. */
const COPIED_MAX = 64 * 1024 * 1024;
/** Of all files; a start may not take long, nor the disk of a machine with many instances. */
const COPIED_TOTAL_MAX = 512 * 1024 * 1024;

/**
 * Fills a new folder with files of an unpacked one that may be written to. Installed packages, large files and what is more
 * than `bytesMax` become links to those that all instances share. `node_modules` itself is a folder of such links, as
 * tools make their caches there. MESH_ERR_SPORE_WRITE, _NO_SPACE.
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
      const [file, place] = [`${source}/${entry.name}`, `${copied}/${entry.name}`];
      const isFolder = entry.isDirectory();
      if (isFolder && (hasPackages ? CACHES.test(entry.name) : !PACKAGES.has(entry.name))) {
        copy(`${path}/${entry.name}`);
        continue;
      }
      const { size, mode } = lstatSync(file);
      // A package that is a link leads to the same files for the app as for other packages.
      if (entry.isSymbolicLink() && !hasPackages) symlinkSync(readlinkSync(file), place);
      else if (isFolder || hasPackages || size > Math.min(COPIED_MAX, left))
        symlinkSync(file, place);
      else {
        writeFileSync(place, readFileSync(file), { mode: mode | 0o200 });
        left -= size;
      }
      if (user !== null) lchownSync(place, user, user);
    }
    if (user !== null) lchownSync(copied, user, user);
  };
  try {
    copy('');
  } catch (cause) {
    throw writeFailure(`Copying ${from} to ${to}`, cause);
  }
}

/** As `rm -rf`, also of folders that are read-only. Idempotent. */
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

/** A file that names the state folder for which there is a folder of instances. */
const OWNER = 'state-folder';

/** `shop-5868b716` */
const INSTANCE = /^[^@].*-[0-9a-f]{8}$/;

/** Removes what was unpacked for state folders that are gone, unless an instance is left; never data. */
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
export const inTurn = serializeByKey();

/**
 * Removes unpacked folders that no instance uses and that are not in `named`: those of one app, or of all. Also what a
 * process that is gone had begun to fill. `instances` has a folder for each instance, whose link `app` leads to the
 * files that it runs.
 */
export async function removeUnused(
  instances: string,
  named: ReadonlySet<string>,
  app?: string,
): Promise<void> {
  const unpacked = unpackedIn(instances);
  await attemptAll(await namesIn(unpacked), async (found) => {
    // One that was changed has been moved aside, and may still be in use.
    const [name = ''] = found.split('.');
    const isOurs = app === undefined || name === unpackedName(name.slice(0, DIGEST_DIGITS), app);
    if (isLeftover(found) ?? (isOurs && !named.has(name)))
      await inTurn(join(unpacked, name), async () => {
        if (!(await usedBy(instances)).has(name)) await removeTree(join(unpacked, found));
      });
  });
}

/** Names of the unpacked folders that instances run in. */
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
