/**
 * What a backup holds, and how it becomes a state folder again:
 *
 *     state/      the state folder, without what belongs to one machine or one run
 *     data/APP/   the data of each app, from whichever machine
 *
 * Format 1 is the first.
 */
import { createHash } from 'node:crypto';
import { constants, existsSync, readFileSync, statSync } from 'node:fs';
import { chmod, copyFile, cp, mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { ONLY_MACHINE } from '../../../machines/workload/plan.ts';
import type { HomePaths } from '../../system/home.ts';
import { dataError } from '../../workload/data/errors.ts';
import { recordData } from '../../workload/data/records.ts';
import { SQLITE_COMPANION, copyDatabase, snapshot } from '../../workload/data/snapshot.ts';
import { MIGRATIONS } from '../../workload/fabric/schema.ts';
import type { MeshParts } from '../compose.ts';

export const FORMATS = { format: 1, fabric: MIGRATIONS.length } as const;

/** At the top of the state folder. All else is saved, so that no new file can be forgotten. */
const LEFT_OUT =
  /^(?:data|data\.next|repo|git|logs|access|instances|machine|coverage|reserve|home\.json|journal\.sqlite)$/;
const TEMPORARY = /\.(?:lock|pid|tmp|sqlite\.v\d+)$/;
const COPIES_MAX = 20;
/** What the fabric knows of machines and processes. */
const OF_MACHINES = [
  'nodes',
  'lostNodes',
  'drained',
  'slots',
  'slotReports',
  'endpoints',
  'instances',
];

/** The key of secrets is the same on all machines of a mesh, and after a restore. Undefined before there is one. */
export const meshIdOf = ({ secrets }: HomePaths): string | undefined =>
  existsSync(secrets)
    ? createHash('sha256')
        .update('mesh id')
        .update(readFileSync(secrets))
        .digest('hex')
        .slice(0, 16)
    : undefined;

/** Writes the state of a running mesh as that of one server on which nothing runs yet. Skips packages that it cannot read. */
export async function saveState(
  { paths, repo }: MeshParts,
  to: string,
  onSkipped: (app: string, error: unknown) => void,
): Promise<void> {
  await copyState(paths, '', to);
  if (existsSync(join(paths.home, 'git'))) await snapshot(join(paths.home, 'git'), join(to, 'git'));
  using fabric = new DatabaseSync(join(to, basename(paths.fabric)));
  fabric.exec('PRAGMA synchronous = OFF');
  for (const table of OF_MACHINES) fabric.exec(`DELETE FROM ${table}`);
  fabric.prepare('UPDATE homes SET machine = ?, next = NULL').run(ONLY_MACHINE);
  // What runs, and what `mesh rollback` goes back to.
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
      if (earlier === null || codeOf(error) !== 'MESH_ERR_REPO_UNKNOWN') onSkipped(app, error);
    }
}

/** The mesh replaces its files whole. Its databases and locks are known by name: reading one as a file would unlock it. */
async function copyState(paths: HomePaths, folder: string, to: string): Promise<void> {
  await mkdir(join(to, folder), { recursive: true, mode: 0o700 });
  for (const name of await readdir(join(paths.home, folder))) {
    const path = join(folder, name);
    const [from, copy] = [join(paths.home, path), join(to, path)];
    const isCompanion = SQLITE_COMPANION.test(name) && /\.(?:sqlite|lock)-/.test(name);
    if (
      LEFT_OUT.test(path) ||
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

/** Peer and relay keep theirs locked: another process copies such a one with its log, between two writes. */
async function copyOwnDatabase(from: string, to: string): Promise<void> {
  try {
    return await copyDatabase(from, to);
  } catch (error) {
    if (!/database is locked/.test(String(error))) throw error;
  }
  const files = [from, `${from}-wal`].filter((file) => existsSync(file));
  const stamp = (): string => files.map((file) => statSync(file).ctimeMs).join();
  for (let attempt = 0; attempt < COPIES_MAX; attempt++) {
    const before = stamp();
    const { execa } = await import('execa');
    await execa('cp', [...files, dirname(to)]);
    if (stamp() === before) return;
  }
  throw dataError('MESH_ERR_DATA_COPY', `${from} changes each time that it is copied.`);
}

/** A backup that was read whole, and waits for `finishRestore`. */
export const restoredIn = ({ data }: HomePaths): string => join(data, '.restored');

/** For who holds the lock of the state folder, before anything is opened. Where it is killed, the next call goes on. */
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
  for (const app of await readdir(join(folder, 'data')))
    await rename(join(folder, 'data', app), join(paths.data, app));
  for (const app of await readdir(paths.data))
    if (!app.startsWith('.')) await recordData(paths, app);
  const { execa } = await import('execa');
  await execa('sync', ['-f', paths.home, folder]);
  const rest = join(paths.data, `.copy-restored-${process.pid}`);
  await rename(folder, rest);
  await rm(rest, { recursive: true });
}
