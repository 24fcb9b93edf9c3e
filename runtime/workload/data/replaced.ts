/**
 * Tracks the data that an import or a restore has replaced. That data stays in `.import-ID` next to
 * the volumes, and the record `.replaced-ID` holds its volume's name and its expiry.
 */
import { existsSync, readFileSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomic } from '../../system/durable.ts';
import { removeAppFiles } from '../remove-app-files.ts';

export const REPLACED_RETENTION_DAYS = 7;

export interface ReplacedData {
  /** The `id` of the import that replaced the data. */
  readonly id: string;
  /** The volume's name. */
  readonly app: string;
  /** When the data was replaced, and when it will be deleted (RFC 3339). */
  readonly at: string;
  readonly expires: string;
}

/** `data` is the directory that contains the volumes. */
export async function recordReplaced(data: string, id: string, app: string, nowMs: number) {
  const [at, expires] = [nowMs, nowMs + REPLACED_RETENTION_DAYS * 86_400_000].map(
    (ms) => new Date(ms),
  );
  await writeFileAtomic(join(data, `.replaced-${id}`), JSON.stringify({ app, at, expires }));
}

/** Lists the replaced data of all volumes, newest first. */
export function listReplaced(data: string): readonly ReplacedData[] {
  return (existsSync(data) ? readdirSync(data) : [])
    .flatMap((name) => /^\.replaced-([0-9a-f]{16})$/.exec(name)?.[1] ?? [])
    .filter((id) => existsSync(join(data, `.import-${id}`)))
    .map((id) => {
      const record = readFileSync(join(data, `.replaced-${id}`), 'utf8');
      return { ...(JSON.parse(record) as ReplacedData), id };
    })
    .toSorted((a, b) => b.at.localeCompare(a.at));
}

export async function removeReplaced(data: string, id: string): Promise<void> {
  // Under this name, half-deleted data cannot be swapped back in, and the next start removes it.
  const [folder, trash] = [join(data, `.import-${id}`), join(data, `.copy-${id}`)];
  if (existsSync(folder)) renameSync(folder, trash);
  rmSync(join(data, `.replaced-${id}`), { force: true });
  await removeAppFiles(trash);
}

/**
 * Exchanges a volume with `.import-ID`, either of which may be missing. It is synchronous, so that
 * no removal can start in between.
 */
export function swapData(data: string, app: string, id: string): void {
  const [volume, other] = [join(data, app), join(data, `.import-${id}`)];
  if (existsSync(volume)) renameSync(volume, `${other}-last`);
  if (existsSync(other)) renameSync(other, volume);
  if (existsSync(`${other}-last`)) renameSync(`${other}-last`, other);
}

/** Undoes a swap that was killed after its first rename, and finishes one that got further. */
export function recoverSwaps(data: string): void {
  for (const name of existsSync(data) ? readdirSync(data) : []) {
    const id = /^\.import-([0-9a-f]{16})-last$/.exec(name)?.[1];
    if (id === undefined) continue;
    const app = listReplaced(data).find((one) => one.id === id)?.app;
    const target = join(data, app ?? `.import-${id}`);
    if (!existsSync(target)) renameSync(join(data, name), target);
  }
}
