/**
 * The built-in Coordinator's only persistent state: `keys/roots.json`, with each root's secret. The
 * file is the same on all servers of a mesh, and is included in backups.
 */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { SALT_BYTES, SEED_BYTES } from '../../../actors/coordinator/ports/keys.ts';
import {
  revokedSchema,
  rootListOf,
  rootSchema,
  type Root,
} from '../../../machines/coordinator/roots.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { homePaths } from '../../system/home.ts';

const ID_BYTES = 8;
const SECRET_BYTES = SEED_BYTES + SALT_BYTES;

const secretRootSchema = rootSchema.extend({
  /**
   * A seed and its salt. Each root has its own, so a leaked old secret reveals nothing about the
   * next.
   */
  secret: z.hex().length(2 * SECRET_BYTES),
});
const storedSchema = z.strictObject({
  version: z.literal(1),
  roots: rootListOf(secretRootSchema),
  revoked: revokedSchema,
});

export type StoredRoots = z.output<typeof storedSchema>;

export const rootsFile = (home: string): string => join(homePaths(home).keys, 'roots.json');

export const newRootId = (): string => randomBytes(ID_BYTES).toString('hex');

export const newRoot = (): z.output<typeof secretRootSchema> => ({
  id: newRootId(),
  secret: randomBytes(SECRET_BYTES).toString('hex'),
});

export const withoutSecrets = ({ roots }: StoredRoots): Root[] =>
  roots.map((one) => {
    const { secret: _, ...root } = one;
    return root;
  });

/** Returns undefined if the file does not exist yet. Rejects with MESH_ERR_CERTIFICATE_IO. */
export async function readRoots(home: string): Promise<StoredRoots | undefined> {
  const path = rootsFile(home);
  if (!existsSync(path)) return undefined;
  try {
    return storedSchema.parse(JSON.parse(await readFile(path, 'utf8')));
  } catch {
    // Omit the cause, which could quote a secret.
    throw certificateError('MESH_ERR_CERTIFICATE_IO', `${path} is damaged or cannot be read.`, {
      hint: 'Restore the file from a backup, or delete it to make the mesh create a new root.',
    });
  }
}

/** Serializes changes, so that each builds on the previous one. */
let last: Promise<unknown> = Promise.resolve();

/**
 * Applies `to` and resolves once the result is on disk. If `to` returns `undefined`, nothing
 * changes. Rejects with MESH_ERR_CERTIFICATE_IO.
 */
export function changeRoots<Next extends StoredRoots | undefined>(
  home: string,
  to: (now: StoredRoots | undefined) => Next,
): Promise<Next> {
  const changed = last.then(async () => {
    const now = await readRoots(home);
    const next = to(now);
    if (next !== undefined && next !== now) await write(rootsFile(home), next);
    return next;
  });
  // The caller receives the error through `changed`.
  last = changed.catch(() => undefined);
  return changed;
}

async function write(path: string, stored: StoredRoots): Promise<void> {
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    const text = `${JSON.stringify(storedSchema.parse(stored))}\n`;
    await writeFileAtomic(path, text, { mode: 0o600 });
  } catch (cause) {
    throw certificateError('MESH_ERR_CERTIFICATE_IO', `Cannot write ${path}.`, { cause });
  }
}

/**
 * Exposes the roots as a one-element list to share between servers. After a conflict, or when a
 * server joins with its own roots, the mesh's copy takes precedence.
 */
export const sharedRoots = (home: string) => {
  const listOf = (roots: StoredRoots | undefined): readonly StoredRoots[] => (roots ? [roots] : []);
  return {
    read: async () => listOf(await readRoots(home)),
    change: (to: (now: readonly StoredRoots[]) => readonly StoredRoots[]) =>
      changeRoots(home, (now) => to(listOf(now))[0]),
    parse: (value: unknown) => z.array(storedSchema).max(1).parse(value),
    identify: { keyOf: () => 'roots' },
  };
};
