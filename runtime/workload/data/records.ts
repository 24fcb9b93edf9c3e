/**
 * Tracks which apps have data on this server, with one file per app under `data-records` in the
 * state directory. The records are stored separately from the data, so they survive when the data
 * goes missing.
 */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import { removeAppFiles } from '../remove-app-files.ts';
import { missingData } from './errors.ts';
import { listReplaced, removeReplaced } from './replaced.ts';

type Paths = Pick<HomePaths, 'home' | 'data'>;

interface DataRecord {
  /**
   * Distinguishes a directory that the app emptied from the empty mount point of an unmounted disk.
   */
  readonly folderId: string | null;
  /** The path at which an earlier release exposed the volume. The app may have stored this path. */
  readonly path?: string | undefined;
}

const recordsIn = ({ home }: Paths): string => join(home, 'data-records');

export function dataRecord(paths: Paths, app: string): DataRecord | undefined {
  const file = join(recordsIn(paths), app);
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as DataRecord) : undefined;
}

function idOf(folder: string): string | null {
  const stat = statSync(folder, { bigint: true, throwIfNoEntry: false });
  return stat === undefined ? null : `${stat.ino} ${stat.birthtimeNs}`;
}

/** Records the current directory as the app's volume. */
export async function recordData(paths: Paths, app: string, path?: string): Promise<void> {
  const before = dataRecord(paths, app);
  const record = { folderId: idOf(join(paths.data, app)), path: path ?? before?.path };
  if (before?.folderId === record.folderId) return;
  await mkdir(recordsIn(paths), { recursive: true, mode: 0o700 });
  await writeFileAtomic(join(recordsIn(paths), app), JSON.stringify(record));
}

/** A move takes only the volume along, so replaced data and rescued databases stay on this server. */
export async function removeData(paths: Paths, app: string, isMoved = false): Promise<void> {
  for (const replaced of isMoved ? [] : listReplaced(paths.data))
    if (replaced.app === app) await removeReplaced(paths.data, replaced.id);
  await removeAppFiles(join(paths.data, app));
  if (!isMoved) await rm(join(paths.home, 'rescued', app), { recursive: true, force: true });
  await rm(join(recordsIn(paths), app), { force: true });
}

/** Whether the app had data on this server that is now missing. */
export function isDataMissing(paths: Paths, app: string): boolean {
  const record = dataRecord(paths, app);
  if (record === undefined) return false;
  const folder = join(paths.data, app);
  const id = idOf(folder);
  return id === null || (id !== record.folderId && readdirSync(folder).length === 0);
}

/** Throws MESH_ERR_DATA_MISSING if the app's data is missing. */
export function checkData(paths: Paths, app: string): void {
  if (isDataMissing(paths, app))
    throw missingData(app, `${join(paths.data, app)} is gone, or its disk is not mounted`);
}
