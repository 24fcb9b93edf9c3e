/** Recognizes the keys and the state that the mesh has written, so that they are never packed. */
import { existsSync, lstatSync, type Dirent, type Stats } from 'node:fs';
import { join } from 'node:path';
import { readStart } from './file-identity.ts';
import { PRIVATE_KEY_MARK, keyInText } from './keys.fs.ts';

/** Each row is a file that identifies a folder, and the paths that must exist beside it. */
const STATE_FOLDERS = new Map<string, readonly string[]>([
  // A state directory or a Coordinator's folder that has been used.
  ['mesh.lock', []],
  ['trust.json.lock', []],
  // A restored state directory.
  ['fabric.sqlite', ['keys']],
  ['coordinator.json', ['keys/node.key']],
  ['peer.key', ['../peer/peer.key']],
  // The instances of a mesh, with their volumes and certificates.
  ['state-folder', []],
]);

export const isStateFolder = (folder: string, entries: readonly Dirent[]): boolean =>
  entries.some(
    (entry) =>
      entry.isFile() &&
      STATE_FOLDERS.get(entry.name)?.every((path) => existsSync(join(folder, path))),
  );

/** Enough for a key that follows its certificate chain. */
const HEAD_BYTES = 16 * 1024;

/** Returns an empty string for a file that cannot be read, which packing reports. */
export function headOf(path: string): string {
  try {
    return readStart(path, HEAD_BYTES).toString('latin1');
  } catch {
    // The file is missing or belongs to another user.
    return '';
  }
}

function idOfKey(text: string): string | null {
  try {
    return keyInText(text, '').id;
  } catch {
    // The text is not a key that can sign a package.
    return null;
  }
}

/** The application IDs of the fabric, a journal, a peer, a relay, a Coordinator's history and the usage counts. */
const DATABASE_IDS = new Set(['MESH', 'Myj1', 'Mype', 'Myre', 'MeHi', 'MUSE']);
const SQLITE = 'SQLite format 3\0';
const ID_OFFSET = 68;
/** Until its first checkpoint, a database has its ID only in the first page of its write-ahead log. */
const WAL_PAGE_OFFSET = 56;

function isOwnDatabase(path: string): boolean {
  const pages = [headOf(path), headOf(`${path}-wal`).slice(WAL_PAGE_OFFSET)];
  return pages.some(
    (page) => page.startsWith(SQLITE) && DATABASE_IDS.has(page.slice(ID_OFFSET, ID_OFFSET + 4)),
  );
}

/** `mesh data export` writes this into the time field of the gzip header, which tar leaves empty. */
export const EXPORT_MARK = { text: 'MESH', offset: 4 };
const GZIP = '\u001F\u008B';

/** The file with the secrets of the built-in Coordinator's root certificates. */
const ROOTS = /^\{\s*"version": ?1,\s*"roots": ?\[[^\]]*"secret"/;

const SQLITE_COMPANION = /-(?:wal|shm)$/;
/** Owner keys, seed shares, and the token with which `set-manifest` can fetch the shares again. */
const OWNER_FILE =
  /\/(?:(?:workload|seed-share)-owner\.key|[\da-f]{16}(?:-[\da-f]{8})?\.share|\.set-manifest)$/;

/** `signer` is the ID of the key that signs the package, which another program may have created. */
export function isPrivateFile(path: string, signer?: string): boolean {
  if (OWNER_FILE.test(path)) return true;
  const head = headOf(path);
  if (head.startsWith(SQLITE) || SQLITE_COMPANION.test(path))
    return isOwnDatabase(path.replace(SQLITE_COMPANION, ''));
  if (head.startsWith(GZIP)) return head.startsWith(EXPORT_MARK.text, EXPORT_MARK.offset);
  if (head.startsWith('{"format":"mesh-recording"') || ROOTS.test(head)) return true;
  if (!head.includes('PRIVATE KEY-----')) return false;
  return head.includes(PRIVATE_KEY_MARK) || idOfKey(head) === signer;
}

/** The key that encrypts secrets is 32 random bytes, which leave no room for a mark. */
const isSecretsKey = ({ size, mode }: Stats): boolean => size === 32 && (mode & 0o077) === 0;

/**
 * Keys and exports that were written before 0.7.0 have no mark. An app's own files can look the same,
 * so `!PATH` overrides this guess.
 */
export function looksPrivate(path: string): boolean {
  if (path.endsWith('-data.tar.gz')) return (lstatSync(path).mode & 0o077) === 0;
  if (path.endsWith('/secrets')) return isSecretsKey(lstatSync(path));
  const isPair = path.endsWith('.key') && existsSync(path.replace(/key$/, 'pub'));
  return isPair && idOfKey(headOf(path)) !== null;
}
