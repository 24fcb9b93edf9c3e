/**
 * The process that reads an app's files for `copier.ts`, with the app's permissions. It imports
 * only Node's own modules, because its sandbox may hide the rest of the mesh.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { constants, lstatSync, readdirSync, type BigIntStats } from 'node:fs';
import * as fs from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { DatabaseSync, backup } from 'node:sqlite';
import { setTimeout as pause } from 'node:timers/promises';

/** https://www.sqlite.org/fileformat.html, "The Database Header". */
const SQLITE_MAGIC = 'SQLite format 3\0';
/** Matches the auxiliary files that SQLite keeps next to a database. */
export const SQLITE_COMPANION = /-(?:wal|shm|journal)$/;
/**
 * Two writes within one tick of the file system clock get the same timestamp. Some file systems
 * have a resolution of whole seconds.
 */
const TICK_MS = { fine: 20, coarse: 2_000 };
/** The offset of the header byte that is 2 in WAL mode. */
const SQLITE_WRITE_VERSION = 18;
const SQLITE_HEADER_BYTES = 100;
const HOLES_BYTES_MIN = 1024 ** 2;
const BLOCK_BYTES = 64 * 1024;

/** Whether a file has enough holes to be worth preserving them. */
export const isSparse = ({ size, blocks }: Record<'size' | 'blocks', number | bigint>): boolean =>
  Number(size) - Number(blocks) * 512 >= HOLES_BYTES_MIN;

/**
 * Lists the owners and modes in a copy of an image's volumes, as JSON rows of path, UID, GID and
 * mode. Archives and backups therefore need not keep owners.
 */
export const OWNERS = '.mesh-owners';

export type Phase = 'running' | 'catching up' | 'paused';

/** The first line of input. Each further line is a method of `Copy` with its arguments. */
export interface CopyStart {
  readonly user: number | null;
  /** Whether the copy gets an OWNERS file. */
  readonly isImage?: boolean;
  readonly from: string;
  /** An empty directory. The copy is created in it as `copy`. */
  readonly work: string;
  /** The app's packaged files. */
  readonly packed?: string;
}

/**
 * Keyed by relative path, parents first. Paths are raw bytes decoded as Latin-1, because file names
 * need not be UTF-8.
 */
type Listing = ReadonlyMap<string, BigIntStats>;

const at = (folder: string, path: string): Buffer =>
  Buffer.concat([Buffer.from(`${folder}/`), Buffer.from(path, 'latin1')]);

const stampOf = (stat: BigIntStats | undefined): string =>
  stat?.isDirectory() ? 'folder' : `${stat?.ino} ${stat?.size} ${stat?.ctimeNs}`;

const changes = (before: Listing, after: Listing): string[] =>
  [...new Set([...before.keys(), ...after.keys()])].filter(
    (path) => stampOf(before.get(path)) !== stampOf(after.get(path)),
  );

const ownersText = (listing: Listing): string =>
  JSON.stringify(
    [...listing].map(([path, { uid, gid, mode }]) => [path, ...[uid, gid, mode].map(Number)]),
  );

const codeOf = (error: unknown): string | undefined => (error as NodeJS.ErrnoException).code;

export class Copy {
  readonly #options: CopyStart;
  #from: string;
  readonly #to: string;
  #listing: Listing = new Map();
  #scanned: Listing = new Map();
  /** Paths to copy again regardless of their timestamps. */
  #stale = new Set<string>();
  #includes: ((path: string) => boolean) | undefined;

  constructor(options: CopyStart) {
    this.#options = options;
    this.#from = options.from;
    this.#to = join(options.work, 'copy');
  }

  /** Restricts the copy to a subdirectory. Returns false if that is not a directory with files. */
  enter(name: string): boolean {
    this.#from = join(this.#from, name);
    const stat = lstatSync(this.#from, { throwIfNoEntry: false });
    return stat?.isDirectory() === true && readdirSync(this.#from).length > 0;
  }

  /** Restricts the copy to these SQLite databases, their companions and their directories. */
  select(databases: readonly string[]): void {
    const selected = databases.map((path) => Buffer.from(path).toString('latin1'));
    this.#includes = (path) =>
      selected.includes(path.replace(SQLITE_COMPANION, '')) ||
      selected.some((database) => `${database}/`.startsWith(`${path}/`));
  }

  bytes(): number {
    return list(this.#from, this.#includes)
      .values()
      .reduce((sum, stat) => sum + Number(isSparse(stat) ? stat.blocks * 512n : stat.size), 0);
  }

  /** Lists the files for `update`, and waits until a further write would get a new timestamp. */
  async scan(): Promise<void> {
    const now = (this.#scanned = list(this.#from, this.#includes));
    const isCoarse =
      now.size > 0 && now.values().every(({ ctimeNs }) => ctimeNs % 1_000_000_000n === 0n);
    await pause(isCoarse ? TICK_MS.coarse : TICK_MS.fine);
  }

  /**
   * Copies everything that changed since the last call. Resolves to the paths that may have changed
   * during the copy. `inodes` lists the memory-mapped files.
   */
  async update(phase: Phase, inodes: readonly string[]): Promise<string[]> {
    const now = this.#scanned;
    const mapped = new Set(inodes.map(BigInt));
    const pending = new Set([...changes(this.#listing, now), ...this.#stale]);
    // Remove children first, and before creating any symlink, so that no path is resolved through a
    // symlink.
    for (const path of [...this.#listing.keys()].toReversed())
      if (pending.has(path)) await fs.rm(at(this.#to, path), { recursive: true, force: true });
    this.#listing = now;
    this.#stale = new Set();
    const databases = new Set<string>();
    const isOfDatabase = (path: string): boolean =>
      databases.has(path.replace(SQLITE_COMPANION, ''));
    for (const [path, stat] of now) {
      if (!pending.has(path) && !mapped.has(stat.ino)) continue;
      const [from, to] = [at(this.#from, path), at(this.#to, path)];
      // A paused process may hold a lock on its database, so use SQLite only while the writers are
      // running. Without WAL, a reader's lock makes writes fail, so copy those databases as files.
      if (phase === 'running' && stat.isFile() && (await isDatabase(from, 'wal')))
        databases.add(path);
      const isSkipped = !pending.has(path) || (isOfDatabase(path) && !databases.has(path));
      const isCopied = isSkipped || (await copyEntry(from, to, stat, databases.has(path)));
      if (!isCopied) databases.delete(path);
      if (!isCopied || isOfDatabase(path) || (stat.isFile() && mapped.has(stat.ino)))
        this.#stale.add(path);
    }
    // An existing list has not been applied yet, and is copied like any other file.
    if (this.#options.isImage && !now.has(OWNERS))
      await fs.writeFile(join(this.#to, OWNERS), ownersText(now));
    const changed = changes(now, list(this.#from, this.#includes));
    return phase === 'paused'
      ? changed
      : [...changed, ...this.#stale].filter((path) => !isOfDatabase(path));
  }

  /** Whether the copy has an empty file that changed after `sinceMs`. SQLite's own do not count. */
  hasNewEmptyFile(sinceMs: number): boolean {
    return [...this.#listing].some(
      ([path, stat]) =>
        stat.isFile() && stat.size === 0n && stat.ctimeMs > sinceMs && !SQLITE_COMPANION.test(path),
    );
  }

  /** Writes OWNERS into the original, for a move, which makes no copy. */
  async saveOwners(): Promise<void> {
    const [file, text] = [join(this.#from, OWNERS), ownersText(list(this.#from))];
    await fs.rm(`${file}.new`, { force: true });
    await fs.writeFile(`${file}.new`, text, { flag: 'wx', flush: true });
    await fs.rename(`${file}.new`, file);
  }

  /** Applies and removes OWNERS. Only listed files are changed, so no path in it can lead outside. */
  async restoreOwners(): Promise<void> {
    const listing = list(this.#from);
    await using file = await openFile(join(this.#from, OWNERS));
    const rows = JSON.parse(await file.readFile('utf8')) as [string, number, number, number][];
    for (const [path, uid, gid, mode] of rows.filter(([one]) => listing.has(one))) {
      await fs.lchown(at(this.#from, path), uid, gid);
      if (!listing.get(path)?.isSymbolicLink()) await fs.chmod(at(this.#from, path), mode & 0o3777);
    }
    await fs.rm(join(this.#from, OWNERS));
  }

  /** Merges each SQLite database with its journal into a single file. */
  async mergeJournals(): Promise<void> {
    // Outside the copy, where the app chooses the names.
    const merged = at(this.#options.work, 'merged');
    const companions = [...this.#listing.keys()].filter((path) => SQLITE_COMPANION.test(path));
    for (const [path, own] of Map.groupBy(companions, (one) => one.replace(SQLITE_COMPANION, ''))) {
      const stat = this.#listing.get(path);
      const file = at(this.#to, path);
      if (!stat?.isFile() || !(await isDatabase(file))) continue;
      const { ino } = lstatSync(file, { bigint: true });
      if (!(await copyEntry(file, merged, Object.assign(stat, { ino }), true))) continue;
      await fs.rename(merged, file);
      for (const one of own) await fs.rm(at(this.#to, one), { force: true });
    }
  }

  /** Returns those of `paths` that are SQLite databases and differ from the packaged files. */
  async writtenDatabases(paths: readonly string[]): Promise<string[]> {
    const { packed } = this.#options;
    const found = [];
    for (const path of paths) {
      const file = join(this.#from, path);
      if (!(await isDatabase(file))) continue;
      const hasLog = (lstatSync(`${file}-wal`, { throwIfNoEntry: false })?.size ?? 0) > 0;
      if (hasLog || packed === undefined || !(await isSame(file, join(packed, path))))
        found.push(path);
    }
    return found;
  }
}

/** ELOOP means that a symlink has replaced the file. */
function ignoreMissing(error: unknown): undefined {
  if (['ENOENT', 'ENOTDIR', 'ELOOP'].includes(codeOf(error) ?? '')) return undefined;
  throw error;
}

/** Uses synchronous calls, because writers may be paused and the thread pool is slower. */
function list(folder: string, includes?: (path: string) => boolean): Listing {
  const found = new Map<string, BigIntStats>();
  const visit = (parent: string): void => {
    // Sorted, so that a database comes before its journal.
    for (const name of readdirSync(at(folder, parent), 'latin1').toSorted()) {
      const path = join(parent, name);
      if (includes?.(path) === false) continue;
      const stat = lstatSync(at(folder, path), { bigint: true, throwIfNoEntry: false });
      if (stat?.isFile() || stat?.isSymbolicLink() || stat?.isDirectory()) found.set(path, stat);
      try {
        if (stat?.isDirectory()) visit(path);
      } catch (error) {
        ignoreMissing(error);
      }
    }
  };
  visit('');
  return found;
}

const openFile = (path: string | Buffer): Promise<fs.FileHandle> =>
  fs.open(path, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW);

/** Returns false if the entry was removed or replaced, or SQLite cannot read it at the moment. */
async function copyEntry(
  from: Buffer,
  to: Buffer,
  stat: BigIntStats,
  bySqlite: boolean,
): Promise<boolean> {
  try {
    if (stat.isSymbolicLink()) await fs.symlink(await fs.readlink(from, 'buffer'), to);
    else if (stat.isDirectory()) await fs.mkdir(to);
    else await copyFile(from, to, stat, bySqlite);
    if (!stat.isSymbolicLink())
      await fs.chmod(to, (Number(stat.mode) & 0o777) | (stat.isDirectory() ? 0o700 : 0o400));
    await fs.lutimes(to, stat.atime, stat.mtime);
    return true;
  } catch (error) {
    if (codeOf(error) !== 'ERR_SQLITE_ERROR') ignoreMissing(error);
    await fs.rm(to, { force: true });
    return false;
  }
}

/** Throws ENOENT if the path no longer refers to the file that was listed. */
async function copyFile(from: Buffer, to: Buffer, listed: BigIntStats, bySqlite: boolean) {
  const assertListed = (found: BigIntStats): void => {
    if (found.isFile() && found.ino === listed.ino) return;
    throw Object.assign(new Error('The file was replaced.'), { code: 'ENOENT' });
  };
  await using file = await openFile(from);
  assertListed(await file.stat({ bigint: true }));
  if (!bySqlite && isSparse(listed)) return await copySparse(file, to);
  if (!bySqlite)
    return await fs.copyFile(`/proc/self/fd/${file.fd}`, to, constants.COPYFILE_FICLONE);
  // SQLite opens the path itself.
  await copyDatabase(from, to);
  return assertListed(lstatSync(from, { bigint: true }));
}

/**
 * Node cannot seek to the end of a hole, but cp(1) can. This shell copies between this process's
 * descriptors. It starts before the user is switched, so that the app cannot trace it.
 */
const CP = `while read -r from to; do
cp --sparse=always --reflink=auto "/proc/$PPID/fd/$from" "/proc/$PPID/fd/$to" 2>&-; echo $?; done`;

function startCp() {
  const shell = spawn('/bin/sh', ['-c', CP]);
  // The missing response reports a shell that has exited.
  for (const emitter of [shell, shell.stdin]) emitter.on('error', () => undefined);
  return { input: shell.stdin, codes: createInterface(shell.stdout)[Symbol.asyncIterator]() };
}

let cp: ReturnType<typeof startCp> | undefined;

async function copySparse(file: fs.FileHandle, to: Buffer): Promise<void> {
  await using copy = await fs.open(to, 'w', 0o600);
  cp?.input.write(`${file.fd} ${copy.fd}\n`);
  if ((await cp?.codes.next())?.value === '0') return;
  // BusyBox lacks these options, and a container may deny access to the descriptors.
  await copy.truncate(0);
  const [block, zeros] = [Buffer.alloc(BLOCK_BYTES), Buffer.alloc(BLOCK_BYTES)];
  for (let position = 0; ;) {
    const { bytesRead } = await file.read(block, 0, BLOCK_BYTES, position);
    if (bytesRead === 0) return await copy.truncate(position);
    // After a short write, the next read continues where the write ended.
    position += block.equals(zeros)
      ? bytesRead
      : (await copy.write(block, 0, bytesRead, position)).bytesWritten;
  }
}

async function isDatabase(path: string | Buffer, mode?: 'wal'): Promise<boolean> {
  await using file = await openFile(path).catch(ignoreMissing);
  const head = Buffer.alloc(SQLITE_WRITE_VERSION + 1);
  if ((await file?.stat())?.isFile()) await file?.read(head, 0, head.length, 0);
  if (mode === 'wal' && head[SQLITE_WRITE_VERSION] !== 2) return false;
  return head.toString('latin1').startsWith(SQLITE_MAGIC);
}

/** Ignores the header, which changes when a reader sets the journal mode. */
async function isSame(...paths: readonly [string, string]): Promise<boolean> {
  const [one, other] = await Promise.all(paths.map((path) => fs.lstat(path).catch(ignoreMissing)));
  if (!other?.isFile() || one?.size !== other.size) return false;
  const digests = paths.map(async (path) => {
    const hash = createHash('sha256');
    const range = { start: Math.min(SQLITE_HEADER_BYTES, other.size), end: other.size };
    for await (const chunk of (await openFile(path)).createReadStream(range))
      hash.update(chunk as Buffer);
    return hash.digest('hex');
  });
  return new Set(await Promise.all(digests)).size === 1;
}

/** Makes a consistent copy, even with concurrent writers. Fails if the database is locked. */
export async function copyDatabase(from: string | Buffer, to: string | Buffer): Promise<void> {
  using database = new DatabaseSync(from);
  // Acquire the lock or fail now; `backup` would retry forever.
  database.exec('BEGIN; PRAGMA schema_version');
  // Copy all pages in one step. With several steps, a busy writer would keep restarting the backup.
  await backup(database, to, { rate: 0x7fff_ffff });
}

/** Responds to each line of input with one line of JSON. */
async function serve(): Promise<void> {
  let copy: Copy | undefined;
  for await (const line of createInterface({ input: process.stdin }))
    try {
      if (copy === undefined) copy = await start(JSON.parse(line) as CopyStart);
      else {
        const [method, ...args] = JSON.parse(line) as [keyof Copy, ...unknown[]];
        reply({ result: await (Reflect.apply(copy[method], copy, args) as unknown) });
      }
    } catch (error) {
      reply({ error: { message: (error as Error).message, code: codeOf(error) } });
      if (copy === undefined) process.exit(1);
    }
  cp?.input.end();
}

const reply = (response: object): void =>
  void process.stdout.write(`${JSON.stringify(response)}\n`);

async function start(options: CopyStart): Promise<Copy> {
  cp = startCp();
  // After switching users without an exec, the process cannot be traced by the app (prctl(2),
  // PR_SET_DUMPABLE).
  if (options.user !== null) {
    process.setgroups?.([]);
    process.setgid?.(options.user);
    process.setuid?.(options.user);
  }
  await fs.mkdir(join(options.work, 'copy'), { mode: 0o700 });
  return new Copy(options);
}

if (import.meta.main) void serve();
