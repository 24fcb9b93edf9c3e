/**
 * Stores the minimum generation in a file outside the history, to detect rollbacks. It only increases.
 *
 *     {"generation":3,"transition":"<64 hex>","signingKey":"<SubjectPublicKeyInfo, hex>"}
 *
 * A stored `floor.json` has the same format without the signing key. It is merged at the first use, and deleted.
 */
import { readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import {
  isRaised,
  type MinimumGeneration,
  type MinimumGenerationStore,
} from '../../../actors/coordinator/ports/history.ts';
import { historyError } from '../../../machines/coordinator/errors.ts';
import { GENERATIONS_MAX } from '../../../machines/coordinator/transition.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { isDigest } from '../../../machines/kernel/ids.ts';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { withFileLock } from '../../system/sqlite/file-lock.sqlite.ts';
import { unavailable } from './content.ts';

/** The lock is held only while one small file is written. */
const LOCK_TIMEOUT_MS = 5_000;

const minimumSchema = z.strictObject({
  generation: z.int().min(1).max(GENERATIONS_MAX),
  transition: z.string().refine(isDigest),
  signingKey: z
    .string()
    .regex(/^(?:[0-9a-f]{2}){1,256}$/)
    .exactOptional(),
});

/** Stores the minimum generation at `path`, whose directory must exist. */
export function createMinimumGenerationFile(path: string): MinimumGenerationStore {
  let isMerged = false;
  const merged = async (): Promise<string> => {
    if (!isMerged) await mergeFloor(path);
    isMerged = true;
    return path;
  };
  return {
    read: async () => readMinimum(await merged()),
    raise: async (minimum) => raiseMinimum(await merged(), minimum),
  };
}

/** The file is deleted last, so a crash only repeats the merge. */
async function mergeFloor(path: string): Promise<void> {
  const floorPath = join(dirname(path), 'floor.json');
  const floor = await readMinimum(floorPath);
  if (floor === null) return;
  await raiseMinimum(path, floor);
  await rm(floorPath, { force: true }).catch((cause: unknown) => {
    throw unavailable(`Deleting ${floorPath}`, cause);
  });
}

async function raiseMinimum(path: string, minimum: MinimumGeneration): Promise<void> {
  const done = await withFileLock(path, LOCK_TIMEOUT_MS, async () => {
    const stored = await readMinimum(path);
    if (!isRaised(stored, minimum)) return;
    const text = JSON.stringify(minimumSchema.parse(minimum));
    await writeFileAtomic(path, text, { mode: 0o600 });
  }).catch((cause: unknown) => {
    throw unavailable(`Raising the minimum generation in ${path}`, cause);
  });
  if (!done)
    throw historyError(
      'MESH_ERR_HISTORY_UNAVAILABLE',
      `Cannot raise the minimum generation: ${path} is locked by another process.`,
    );
}

async function readMinimum(path: string): Promise<MinimumGeneration | null> {
  const text = await readFile(path, 'utf8').catch((error: unknown) => {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw unavailable(`Reading the minimum generation from ${path}`, error);
  });
  if (text === undefined) return null;
  const parsed = minimumSchema.safeParse(jsonIn(text));
  if (parsed.success) return parsed.data;
  throw historyError(
    'MESH_ERR_HISTORY_CORRUPT',
    `The minimum generation file ${path} is malformed.`,
    { hint: 'Restore the file. Without it, the Coordinator cannot detect a rolled-back history.' },
  );
}
