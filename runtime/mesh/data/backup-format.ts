/**
 * The layout of a backup, and the code that turns one back into a state directory:
 *
 *     state/      the state directory, without files specific to one server or one run
 *     data/APP/   each app's volume, from whichever server stores it
 *
 * Format 2 added sparse files. In format 3, the state directory has version 2 of `home.json`.
 */
import { createHash } from 'node:crypto';
import { constants, existsSync, readFileSync, statSync } from 'node:fs';
import { chmod, copyFile, cp, mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { ONLY_SERVER } from '../../../machines/workload/plan.ts';
import { isPackageMissing } from '../../../machines/workload/spore-errors.ts';
import type { HomePaths } from '../../system/home.ts';
import { isCorruption } from '../../system/sqlite/database.ts';
import { SQLITE_COMPANION, copyDatabase } from '../../workload/data/copy.worker.ts';
import { dataError } from '../../workload/data/errors.ts';
import { adoptData } from '../../workload/data/incoming.ts';
import { recordData } from '../../workload/data/records.ts';
import { snapshot } from '../../workload/data/snapshot.ts';
import { MIGRATIONS } from '../../workload/fabric/schema.ts';
import type { MeshParts } from '../compose.ts';

export const FORMATS = { format: 3, fabric: MIGRATIONS.length } as const;

/**
 * Top-level entries of the state directory to exclude. Everything else is saved, so that new files
 * cannot be forgotten.
 */
const EXCLUDED =
  /^(?:data|data\.next|repo|git|logs|log-secrets|pipes|access|instances|machine|coverage|reserve|home\.json|journal\.sqlite)$/;
const TEMPORARY = /\.(?:lock|pid|tmp|sqlite\.v\d+)$|^groups\.v5$/;
const COPIES_MAX = 20;
/** The fabric tables that describe servers and processes. */
const SERVER_TABLES = [
  'nodes',
  'lostNodes',
  'drained',
  'slots',
  'slotReports',
  'endpoints',
  'instances',
];

/**
 * Identifies a mesh by its secrets key, which is the same on all servers and after a restore.
 * Undefined until the key exists.
 */
export const meshIdOf = ({ secrets }: HomePaths): string | undefined =>
  existsSync(secrets)
    ? createHash('sha256')
        .update('mesh id')
        .update(readFileSync(secrets))
        .digest('hex')
        .slice(0, 16)
    : undefined;

/**
 * Saves the state of a running mesh in the form of a single server with nothing running yet. Skips
 * unreadable packages.
 */
export async function saveState(
  { paths, repo }: MeshParts,
  to: string,
  onSkipped: (app: string, error: unknown) => void,
): Promise<void> {
  await copyState(paths, '', to);
  if (existsSync(join(paths.home, 'git'))) await snapshot(join(paths.home, 'git'), join(to, 'git'));
  using fabric = new DatabaseSync(join(to, basename(paths.fabric)));
  fabric.exec('PRAGMA synchronous = OFF');
  for (const table of SERVER_TABLES) fabric.exec(`DELETE FROM ${table}`);
  fabric.prepare('UPDATE homes SET machine = ?, next = NULL').run(ONLY_SERVER);
  // Save the current package of each app and the one that `mesh rollback` would return to.
  const packages = fabric
    .prepare(`
    SELECT app, digest, NULL AS earlier FROM plans UNION
    SELECT app, old.digest, max(old.generation) FROM deployments old JOIN plans USING (app)
      WHERE outcome = 'succeeded' AND old.digest <> plans.digest GROUP BY app`)
    .all() as { app: string; digest: Digest; earlier: number | null }[];
  await mkdir(join(to, 'repo'), { mode: 0o700 });
  for (const { app, digest, earlier } of packages)
    try {
      const path = await repo.path(digest);
      const copy = join(to, 'repo', basename(path));
      if (!existsSync(copy)) await copyFile(path, copy, constants.COPYFILE_FICLONE);
    } catch (error) {
      // A rollback to a missing package is already impossible, so the backup is complete without it.
      if (earlier === null || !isPackageMissing(error)) onSkipped(app, error);
    }
}

/**
 * Plain files are safe to copy because the mesh replaces them atomically. Databases and lock files
 * are recognized by name, because reading one as a plain file would release this process's lock on
 * it.
 */
async function copyState(paths: HomePaths, folder: string, to: string): Promise<void> {
  await mkdir(join(to, folder), { recursive: true, mode: 0o700 });
  for (const name of await readdir(join(paths.home, folder))) {
    const path = join(folder, name);
    const [from, copy] = [join(paths.home, path), join(to, path)];
    const isCompanion = SQLITE_COMPANION.test(name) && /\.(?:sqlite|lock)-/.test(name);
    if (
      EXCLUDED.test(path) ||
      TEMPORARY.test(name) ||
      isCompanion ||
      from === dirname(paths.instances)
    )
      continue;
    try {
      const found = await stat(from);
      if (found.isDirectory()) await copyState(paths, path, to);
      if (!found.isFile()) continue;
      await (name.endsWith('.sqlite') ? copyOwnDatabase(from, copy) : copyFile(from, copy));
      await chmod(copy, found.mode);
    } catch (error) {
      if (codeOf(error) !== 'ENOENT') throw error;
    }
  }
}

/**
 * The peer and the relay keep their databases locked, so a child process copies those with their
 * WAL between two writes.
 */
async function copyOwnDatabase(from: string, to: string): Promise<void> {
  try {
    return await copyDatabase(from, to);
  } catch (error) {
    // A mesh runs with a damaged peer database, which must not stop the backups of its apps.
    const isDamagedPeer = basename(from) === 'peer.sqlite' && isCorruption(error);
    if (!isDamagedPeer && !/database is locked/.test(String(error))) throw error;
  }
  const files = [from, `${from}-wal`].filter((file) => existsSync(file));
  const stamp = (): string => files.map((file) => statSync(file).ctimeMs).join();
  for (let attempt = 0; attempt < COPIES_MAX; attempt++) {
    const before = stamp();
    const { execa } = await import('execa');
    await execa('cp', [...files, dirname(to)]);
    if (stamp() === before) return;
  }
  throw dataError('MESH_ERR_DATA_COPY', `Could not copy ${from}: it changed during every attempt.`);
}

/** The directory where a fully downloaded backup waits for `finishRestore`. */
export const restoredIn = ({ data }: HomePaths): string => join(data, '.restored');

/**
 * Moves a downloaded backup into place. Call it while holding the state directory's lock, before
 * opening anything. If it is interrupted, the next call resumes.
 */
export async function finishRestore(paths: HomePaths): Promise<void> {
  const folder = restoredIn(paths);
  if (!existsSync(folder)) return;
  const state = join(folder, 'state');
  const databases = (await readdir(state, { recursive: true })).filter((path) =>
    path.endsWith('.sqlite'),
  );
  for (const path of [...databases, basename(paths.journal)])
    for (const end of ['', '-wal', '-shm']) await rm(join(paths.home, path + end), { force: true });
  await cp(state, paths.home, {
    recursive: true,
    verbatimSymlinks: true,
    mode: constants.COPYFILE_FICLONE,
  });
  for (const app of await readdir(join(folder, 'data'))) {
    await adoptData(paths.home, app, join(folder, 'data', app));
    await rename(join(folder, 'data', app), join(paths.data, app));
  }
  for (const app of await readdir(paths.data))
    if (!app.startsWith('.')) await recordData(paths, app);
  const { execa } = await import('execa');
  await execa('sync', ['-f', paths.home, folder]);
  const rest = join(paths.data, `.copy-restored-${process.pid}`);
  await rename(folder, rest);
  await rm(rest, { recursive: true });
}
