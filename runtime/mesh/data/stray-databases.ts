/**
 * Finds and copies stray databases: the SQLite files that an instance wrote outside its volume. The
 * mesh only lists names in the app's directories, and leaves the contents to a process with the
 * app's permissions.
 */
import { randomBytes } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  readFileSync,
  readdirSync,
  realpathSync,
  statSync,
  type Dirent,
} from 'node:fs';
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { syncFolder, writeFileAtomic } from '../../system/durable.ts';
import { execute } from '../../system/execute.ts';
import { instanceFolder } from '../../system/home.ts';
import { readAnnouncement } from '../../workload/actor-files.fs.ts';
import { permissionsOn, toolIn } from '../../workload/data/app-permissions.ts';
import { openCopier } from '../../workload/data/copier.ts';
import { dataError } from '../../workload/data/errors.ts';
import { snapshot } from '../../workload/data/snapshot.ts';
import { orNull } from '../../workload/process/proc.ts';
import { membersOf } from '../../workload/process/process-group.ts';
import { removeAppFiles } from '../../workload/remove-app-files.ts';
import { APP_FOLDER } from '../../workload/spore/unpacked.fs.ts';
import type { MeshParts } from '../compose.ts';
import { manifestOf } from './data-guards.ts';
import type { RescuedDatabases } from './guarded-files.types.ts';

/**
 * The scan runs on every deployment, so it covers only the likely places for a database: near the
 * top, and outside dependency directories.
 */
const ENTRIES_MAX = 5_000;
const PACKAGES = /^(?:node_modules|\.?venv|vendor|__pycache__)$/;
/** Tools and frameworks write these without the user's knowledge, and rebuild them. */
const CACHES = [
  /(?<![a-z])cache_*(?:$|\.(?:db3?|s3db|sqlite3?)(?:-\w+)?$)/i,
  /(?:^|\/)\.(?:astro|git|ipython|mozilla|next|npm|nuxt|nx|pki|pnpm-store|svelte-kit|turbo)(?:\/|$)/,
  /(?:^|\/)celerybeat-schedule/,
  // Nuxt Content loads it from the build at each start.
  /(?:^|\/)(?:server|content)\/contents\.sqlite/,
];
const DATABASE =
  /(?:^|[./])(?:db3?|s3db|sqlite3?|database)$|\.(?:db3?|s3db|sqlite3?)\.(?![cm]?[jt]sx?$|.*map$)\w+$/i;
const RESCUES_KEPT = 10;
/** A command's younger copies are kept, because one deployment makes a copy for each instance. */
const RESCUE_AGE_MS_MIN = 3_600_000;
/** An unplanned exit this soon after another one is part of a crash loop. */
const CRASH_LOOP_MS = 3_600_000;
/** A deployment waits for the copy. */
const COPY_TIMEOUT_MS = 300_000;

type Home = Pick<MeshParts, 'paths'>;

/** The directory of an instance, which may have exited. */
export interface InstanceFiles extends Pick<InstanceRecord, 'app' | 'instance' | 'process'> {
  readonly folder: string;
}

export const isListed = (list: readonly string[] | undefined, path: string): boolean =>
  list?.some((listed) => `${path}/`.startsWith(join(listed, '/'))) === true;

export const workingDirectory = (folder: string): string =>
  join(folder, existsSync(join(folder, 'files')) ? 'files' : 'home');

export const filesOf = ({ paths }: MeshParts, record: InstanceRecord): InstanceFiles => ({
  ...record,
  folder: instanceFolder(paths, record.instance),
});

/** Where an exited instance's directory waits for its copy. The sweep skips names with an @. */
export const heldFolder = ({ paths }: MeshParts, app: string, instance: string): string =>
  join(paths.instances, `@held.${app}.${instance}`);

/** This file exists if no command ended the instance, so that nobody was told about its copy. */
export const unplannedMarker = (folder: string): string => join(folder, 'unplanned');

const createdAtMs = (folder: string): number =>
  statSync(folder, { throwIfNoEntry: false })?.birthtimeMs ?? 0;

/** Newest first. */
export function heldFiles(mesh: MeshParts, app: string): InstanceFiles[] {
  const { instances } = mesh.paths;
  const prefix = basename(heldFolder(mesh, app, ''));
  return (existsSync(instances) ? readdirSync(instances) : [])
    .filter((name) => name.startsWith(prefix))
    .map((name) => name.slice(prefix.length))
    .map((instance) => ({ app, instance, process: null, folder: heldFolder(mesh, app, instance) }))
    .toSorted((a, b) => createdAtMs(b.folder) - createdAtMs(a.folder));
}

/** If the mesh is killed, its next start removes this directory like that of an old instance. */
const newStaging = ({ paths }: Home): string =>
  join(paths.instances, `rescue.${randomBytes(8).toString('hex')}`);

const entriesIn = (folder: string): Promise<Dirent[]> =>
  readdir(folder, { withFileTypes: true }).catch((error: unknown) => {
    // The app has just removed the directory, or cannot read it either.
    if (['ENOENT', 'ENOTDIR', 'EACCES'].includes(codeOf(error) ?? '')) return [];
    throw error;
  });

/** Skips symbolic links, such as those made for `keep`. */
async function fileNames(root: string): Promise<ReadonlySet<string>> {
  const names = new Set<string>();
  const folders = [''];
  for (const folder of folders)
    for (const entry of await entriesIn(join(root, folder))) {
      if (names.size + folders.length > ENTRIES_MAX) return names;
      const path = join(folder, entry.name);
      if (CACHES.some((cache) => cache.test(path))) continue;
      if (entry.isDirectory() && !PACKAGES.test(entry.name)) folders.push(path);
      if (entry.isFile()) names.add(path);
    }
  return names;
}

/** What is known about the databases in `root`. A closed database cannot be recognized by its log. */
interface Notes {
  readonly paths: readonly string[];
  /** The name of their latest copy. */
  readonly archive?: string;
}

const notesFile = (root: string): string => `${root}.databases.json`;

const readNotes = (root: string): Notes =>
  existsSync(notesFile(root))
    ? (JSON.parse(readFileSync(notesFile(root), 'utf8')) as Notes)
    : { paths: [] };

const writeNotes = (root: string, notes: Notes): Promise<void> =>
  writeFileAtomic(notesFile(root), JSON.stringify(notes));

/** Whether the instance was given a database, or has been seen to have one. */
export const hasKnownDatabases = ({ folder }: InstanceFiles): boolean =>
  ['files', 'home'].some((root) => existsSync(notesFile(join(folder, root))));

/** The announced journal, relative to `root`. Any instance of the app may have announced it. */
async function announcedIn(mesh: Home, app: string, root: string): Promise<string[]> {
  const { lastFile = '', file = lastFile } = await readAnnouncement(mesh.paths, app);
  const path = new RegExp(`/${app}-[0-9a-f]+/${basename(root)}/([^\0]+)$`).exec(file)?.[1];
  if (path === undefined || !existsSync(join(root, path))) return [];
  // A path that `keep` has turned into a link leads to the volume.
  const isInRoot = orNull(() => realpathSync(join(root, path)) === `${realpathSync(root)}/${path}`);
  return isInRoot ? [path] : [];
}

/** The files that may be databases, by directory, so that most deployments need no copier. */
export async function databasesIn(
  mesh: Home,
  { app, folder }: InstanceFiles,
  cache?: readonly string[],
) {
  const working = workingDirectory(folder);
  const places = [];
  for (const root of new Set([working, join(folder, 'home')])) {
    const names = await fileNames(root);
    const open = [...names].filter((name) => names.has(`${name}-wal`));
    // A journal is locked exclusively, so its write-ahead log has no shared memory file.
    const locked = open.filter((name) => !names.has(`${name}-shm`));
    const journals = [...new Set([...locked, ...(await announcedIn(mesh, app, root))])];

    // Other databases in HOME are the caches of tools.
    const others =
      root === working ? [...open, ...names.values().filter((name) => DATABASE.test(name))] : [];
    const found = new Set([...journals, ...others, ...readNotes(root).paths]);
    const paths = [...found].filter((path) => !isListed(cache, path));

    // A single program runs in HOME, so its `keep` refers to that.
    const isInHome = basename(root) === 'home' && existsSync(join(folder, APP_FOLDER));
    if (paths.length > 0) places.push({ root, isInHome, paths });
  }
  return places;
}

/** Leaves out the caches that the app's newest version declares. */
export async function likelyDatabases(mesh: MeshParts, files: InstanceFiles) {
  const plan = await mesh.fabric.plan(files.app);
  return databasesIn(mesh, files, plan ? (await manifestOf(mesh, plan.digest))?.cache : []);
}

/** Changes when one of the files is written, so that a read-only database is compared only once. */
export const stampOf = (root: string, paths: readonly string[]): string =>
  paths
    .flatMap((path) => [path, `${path}-wal`])
    .map((path) => `${path} ${orNull(() => lstatSync(join(root, path)).ctimeMs)}`)
    .join();

/** Leaves out other files, and databases that equal those in the package. */
export async function writtenDatabases(mesh: Home, root: string, paths: readonly string[]) {
  const packed = join(root, '..', APP_FOLDER);
  await using copier = await openCopier(
    {
      from: root,
      permissions: permissionsOn(mesh.paths, root),
      staging: newStaging(mesh),
      ...(existsSync(packed) && { packed }),
    },
    AbortSignal.timeout(COPY_TIMEOUT_MS),
  );
  return await copier.call('writtenDatabases', paths);
}

/** Makes a temporary, consistent copy. Pauses `writer` if it keeps a database locked. */
async function copyDatabases(
  mesh: MeshParts,
  root: string,
  databases: readonly string[],
  writer?: InstanceFiles,
) {
  const folder = newStaging(mesh);
  await snapshot(root, folder, {
    databases,
    permissions: permissionsOn(mesh.paths, root),
    signal: AbortSignal.timeout(COPY_TIMEOUT_MS),
    writers: async () =>
      writer?.process ? (await membersOf(writer.process, null)).map(({ pid }) => pid) : [],
    onPause(isPaused) {
      if (writer?.process) mesh.ports.paused?.[isPaused ? 'add' : 'delete'](writer.app);
    },
  });
  return { folder, [Symbol.asyncDispose]: () => removeAppFiles(folder) };
}

const timestamp = (ms: number): string => new Date(ms).toISOString().replaceAll(':', '-');

/** Copies displace only those of their own series, so a crash loop leaves the earlier data alone. */
const seriesIn = (name: string): string => /(\.exit|\.loop)\.tar\.gz$/.exec(name)?.[1] ?? '';

async function chooseSeries({ paths, clock }: MeshParts, { app, folder }: InstanceFiles) {
  if (!existsSync(unplannedMarker(folder))) return '';
  const recent = timestamp(clock.now() - CRASH_LOOP_MS);
  const copies = await entriesIn(join(paths.home, 'rescued', app));
  return copies.some(({ name }) => seriesIn(name) !== '' && name > recent) ? '.loop' : '.exit';
}

async function pruneSeries(folder: string, latest: string, nowMs: number): Promise<void> {
  const series = seriesIn(latest);
  const names = (await readdir(folder)).filter((name) => seriesIn(name) === series).toSorted();
  const sizes = await Promise.all(names.map(async (name) => (await stat(join(folder, name))).size));
  const largest = names[sizes.lastIndexOf(Math.max(...sizes))];
  const recent = timestamp(nowMs - RESCUE_AGE_MS_MIN);

  for (const old of names.slice(0, -RESCUES_KEPT))
    if (old !== latest && (series === '' ? old < recent : old !== largest))
      await rm(join(folder, old), { recursive: true, force: true });
}

async function saveArchive({ paths, clock }: MeshParts, from: string, app: string, name: string) {
  const folder = join(paths.home, 'rescued', app);
  const partial = join(folder, `${name}.tmp`);
  await mkdir(folder, { recursive: true, mode: 0o700 });
  try {
    await execute('tar', ['-czf', partial, '-C', from, '.'], { timeout: COPY_TIMEOUT_MS });
    await execute('sync', [partial], { timeout: COPY_TIMEOUT_MS });
    await rename(partial, join(folder, name));
  } finally {
    await rm(partial, { force: true });
  }
  await syncFolder(folder);

  await pruneSeries(folder, name, clock.now());
  return join(folder, name);
}

/** Saves an instance's stray databases in `rescued/APP`. Rejects if any could not be saved. */
export async function rescueFiles(
  mesh: MeshParts,
  files: InstanceFiles,
): Promise<RescuedDatabases[]> {
  const { app, instance } = files;
  const series = await chooseSeries(mesh, files);
  const rescued = [];
  for (const { root, isInHome, paths: likely } of await likelyDatabases(mesh, files)) {
    const paths = await writtenDatabases(mesh, root, likely);
    if (paths.length === 0) continue;

    // After the exit, the last writes go into the archive whose name the user was given.
    const notes = readNotes(root);
    const isUpdate = files.process === null && notes.paths.every((path) => paths.includes(path));
    const newName = `${timestamp(mesh.clock.now())}-${instance}${isInHome ? '-home' : ''}${series}.tar.gz`;
    const name = isUpdate ? basename(notes.archive ?? newName) : newName;

    await using copy = await copyDatabases(mesh, root, paths, files);
    const archive = await saveArchive(mesh, copy.folder, app, name);
    await writeNotes(root, { paths, archive: name });
    rescued.push({ app, instance, isInHome, paths, archive });
  }
  return rescued;
}

/** SQLite would apply a leftover log to the next database of that name. */
const REMOVE = 'rm -f "$1" "$1-wal" "$1-shm" "$1-journal"';
const INSTALL = `${REMOVE} && tar -xf - --no-same-owner --no-overwrite-dir && sync -f "$1"`;

/** Prepares a script that runs in `root` with the app's permissions, with `path` as $1. */
async function scriptIn({ paths }: MeshParts, root: string, script: string, path: string) {
  const line = ['sh', '-c', script, 'sh', `./${path}`];
  const { file, args, options } = await toolIn(permissionsOn(paths, root), root, line);
  return [file, args, { ...options, extendEnv: false, timeout: COPY_TIMEOUT_MS }] as const;
}

export async function hasDatabase(mesh: MeshParts, root: string, path: string): Promise<boolean> {
  if (!existsSync(root)) return false;
  const script = await scriptIn(mesh, root, 'if [ -s "$1" ]; then echo yes; fi', path);
  return (await execute(...script)).stdout !== '';
}

export async function removeDatabase(mesh: MeshParts, root: string, path: string): Promise<void> {
  if (existsSync(root)) await execute(...(await scriptIn(mesh, root, REMOVE, path)));
}

/** Copies a closed database from one of the app's directories to another, and flushes it to disk. */
export async function transferDatabase(
  mesh: MeshParts,
  path: string,
  { from, to }: { readonly from: string; readonly to: string },
): Promise<void> {
  await using copy = await copyDatabases(mesh, from, [path]);
  // An app may delete its database when it exits.
  if (!existsSync(join(copy.folder, path))) return;

  const { execa } = await import('execa');
  const install = await scriptIn(mesh, to, INSTALL, path);
  const options = { buffer: false, timeout: COPY_TIMEOUT_MS } as const;
  await execa('tar', ['-c', '-C', copy.folder, '.'], options)
    .pipe(...install)
    .catch((cause: unknown) => {
      const reason = (cause as { stderr?: string }).stderr?.split('\n')[0] || String(cause);
      throw dataError('MESH_ERR_DATA_COPY', `Copying ${path} to ${to} failed: ${reason}.`, {
        cause,
      });
    });
}

/** Gives a prepared instance the databases of an exited one, except those that it keeps on its volume. */
export async function inheritDatabases(
  mesh: MeshParts,
  { from, to }: { readonly from: InstanceFiles; readonly to: InstanceFiles },
  keep: readonly string[] | undefined,
): Promise<void> {
  const inherited = new Map<string, string[]>();
  for (const { root, isInHome, paths: likely } of await likelyDatabases(mesh, from)) {
    const target = isInHome ? join(to.folder, 'home') : workingDirectory(to.folder);
    const unkept = likely.filter((path) => isInHome || !isListed(keep, path));
    // A container image has no such directory.
    if (unkept.length === 0 || !existsSync(target)) continue;

    const paths = await writtenDatabases(mesh, root, unkept);
    for (const path of paths) await transferDatabase(mesh, path, { from: root, to: target });
    if (paths.length > 0) inherited.set(target, paths);
  }
  // The notes come last, because they mark the copies as complete.
  for (const [target, paths] of inherited) await writeNotes(target, { paths });
}

/** What to write in mesh.json about stray databases. */
export function howToPersist(
  paths: readonly string[],
  isInHome: boolean,
  keep: readonly string[] = [],
): string {
  const persist = isInHome
    ? '"data": true, and open it in MESH_DATA_DIR'
    : `"data": true, "keep": ${JSON.stringify([...keep, ...paths])}`;
  return `To persist it, set in mesh.json: ${persist}. If it may be deleted, set: "cache": ${JSON.stringify(paths)}. In apps.toml, write each as KEY = VALUE.`;
}
