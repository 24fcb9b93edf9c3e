/**
 * Which apps have data on this machine: a file for each in `data-records` of the state folder. It lies apart from the
 * data, so that it is still there when the data is not.
 */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import { missingData } from './errors.ts';

type Paths = Pick<HomePaths, 'home' | 'data'>;

interface DataRecord {
  /** Tells a folder that its app has emptied from the empty mount point of a disk. */
  readonly folderId: string | null;
  /** Where an earlier release showed the data to the app, which may have stored that. */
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

/** The folder that is there now is the data of the app. */
export async function recordData(paths: Paths, app: string, path?: string): Promise<void> {
  const before = dataRecord(paths, app);
  const record = { folderId: idOf(join(paths.data, app)), path: path ?? before?.path };
  if (before?.folderId === record.folderId) return;
  await mkdir(recordsIn(paths), { recursive: true, mode: 0o700 });
  await writeFileAtomic(join(recordsIn(paths), app), JSON.stringify(record));
}

export async function removeData(paths: Paths, app: string): Promise<void> {
  await rm(join(paths.data, app), { recursive: true, force: true });
  await rm(join(paths.home, 'rescued', app), { recursive: true, force: true });
  await rm(join(recordsIn(paths), app), { force: true });
}

/** Whether the app had data here that is gone. */
export function isDataMissing(paths: Paths, app: string): boolean {
  const record = dataRecord(paths, app);
  if (record === undefined) return false;
  const folder = join(paths.data, app);
  const id = idOf(folder);
  return id === null || (id !== record.folderId && readdirSync(folder).length === 0);
}

/** MESH_ERR_DATA_MISSING. */
export function checkData(paths: Paths, app: string): void {
  if (isDataMissing(paths, app))
    throw missingData(app, `${join(paths.data, app)} is gone, or its disk is not mounted`);
}
