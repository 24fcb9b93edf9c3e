/** Keeps the owner's manifest file equal to the active manifest, also if calls overlap or one is killed. */
import { accessSync, constants, existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomic } from '../../system/durable.ts';
import { withFileLock } from '../../system/sqlite/file-lock.sqlite.ts';
import { deployError } from '../errors.ts';

/** Each change takes well under a second, so this lets dozens of callers queue. */
const LOCK_TIMEOUT_MS = 120_000;

export const manifestPathIn = (folder: string): string => join(folder, 'manifest.json');

/** Runs `work` while no other caller, in any process, reads or changes the manifest as the owner of `folder`. */
export async function withOwnerLock<Result>(
  folder: string,
  work: () => Promise<Result>,
): Promise<Result> {
  try {
    accessSync(folder, constants.W_OK);
  } catch {
    // An auditor may have no folder, or a read-only one. Nobody can change the manifest through it.
    return work();
  }
  const done = await withFileLock(join(folder, '.manifest'), LOCK_TIMEOUT_MS, work);
  if (done !== undefined) return done.result;
  throw deployError(
    'MESH_ERR_CLI_TIMED_OUT',
    `Another process has been changing the manifest of ${folder} for two minutes.`,
    {
      hint: 'Wait for it to finish, or stop it, and try again.',
    },
  );
}

const nextOf = (path: string): string => `${path}.next`;

/**
 * Sets a manifest with `set`, and then writes it to the owner's file. The bytes are saved beside the file first, so that
 * `finishChange` can complete the change if this process is killed or the response is lost.
 */
export async function setAndRecord<Result>(
  path: string,
  bytes: Uint8Array,
  set: () => Promise<Result>,
): Promise<Result> {
  await writeFileAtomic(nextOf(path), bytes);
  const result = await set();
  await finishChange(path, bytes);
  return result;
}

/** If the active manifest is one that this owner was setting, writes it to the owner's file. Returns whether it did. */
export async function finishChange(path: string, active: Uint8Array): Promise<boolean> {
  const next = nextOf(path);
  if (!existsSync(next) || !readFileSync(next).equals(active)) return false;
  await writeFileAtomic(path, active);
  rmSync(next);
  return true;
}
