/**
 * The users of a mesh, with their permissions and keys, stored in people.json (mode 0600) in the
 * state directory. Writes are atomic, and a file lock serializes changes across processes.
 *
 * The current file format is version 1.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { parseStrictJsonBytes } from '../../../machines/workload/strict-json.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { ensureHome } from '../../system/home.ts';
import { withFileLock } from '../../system/sqlite/file-lock.sqlite.ts';
import { accessError } from './errors.ts';
import type { User } from './permissions.ts';

/** Limited because every login reads the whole list. */
const USERS_MAX = 1_000;
/** How long to wait for another command that is changing the list. A change takes milliseconds. */
const LOCK_TIMEOUT_MS = 5_000;

export interface UserRecord extends User {
  readonly since: string;
  /** SSH keys as `ssh-ed25519 AAAA…`, without a comment. */
  readonly keys: readonly string[];
  /** Names of the trust store entries created for this user; see `signers.ts`. */
  readonly signers: readonly string[];
}

const name = z.string().refine(isName);
const listSchema = z
  .array(
    z.strictObject({
      name,
      apps: z.array(name).min(1).nullable(),
      may: z.enum(['look', 'deploy']),
      hosts: z.array(z.string()).exactOptional(),
      since: z.iso.datetime(),
      keys: z.array(z.string()),
      signers: z.array(name),
    }),
  )
  .max(USERS_MAX)
  .refine((users) => new Set(users.map((one) => one.name)).size === users.length);
const fileSchema = z.strictObject({
  kind: z.literal('People'),
  version: z.literal(1),
  people: listSchema,
});

/** Validates a user list received from another server. Throws if it is invalid. */
export const parseUsers = (value: unknown): readonly UserRecord[] => listSchema.parse(value);

/** The file with the dashboard's sessions, login links and passkeys. */
export const loginsPath = (home: string): string => join(home, 'logins.json');

const usersPath = (home: string): string => join(home, 'people.json');

/**
 * Reads the current users. Throws MESH_ERR_ACCESS_FILE if the list is unreadable, which denies
 * access to all users.
 */
export async function readUsers(home: string): Promise<readonly UserRecord[]> {
  const file = usersPath(home);
  try {
    return fileSchema.parse(parseStrictJsonBytes(readFileSync(file))).people;
  } catch (cause) {
    if (codeOf(cause) === 'ENOENT') return [];
    throw accessError('MESH_ERR_ACCESS_FILE', `${file} could not be read as a user list.`, {
      cause,
    });
  }
}

/** Reads one user. Throws MESH_ERR_ACCESS_UNKNOWN if there is no such user. */
export async function readUser(home: string, wanted: string): Promise<UserRecord> {
  return findUser(await readUsers(home), wanted);
}

export function findUser(users: readonly UserRecord[], wanted: string): UserRecord {
  const found = users.find(({ name }) => name === wanted);
  if (found !== undefined) return found;
  throw accessError('MESH_ERR_ACCESS_UNKNOWN', `This mesh has no user named ${wanted}.`);
}

/**
 * Replaces the user list with the result of `decide`. `afterwards` runs while the lock is still
 * held; if it fails, the old list is restored. Throws MESH_ERR_ACCESS_FILE.
 */
export async function changeUsers(
  home: string,
  decide: (users: readonly UserRecord[]) => readonly UserRecord[],
  afterwards?: () => Promise<void>,
): Promise<void> {
  const file = usersPath(ensureHome(home).home);
  const locked = await withFileLock(file, LOCK_TIMEOUT_MS, async () => {
    const before = await readUsers(home);
    const after = decide(before);
    if (after.length > USERS_MAX)
      throw accessError(
        'MESH_ERR_ACCESS_FILE',
        `${file} has reached the limit of ${USERS_MAX} users.`,
      );
    await write(file, after);
    try {
      await afterwards?.();
    } catch (error) {
      await write(file, before);
      throw error;
    }
  });
  if (locked === undefined)
    throw accessError(
      'MESH_ERR_ACCESS_FILE',
      `Timed out waiting for another command to finish changing ${file}.`,
    );
}

async function write(file: string, users: readonly UserRecord[]): Promise<void> {
  const text = `${JSON.stringify({ kind: 'People', version: 1, people: users }, undefined, 2)}\n`;
  try {
    await writeFileAtomic(file, text, { mode: 0o600 });
  } catch (cause) {
    if (cause instanceof CodedError && cause.code !== 'MESH_ERR_FILE_WRITE') throw cause;
    throw accessError('MESH_ERR_ACCESS_FILE', `${file} could not be written.`, { cause });
  }
}
