import { chmodSync, closeSync, existsSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { z } from 'zod';
import type { TrustStore } from '../../../actors/workload/ports/spore.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { isTrustedBy, type TrustEntry } from '../../../machines/workload/spore-rules.ts';
import { parseStrictJsonBytes } from '../../../machines/workload/strict-json.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { withFileLock } from '../../system/sqlite/file-lock.sqlite.ts';
import { keyId } from './signing.ts';

/** The maximum number of entries, because each verification scans them all. */
export const TRUST_ENTRIES_MAX = 1024;

/** How long to wait for another process's lock. A change takes milliseconds. */
const LOCK_TIMEOUT_MS = 5000;

/** Options for `createTrustStore`. */
export interface TrustStoreOptions {
  /** Milliseconds to wait for another process that changes the store; default 5,000. */
  readonly lockTimeoutMs?: number;
}

const hex32 = z.string().regex(/^[0-9a-f]{64}$/);
const label = z.string().refine(isName);

/** The trust store's file format. */
const fileSchema = z.strictObject({
  kind: z.literal('TrustStore'),
  version: z.literal(1),
  keys: z
    .array(z.strictObject({ id: hex32, publicKey: hex32, name: label, app: label.exactOptional() }))
    .max(TRUST_ENTRIES_MAX),
});

/**
 * Opens a trust store kept in one JSON file with mode 0600. The file and its folder are created
 * when the first key is added. Writes are atomic, and changes by several processes are serialized.
 */
export function createTrustStore(file: string, options: TrustStoreOptions = {}): TrustStore {
  const { lockTimeoutMs = LOCK_TIMEOUT_MS } = options;
  const list = async (): Promise<readonly TrustEntry[]> => readEntries(file);

  return {
    list,

    async isTrusted(publicKey, app) {
      return isTrustedBy(await list(), Buffer.from(publicKey).toString('hex'), app);
    },

    async add(publicKey, { name, app }) {
      const entry = entryOf(publicKey, name, app);
      return change(file, lockTimeoutMs, (entries) => {
        const known = entries.find((other) => other.id === entry.id && other.app === app);
        const other = entries.find((other) => other.name === name && other.id !== entry.id);
        if (other)
          throw sporeError(
            'MESH_ERR_TRUST_CONFLICT',
            `Cannot trust ${name}: that name belongs to key ${other.id}.`,
          );
        if (known?.name === name) return { result: known };
        const kept = entries.filter((other) => other !== known);
        if (kept.length >= TRUST_ENTRIES_MAX)
          throw sporeError('MESH_ERR_TRUST_FULL', `Cannot trust ${name}: ${file} is full.`);
        return { result: entry, entries: [...kept, entry] };
      });
    },

    async remove(idOrName) {
      return change(file, lockTimeoutMs, (entries) => {
        const isMeant = (entry: TrustEntry): boolean =>
          entry.id === idOrName || entry.name === idOrName;
        const result = entries.filter(isMeant);
        if (result.length === 0)
          throw sporeError(
            'MESH_ERR_TRUST_UNKNOWN',
            `Cannot remove "${idOrName}": ${file} has no such key.`,
          );
        return { result, entries: entries.filter((entry) => !isMeant(entry)) };
      });
    },
  };
}

/** Replaces all entries in `file` with the result of `to`. Rejects like `add`. */
export const changeTrust = (
  file: string,
  to: (entries: readonly TrustEntry[]) => readonly TrustEntry[],
): Promise<void> =>
  change(file, LOCK_TIMEOUT_MS, (entries) => ({ result: undefined, entries: to(entries) }));

/** Parses a list of trust entries, and throws if it is invalid. */
export const trustEntriesIn = (value: unknown): readonly TrustEntry[] =>
  fileSchema.shape.keys.parse(value);

function entryOf(publicKey: Uint8Array, name: string, app: string | undefined): TrustEntry {
  if (publicKey.length !== 32 || !isName(name) || (app !== undefined && !isName(app)))
    throw sporeError(
      'MESH_ERR_TRUST_ENTRY',
      `Cannot trust ${JSON.stringify(name)}: expected a 32-byte key and valid names, got ${publicKey.length} bytes and app ${app ?? 'any'}.`,
    );
  const hex = Buffer.from(publicKey).toString('hex');
  return { id: keyId(publicKey), publicKey: hex, name, ...(app === undefined ? {} : { app }) };
}

interface Change<Result> {
  readonly result: Result;
  /** If omitted, nothing is written. */
  readonly entries?: readonly TrustEntry[];
}

async function change<Result>(
  file: string,
  lockTimeoutMs: number,
  decide: (entries: readonly TrustEntry[]) => Change<Result>,
): Promise<Result> {
  try {
    prepare(file);
    const locked = await withFileLock(file, lockTimeoutMs, async () => {
      const { result, entries } = decide(readEntries(file));
      if (entries) await writeEntries(file, entries);
      return result;
    });
    if (locked) return locked.result;
  } catch (cause) {
    throw asTrustError(`Changing ${file}`, cause);
  }
  throw sporeError('MESH_ERR_TRUST_BUSY', `Changing ${file}: timed out waiting for its lock.`);
}

/** Creates the folder, and the lock file with the same permissions as the store. */
function prepare(file: string): void {
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  const lock = `${file}.lock`;
  if (existsSync(lock)) return;
  closeSync(openSync(lock, 'a', 0o600));
  chmodSync(lock, 0o600);
}

async function writeEntries(file: string, keys: readonly TrustEntry[]): Promise<void> {
  const text = `${JSON.stringify({ kind: 'TrustStore', version: 1, keys }, undefined, 2)}\n`;
  const code = 'MESH_ERR_TRUST_IO';
  await writeFileAtomic(file, text, { mode: 0o600, code });
}

function readEntries(file: string): readonly TrustEntry[] {
  let bytes: Buffer;
  try {
    bytes = readFileSync(file);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return [];
    throw asTrustError(`Reading ${file}`, cause);
  }
  try {
    const { keys } = fileSchema.parse(parseStrictJsonBytes(bytes));
    if (keys.every((key) => key.id === keyId(Buffer.from(key.publicKey, 'hex')))) return keys;
  } catch (cause) {
    throw malformed(file, cause);
  }
  throw malformed(file, new Error('An id is not the SHA-256 of its key.'));
}

const malformed = (file: string, cause: unknown): CodedError =>
  sporeError('MESH_ERR_TRUST_MALFORMED', `Reading ${file}: it is not a trust store.`, { cause });

const asTrustError = (attempted: string, cause: unknown): CodedError =>
  cause instanceof CodedError
    ? cause
    : sporeError('MESH_ERR_TRUST_IO', `${attempted} failed.`, { cause });
